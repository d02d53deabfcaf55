// Maps the URL fragment, such as "#/keys?api=v3", to a path and parameters.

import { Store, useStore } from "./store.js";

function currentRoute() {
  const [, path, query] = /^#?([^?]*)\??(.*)$/s.exec(location.hash);
  // A plus sign is part of base64 here, not an encoded space.
  const params = Object.fromEntries(new URLSearchParams(query.replaceAll("+", "%2B")));
  return { path: path || "/", params };
}

const route = new Store(currentRoute());
window.addEventListener("hashchange", () => route.update(currentRoute()));

/** Returns {path, params}. */
export function useRoute() {
  return useStore(route);
}

/** Encodes a parameter, except for the punctuation that is common in keys and safe in a URL. */
function encode(value) {
  return encodeURIComponent(value).replace(/%(2F|3A|40|2C)/g, decodeURIComponent);
}

/** Returns the link to a page. Parameters that are null, undefined or empty are left out. */
export function href(path, params = {}) {
  const query = Object.entries(params)
    .filter(([, value]) => value != null && value !== "")
    .map(([name, value]) => `${name}=${encode(value)}`)
    .join("&");
  return `#${path}${query && "?"}${query}`;
}

/** Opens a page. With `replace`, the browser's history gets no new entry. */
export function navigate(path, params = {}, { replace = false } = {}) {
  history[replace ? "replaceState" : "pushState"](null, "", href(path, params));
  route.update(currentRoute());
}
