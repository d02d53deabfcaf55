// Checks a name and password with the v2 or v3 API, and keeps the resulting credentials.

import { ApiError, request, v3 } from "./api.js";
import { toBase64 } from "./bytes.js";
import { setCredentials } from "./session.js";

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

/** Logs in to "v2" or "v3". Throws an ApiError if the member rejects the password. */
export async function logIn(api, user, password) {
  setCredentials({ [api]: await (api === "v3" ? logInToV3 : logInToV2)(user, password) });
}
