// Reads the users and roles of both APIs into one shape.
//
// A source lists {users, roles} by name. `rolesOf` returns a user's role names, and
// `permissionsOf` returns a role's {access, scope, text, end}, where the texts are display text.

import { v2, v3 } from "./api.js";
import { displayText, fromBase64, prefixEnd, toBase64 } from "./bytes.js";
import { loginApiOf, session } from "./session.js";

/** How soon the page notices that a permission was granted or revoked. */
export const PERMISSIONS_INTERVAL_MS = 10_000;
const ZERO_BYTE = "AA==";
const V3_ACCESS = { READ: "Read", WRITE: "Write", READWRITE: "Read, write" };

function describeV3Permission({ permType = "READ", key = "", range_end: end = "" }) {
  const bytes = fromBase64(key);
  const permission = { access: V3_ACCESS[permType], text: displayText(bytes) };
  if (end === "") return { ...permission, scope: "key" };
  if (end === ZERO_BYTE && (key === "" || key === ZERO_BYTE)) {
    return { ...permission, scope: "all keys", text: "" };
  }
  if (end === toBase64(prefixEnd(bytes))) return { ...permission, scope: "prefix" };
  if (end === ZERO_BYTE) return { ...permission, scope: "from" };
  return { ...permission, scope: "range", end: displayText(fromBase64(end)) };
}

async function loadV3Accounts(signal) {
  const call = (path, body) => v3(`auth/${path}`, body, { signal });
  const [{ users = [] }, { roles = [] }] = await Promise.all([call("user/list"), call("role/list")]);
  return {
    users,
    roles,
    rolesOf: async (name) => (await call("user/get", { name })).roles ?? [],
    async permissionsOf(role) {
      if (role === "root") return [{ access: V3_ACCESS.READWRITE, scope: "all keys", text: "" }];
      return ((await call("role/get", { role })).perm ?? []).map(describeV3Permission);
    },
  };
}

function describeV2Permissions({ permissions }) {
  const [read, write] = [permissions?.kv?.read ?? [], permissions?.kv?.write ?? []];
  return [...new Set([...read, ...write])].map((pattern) => {
    const kind = (read.includes(pattern) ? "READ" : "") + (write.includes(pattern) ? "WRITE" : "");
    return { access: V3_ACCESS[kind], scope: "pattern", text: displayText(pattern) };
  });
}

async function loadV2Accounts(signal) {
  const list = async (noun) => (await v2(`auth/${noun}`, { signal })).body[noun] ?? [];
  const [users, roles] = await Promise.all([list("users"), list("roles")]);
  return {
    users: users.map(({ user }) => user),
    roles: roles.map(({ role }) => role),
    rolesOf: async (name) => users.find(({ user }) => user === name).roles?.map(({ role }) => role) ?? [],
    permissionsOf: async (name) => describeV2Permissions(roles.find(({ role }) => role === name)),
  };
}

/** Returns the names of the user's own v3 roles, which any user may read. */
export async function loadOwnV3Roles() {
  const name = session.state.v3?.user ?? session.state.info.certificate_name;
  return name ? (await v3("auth/user/get", { name })).roles ?? [] : [];
}

/** Returns {read, write, is_root} for the v2 user or the guest, with the patterns in base64. */
export async function loadOwnV2Permissions() {
  return (await v2("browse/permissions")).body;
}

/** Returns whether the user may do everything in `api`. */
export async function loadIsRoot(api) {
  const { info } = session.state;
  const loginApi = loginApiOf(info, api);
  if (loginApi === "v3") return (await loadOwnV3Roles()).includes("root");
  // Where v2 is not served, its roles are unknown, and the member rejects the requests of others.
  if (loginApi === "v2" && info.v2.is_served) return (await loadOwnV2Permissions()).is_root;
  return true;
}

/** Returns the APIs whose users and roles the user may list, first those with authentication. */
export async function loadListableApis() {
  const { info } = session.state;
  const served = info.v2.is_served ? ["v3", "v2"] : ["v3"];
  const apis = [];
  for (const api of served.toSorted((a, b) => info[b].has_auth - info[a].has_auth)) {
    if (await loadIsRoot(api)) apis.push(api);
  }
  return apis;
}

export function loadAccounts(api, signal) {
  return (api === "v2" ? loadV2Accounts : loadV3Accounts)(signal);
}
