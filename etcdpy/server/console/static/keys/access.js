// What the user may do with the keys of one API, so that the page offers nothing else.
//
// The member still checks each request. Permissions are lists of spans, as in `v3-listing.js`.

import {
  PERMISSIONS_INTERVAL_MS, loadIsRoot, loadOwnV2Permissions, loadOwnV3Roles,
} from "../lib/accounts.js";
import { useLoad } from "../lib/polling.js";
import { useRef } from "../lib/preact.js";
import { loginApiOf, useSession } from "../lib/session.js";
import { prefixEnd } from "./bytes.js";
import { callV3 } from "./transport.js";

const ALL_KEYS = [{ low: "", high: null }];
const EVERYTHING = { read: ALL_KEYS, write: ALL_KEYS };
const NOTHING = { read: [], write: [] };

const keySpan = (key) => ({ low: key, high: `${key}\0` });
const prefixSpan = (prefix) => ({ low: prefix, high: prefixEnd(prefix) });

/** Return the spans in order and without overlaps. */
function merge(spans) {
  const merged = [];
  for (const span of spans.toSorted((a, b) => (a.low > b.low) - (a.low < b.low))) {
    const last = merged.at(-1);
    if (!last || (last.high !== null && last.high <= span.low)) merged.push({ ...span });
    else if (last.high !== null && (span.high === null || span.high > last.high)) {
      last.high = span.high;
    }
  }
  return merged;
}

/** Return whether merged `spans` hold all of a span, which may cross several that touch. */
function covers(spans, { low, high }) {
  let from = low || "\0"; // no key is empty
  for (const span of spans) {
    if (span.low > from) return false;
    if (span.high === null || (high !== null && span.high >= high)) return true;
    if (span.high > from) from = span.high;
  }
  return false;
}

/** Return the {read, write} spans of the user's v3 roles. */
export async function loadV3Spans() {
  const roles = await loadOwnV3Roles();
  if (roles.includes("root")) return EVERYTHING;
  const [read, write] = [[], []];
  for (const role of roles) {
    const { perm = [] } = await callV3("auth/role/get", { role });
    for (const { permType = "READ", key = "", range_end: end } of perm) {
      const low = atob(key);
      const span = end ? { low, high: atob(end) === "\0" ? null : atob(end) } : keySpan(low);
      if (permType !== "WRITE") read.push(span);
      if (permType !== "READ") write.push(span);
    }
  }
  return { read: merge(read), write: merge(write) };
}

async function loadV2Spans() {
  const { read, write } = await loadOwnV2Permissions();
  const spanOf = (text) => (text.endsWith("*") ? prefixSpan(text.slice(0, -1)) : keySpan(text));
  const spansOf = (patterns) => merge(patterns.map((pattern) => spanOf(atob(pattern))));
  return { read: spansOf(read), write: spansOf(write) };
}

async function loadSpans(api, loginApi) {
  if (loginApi !== api) return (await loadIsRoot(api)) ? EVERYTHING : NOTHING;
  return api === "v2" ? loadV2Spans() : loadV3Spans();
}

/** Return how often the spans of an API have changed. Loading them for the first time is no change. */
function useChangeCount(api, spans) {
  const seen = useRef({ count: 0, v2: null, v3: null }).current;
  if (spans) {
    const text = JSON.stringify(spans);
    if (seen[api] !== null && seen[api] !== text) seen.count++;
    seen[api] = text;
  }
  return seen.count;
}

/**
 * Return what the user may do in the API of `source`. A folder is a span, {low, high}, or a prefix,
 * {path}. Everything is false until the permissions have loaded.
 */
export function useAccess({ api }) {
  const { info } = useSession();
  const loginApi = loginApiOf(info, api);
  const hasAuth = loginApi !== null;
  const load = async () => hasAuth && { [api]: await loadSpans(api, loginApi) };
  const { data } = useLoad(load, [api, loginApi], hasAuth ? PERMISSIONS_INTERVAL_MS : 0);
  const spans = hasAuth ? data?.[api] : EVERYTHING;
  const changeCount = useChangeCount(api, spans);
  const { read, write } = spans ?? NOTHING;
  const isReadOnly = Boolean(info.is_read_only);
  const spanOf = (folder) => (folder.high === undefined ? prefixSpan(folder.path) : folder);
  // Each write of the console compares or counts first, so it needs permission to read as well.
  const canChange = (span) => !isReadOnly && covers(write, span) && covers(read, span);
  const overlap = (a, b) => (a.high === null || b.low < a.high) && (b.high === null || a.low < b.high);
  return {
    changeCount,
    isReadOnly,
    /** Whether the user's roles are the reason for any change that is not offered. */
    isLimitedByRoles: !isReadOnly && hasAuth && Boolean(data?.[api]),
    canCreate: !isReadOnly && write.some((a) => read.some((b) => overlap(a, b))),
    canRead: (key) => covers(read, keySpan(key)),
    canReadFolder: (folder) => covers(read, spanOf(folder)),
    canWrite: (key) => canChange(keySpan(key)),
    canWriteFolder: (folder) => canChange(spanOf(folder)),
  };
}
