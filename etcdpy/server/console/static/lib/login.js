// Logs in to the v2 and v3 APIs with a name and password, and logs out.

import { ApiError, GRPC_UNAUTHENTICATED, request, v3 } from "./api.js";
import { toBase64 } from "./bytes.js";
import { apisWithoutLogin, endSession, session, setCredentials } from "./session.js";
import { remember } from "./store.js";

/** Logging out waits this long for the cluster to end the v3 token. */
const LOGOUT_TIMEOUT_MS = 5000;

async function logInToV3(user, password) {
  const { token } = await v3("auth/authenticate", { name: user, password });
  return { user, token };
}

async function logInToV2(user, password) {
  const authorization = `Basic ${toBase64(`${user}:${password}`)}`;
  // The v2 API has no login call, but the report names the v2 user that it was made for.
  const headers = { "X-Etcdpy-V2-Authorization": authorization };
  const report = await request("report?limit=1", { headers });
  if (!report.v2_user) throw new ApiError("authentication failed", 401);
  return { user, authorization };
}

/** Returns whether an error of `logIn` means that the name or password is wrong. */
export function isWrongPassword(error) {
  return error.isDenied || /authentication failed/.test(error.message);
}

/** Logs in to each API that has no login yet and accepts this one. Throws if none does. */
export async function logIn(user, password) {
  const accepted = {};
  let failure = new ApiError("authentication failed", 401);
  await Promise.all(apisWithoutLogin(session.state).map(async (api) => {
    try {
      accepted[api] = await (api === "v3" ? logInToV3 : logInToV2)(user, password);
    } catch (error) {
      // The password may be right for an API that could not check it.
      if (!isWrongPassword(error)) failure = error;
    }
  }));
  if (Object.keys(accepted).length === 0) throw failure;
  setCredentials(accepted);
}

/** Ends a v3 token at every member. Returns false if it may still work. */
async function endToken(token) {
  const headers = { Authorization: token };
  try {
    // With `keepalive`, the request is completed even if the user closes the tab.
    await request("logout", { method: "POST", headers, keepalive: true, timeoutMs: LOGOUT_TIMEOUT_MS });
    return true;
  } catch (error) {
    return error.code === GRPC_UNAUTHENTICATED; // It had already expired.
  }
}

/** Ends the session because the v2 password has changed. The v3 token may still be valid. */
export async function expireSession() {
  const login = session.state.v3;
  endSession({ isExpired: true });
  const hasFailedLogout = Boolean(login) && !(await endToken(login.token));
  if (hasFailedLogout && session.state.isExpired) session.update({ hasFailedLogout });
}

/**
 * Logs out and loads the console again. That drops all that the login has loaded or typed, whichever
 * module holds it. So only the user's preferences may go into the browser's storage.
 */
export async function logOut() {
  const login = session.state.v3;
  endSession({ isClosing: true });
  history.replaceState(null, "", location.pathname); // The fragment can name a key.
  if (login && !(await endToken(login.token))) remember("sessionStorage", "hasFailedLogout", true);
  location.reload();
}

// The Back button can revive a whole page of this tab with its login, even after a later logout.
window.addEventListener("pageshow", (event) => {
  if (!event.persisted || !(session.state.v2 || session.state.v3)) return;
  session.update({ isClosing: true });
  location.reload();
});
