// Lists v3 keys as folders. The cost depends on the rows listed, not on the keys below them.
//
// A span is the keys in [low, high), where a `high` of null means no limit. An entry is a row of
// the tree: {path, label, revision} for a key, and {path, label, isFolder, low, high, count} for a
// folder.

import { folderOf, prefixEnd } from "./bytes.js";
import { INVALID_ARGUMENT, callV3, v3UserName } from "./transport.js";

export const PAGE_ROWS = 200;
// Skipping a large folder takes a round trip, so a page of large folders ends after a screenful.
const PAGE_REQUESTS_MAX = 32;
// Reading through a folder of this many keys costs about as much as a request that skips it.
const SMALL_FOLDER_KEYS = 32;
const SKIPPING_LIMIT = 4;
const COUNTS_PER_TXN = 100;
const SCAN_STEP_KEYS = 2000;

export function spanOf(prefix) {
  return { low: prefix, high: prefixEnd(prefix) };
}

export function rangeOf({ low, high }) {
  return { key: btoa(low || "\0"), range_end: btoa(high ?? "\0") };
}

function folder(path, label, span = spanOf(path)) {
  return { path, label, isFolder: true, ...span, count: null };
}

async function readKeys(span, limit) {
  const request = { ...rangeOf(span), limit, keys_only: true, serializable: true };
  const { kvs = [], count = 0, more = false } = await callV3("kv/range", request);
  const keys = kvs.map((kv) => ({ path: atob(kv.key), revision: BigInt(kv.mod_revision) }));
  return { keys, count: Number(count), more };
}

/** Set the `count` of each folder. */
async function countKeys(folders, batchSize = COUNTS_PER_TXN) {
  for (let at = 0; at < folders.length; at += batchSize) {
    const batch = folders.slice(at, at + batchSize);
    const success = batch.map((entry) => ({
      request_range: { ...rangeOf(entry), count_only: true, serializable: true },
    }));
    try {
      const { responses } = await callV3("kv/txn", { success });
      batch.forEach((entry, i) => (entry.count = Number(responses[i].response_range.count ?? 0)));
    } catch (error) {
      if (error.code !== INVALID_ARGUMENT || batchSize === 1) throw error;
      await countKeys(batch, Math.ceil(batchSize / 4)); // --max-txn-ops is lower than the default
    }
  }
}

/** Add the rows for `keys` to `entries` until the page is full. Return how many keys were used. */
function addRows(entries, parent, keys) {
  const start = folderOf(parent.path).length;
  for (const [used, key] of keys.entries()) {
    const last = entries.at(-1);
    if (last?.isFolder && key.path.startsWith(last.path)) {
      last.count++;
      continue;
    }
    if (entries.length === PAGE_ROWS) return used;
    const path = key.path.slice(0, key.path.indexOf("/", parent.path.length) + 1);
    const span = path && intersect(spanOf(path), parent);
    if (path) entries.push({ ...folder(path, path.slice(start), span), count: 1 });
    else entries.push({ ...key, label: key.path.slice(start) });
  }
  return keys.length;
}

/**
 * Return one page of a folder as {entries, next, total}. `next` is the cursor of the following
 * page or null, and `total` counts the keys from `cursor` on.
 */
export async function listPage(parent, cursor) {
  const entries = [];
  const skipped = [];
  let low = cursor ?? parent.low;
  let limit = PAGE_ROWS;
  let total = null;
  let previous = null;
  for (let step = 0; step < PAGE_REQUESTS_MAX && low !== null; step++) {
    if (entries.length === PAGE_ROWS) break;
    const { keys, count, more } = await readKeys({ low, high: parent.high }, limit);
    const before = entries.length;
    const isCut = addRows(entries, parent, keys) < keys.length;
    const last = entries.at(-1);
    total ??= count;
    if (more && !isCut && last.isFolder) skipped.push(last);
    if (!more && !isCut) low = null;
    else low = last.isFolder ? last.high : `${last.path}\0`;
    if (low !== null && parent.high !== null && low >= parent.high) low = null;
    const rows = entries.length - before;
    const wasSmall = previous && previous.count - count < previous.rows * SMALL_FOLDER_KEYS;
    limit = rows > 2 || wasSmall ? PAGE_ROWS : SKIPPING_LIMIT;
    previous = { count, rows };
  }
  await countKeys(skipped);
  return { entries, next: low, total };
}

/** Return the keys that two spans share, or null if there are none. */
function intersect(a, b) {
  const low = a.low > b.low ? a.low : b.low;
  const high = a.high === null || (b.high !== null && b.high < a.high) ? b.high : a.high;
  return high === null || low < high ? { low, high } : null;
}

/** Return the spans that the user's roles may read, in order and without overlaps. */
async function readableSpans() {
  const { roles = [] } = await callV3("auth/user/get", { name: v3UserName() });
  const spans = [];
  for (const role of roles) {
    const { perm = [] } = await callV3("auth/role/get", { role });
    for (const { permType, key = "", range_end: end } of perm) {
      if (permType === "WRITE") continue;
      const low = atob(key);
      const high = end ? atob(end) : `${low}\0`;
      spans.push({ low, high: high === "\0" ? null : high });
    }
  }
  spans.sort((a, b) => (a.low > b.low) - (a.low < b.low));
  const merged = [];
  for (const span of spans) {
    const last = merged.at(-1);
    if (!last || !intersect(last, span)) merged.push(span);
    else if (last.high !== null && (span.high === null || span.high > last.high)) {
      last.high = span.high;
    }
  }
  return merged;
}

function spanFolder(span) {
  const { low, high } = span;
  if (high === prefixEnd(low)) return folder(low, low);
  let shared = 0;
  while (high !== null && shared < low.length && low[shared] === high[shared]) shared++;
  return { ...folder(low.slice(0, shared), low, span), isRange: true };
}

/** Return the top rows for a user who may read only some of the keys with this prefix. */
export async function listRoots(prefix) {
  const entries = [];
  for (const readable of await readableSpans()) {
    const span = intersect(readable, spanOf(prefix));
    if (span === null) continue;
    if (span.high === `${span.low}\0`) {
      const { keys } = await readKeys(span, 1);
      entries.push(...keys.map((key) => ({ ...key, label: key.path })));
    } else {
      entries.push(spanFolder(span));
    }
  }
  await countKeys(entries.filter((entry) => entry.isFolder));
  const total = entries.reduce((sum, entry) => sum + (entry.isFolder ? entry.count : 1), 0);
  return { entries, next: null, total };
}

/**
 * Return a function that reads the next keys on each call, as {keys, total, isDone}.
 * A call that fails can be repeated.
 */
export async function startScan() {
  let spans = [spanOf("")];
  try {
    await countKeys(spans);
  } catch (error) {
    if (!error.isDenied) throw error;
    spans = await readableSpans();
    await countKeys(spans);
  }
  const total = spans.reduce((sum, span) => sum + span.count, 0);
  return async () => {
    if (!spans.length) return { keys: [], total, isDone: true };
    const { keys, more } = await readKeys(spans[0], SCAN_STEP_KEYS);
    if (more) spans[0].low = `${keys.at(-1).path}\0`;
    else spans.shift();
    return { keys, total, isDone: !spans.length };
  };
}
