// Holds the member's description of itself and the user's credentials.
//
// The v3 token is kept in sessionStorage, so it survives a reload but not the tab. The v2
// credentials contain the password, so they are kept only in memory. With both, neither survives a
// reload, because the header would name a user whom v2 then denies.

import { Store, recall, remember, useStore } from "./store.js";

export const session = new Store({
  info: null, // The response of api/session.
  v3: recall("sessionStorage", "v3"), // {user, token} or null.
  v2: null, // {user, authorization} or null.
  isExpired: false, // Whether the member rejected credentials that it had accepted.
  isGuest: false, // Whether the user chose to continue without logging in.
  isClosing: false, // Whether the browser is about to replace this page.
  hasFailedLogout: recall("sessionStorage", "hasFailedLogout"), // The last token may still work.
  epoch: 0, // Increases when the credentials change, which discards all data on the page.
});

export function useSession() {
  return useStore(session);
}

/** Replaces the credentials of the APIs that `changes` names. */
export function setCredentials(changes) {
  const { v2 } = { ...session.state, ...changes };
  if (v2) remember("sessionStorage", "v3", null);
  else if ("v3" in changes) remember("sessionStorage", "v3", changes.v3);
  remember("sessionStorage", "hasFailedLogout", null);
  const epoch = session.state.epoch + 1;
  session.update({ isExpired: false, hasFailedLogout: false, ...changes, epoch });
}

/**
 * Drops the credentials of both APIs, so that the next person at this tab inherits neither.
 * `reason` is {isExpired: true} or {isClosing: true}.
 */
export function endSession(reason) {
  setCredentials({ v3: null, v2: null, isGuest: false, ...reason });
}

/**
 * Returns the API whose users `api` serves, or null if neither has authentication. An API without
 * authentication serves only the root users of the other one.
 */
export function loginApiOf(info, api) {
  const other = api === "v2" ? "v3" : "v2";
  return [api, other].find((name) => info?.[name].has_auth) ?? null;
}

/** Returns the credentials to send to `api`, or null. */
export function loginFor(state, api) {
  return state[loginApiOf(state.info, api) ?? api];
}

/** Returns the APIs that have authentication enabled and no credentials yet. */
export function apisWithoutLogin({ info, v2, v3 }) {
  const apis = [];
  if (info?.v3.has_auth && !v3) apis.push("v3");
  const needsV2 = info?.v2.has_auth && (info.v2.is_served || !info.v3.has_auth);
  if (needsV2 && !v2) apis.push("v2");
  return apis;
}

export function hasIdentity({ info, v2, v3 }) {
  return Boolean(v3 || v2 || info?.certificate_name);
}

/** Returns whether the login form replaces the pages. */
export function needsLogin(state) {
  if (state.isExpired) return true;
  return !hasIdentity(state) && !state.isGuest && apisWithoutLogin(state).length > 0;
}
