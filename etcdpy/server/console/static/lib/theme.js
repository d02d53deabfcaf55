// Selects the light or dark theme. The page follows the system until the user switches.

import { Store, recall, remember, useStore } from "./store.js";

const SYSTEM_DARK = matchMedia("(prefers-color-scheme: dark)");
const theme = new Store({ name: null });

function systemTheme() {
  return SYSTEM_DARK.matches ? "dark" : "light";
}

function apply(name) {
  document.documentElement.dataset.theme = name;
  theme.update({ name });
}

export function startTheme() {
  const follow = () => apply(recall("localStorage", "theme") ?? systemTheme());
  SYSTEM_DARK.addEventListener("change", follow);
  follow();
}

/** Switching back to the system's theme makes the page follow the system again. */
export function toggleTheme() {
  const name = theme.state.name === "dark" ? "light" : "dark";
  remember("localStorage", "theme", name === systemTheme() ? null : name);
  apply(name);
}

/** Returns "light" or "dark". */
export function useTheme() {
  return useStore(theme).name;
}
