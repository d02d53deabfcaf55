// State that several components share, and settings that survive a reload.

import { useLayoutEffect, useState } from "./preact.js";

/** Holds one immutable object, and notifies subscribers when it is replaced. */
export class Store {
  #listeners = new Set();

  constructor(state) {
    this.state = state;
  }

  update(changes) {
    this.state = { ...this.state, ...changes };
    for (const listener of [...this.#listeners]) listener(this.state);
  }

  /** Returns a function that ends the subscription. */
  subscribe(listener) {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }
}

/** Returns the store's state, and renders the component again when it changes. */
export function useStore(store) {
  const [, setState] = useState(store.state);
  useLayoutEffect(() => {
    setState(store.state);
    return store.subscribe(setState);
  }, [store]);
  return store.state;
}

/** Reads a value from "localStorage" or "sessionStorage". Returns null if there is none. */
export function recall(area, name) {
  try {
    return JSON.parse(window[area].getItem(`etcdpy.${name}`));
  } catch {
    return null;
  }
}

/** Stores a value, or removes it if it is null. */
export function remember(area, name, value) {
  try {
    if (value === null) window[area].removeItem(`etcdpy.${name}`);
    else window[area].setItem(`etcdpy.${name}`, JSON.stringify(value));
  } catch {
    // The browser can deny access to storage. The value then lasts until the next reload.
  }
}
