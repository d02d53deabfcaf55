// The pages of the console. Each module exports its page as the default, and loads on first use.
// A page without a shortcut `key` is not in the navigation.

import { loadStyle } from "../lib/assets.js";

const ROUTES = [
  { path: "/", title: "Overview", key: "o", module: "../pages/overview/page.js" },
  { path: "/top", title: "Top", key: "t", module: "../pages/top.js" },
  { path: "/keys", title: "Keys", key: "k", module: "../keys/page.js", style: "keys/keys.css" },
  { path: "/restore", title: "Restore", module: "../keys/restore-page.js", style: "keys/restore.css" },
  { path: "/leases", title: "Leases", key: "l", module: "../pages/leases.js" },
  { path: "/users", title: "Users", key: "u", module: "../pages/users.js" },
  { path: "/play", title: "Play", key: "p", module: "../play/page.js", style: "play/play.css" },
];

export function findRoute(path) {
  return ROUTES.find((route) => route.path === path);
}

/** Returns the pages that the server offers, given its session description. */
export function offeredRoutes(info) {
  return ROUTES.filter((route) => route.path !== "/play" || info?.is_play);
}

/** Returns the page's component, once its stylesheet has loaded too. */
export async function loadPage(route) {
  const [module] = await Promise.all([import(route.module), route.style && loadStyle(route.style)]);
  return module.default;
}
