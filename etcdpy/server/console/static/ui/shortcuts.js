// Keyboard shortcuts, and the dialog that lists them.

import { html, useLayoutEffect, useState } from "../lib/preact.js";
import { navigate } from "../lib/router.js";
import { recall, remember } from "../lib/store.js";
import { toggleTheme } from "../lib/theme.js";
import { Dialog } from "./components.js";

// How long "g" waits for the letter of a page.
const SEQUENCE_MS = 1500;

// Speech input can trigger single-key shortcuts by accident, so they can be turned off.
function areShortcutsOn() {
  return recall("localStorage", "shortcuts") !== false;
}

function isShortcut(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || event.defaultPrevented) return false;
  return !event.target.closest("input, textarea, select, dialog") && areShortcutsOn();
}

export function useShortcuts(routes, showHelp) {
  useLayoutEffect(() => {
    let sequenceEndMs = 0;
    const actions = {
      g: (event) => (sequenceEndMs = event.timeStamp + SEQUENCE_MS),
      d: toggleTheme,
      "/": () => document.querySelector("main input[type=search]")?.focus(),
      "?": showHelp,
    };
    function handle(event) {
      if (!isShortcut(event)) return;
      const route = event.timeStamp < sequenceEndMs && routes.find(({ key }) => key === event.key);
      const action = route ? () => navigate(route.path) : actions[event.key];
      sequenceEndMs = 0;
      if (!action) return;
      event.preventDefault();
      action(event);
    }
    document.addEventListener("keydown", handle);
    return () => document.removeEventListener("keydown", handle);
  }, [routes.length]);
}

export function ShortcutsDialog({ routes, onClose }) {
  const [isOn, setIsOn] = useState(areShortcutsOn);
  function toggle() {
    remember("localStorage", "shortcuts", !isOn);
    setIsOn(!isOn);
  }
  return html`
    <${Dialog} title="Keyboard shortcuts" onClose=${onClose}>
      <dl class="shortcuts">
        ${routes.map(({ title, key }) => html`
          <dt>Go to ${title}</dt><dd><kbd>g</kbd> <kbd>${key}</kbd></dd>
        `)}
        <dt>Search or filter</dt><dd><kbd>/</kbd></dd>
        <dt>Switch between light and dark</dt><dd><kbd>d</kbd></dd>
        <dt>Show this list</dt><dd><kbd>?</kbd></dd>
      </dl>
      <label class="row muted">
        <input type="checkbox" checked=${isOn} onChange=${toggle} />Enable shortcuts
      </label>
    <//>
  `;
}
