// The v2 API as a source of keys, with the interface of `v3-source.js`.
//
// Reads use the console's own routes, because the v2 API has no paging and replaces bytes that are
// not UTF-8. Writes and watches use the v2 API.

import { folderOf, percentEncode } from "./bytes.js";
import { callV2, readV2, streamV2 } from "./transport.js";
import { TOLERATES, hasTtlChanged, remainingTtl } from "./ttl.js";
import { PAGE_ROWS } from "./v3-listing.js";

const KEY_NOT_FOUND = 100;
const COMPARE_FAILED = 101;
const NODE_EXISTS = 105;
const SCAN_STEP_NAMES = 1000;
/** How often a write is tried while refreshes of the key's TTL keep coming first. */
const WRITE_ATTEMPTS_MAX = 5;

function expiryOf(ttlMs) {
  return ttlMs == null ? null : Date.now() + ttlMs;
}

/** Return the start of a value and its whole size, or null if the member has sent none. */
function previewOf(node) {
  return node.start === undefined ? null : { start: atob(node.start), size: node.size };
}

function recordOf(node) {
  if (!node) return null;
  if (node.is_deleted) {
    return { isDeleted: true, isExpired: node.is_expired, revision: BigInt(node.index) };
  }
  return {
    value: atob(node.value),
    revision: BigInt(node.index),
    created: BigInt(node.created_index),
    version: null,
    lease: 0n,
    expiresMs: expiryOf(node.ttl_ms),
    ttlMs: node.ttl_ms, // the time that was left when it was read
    storedExpirationMs: node.expiration_ms, // by the cluster's clock
  };
}

function entryOf(directory, node) {
  const label = atob(node.name) + (node.count === null ? "" : "/");
  const path = directory + label;
  const entry = { path, label, expiresMs: expiryOf(node.ttl_ms) };
  if (node.count === null) {
    return { ...entry, revision: BigInt(node.index), preview: previewOf(node) };
  }
  return { ...entry, isFolder: true, low: path, count: node.count, hasMore: node.has_more };
}

function absolute(path) {
  return path.startsWith("/") ? path : `/${path}`;
}

/** `route` is "list" for names, or "entries" for names, values and TTLs. */
async function list(route, path, start, offset, limit) {
  const page = await readV2(route, { path: btoa(path), start: btoa(start), offset, limit });
  const directory = path.endsWith("/") ? path : `${path}/`;
  return { ...page, entries: page.nodes.map((node) => entryOf(directory, node)) };
}

async function listRoots(prefix) {
  const entries = [];
  for (const node of (await readV2("roots", {})).nodes) {
    // A permission for exactly "/a" covers listing "/a", but not "/a/".
    const entry = { ...entryOf("", node), low: atob(node.readable_as) };
    if (entry.path.startsWith(absolute(prefix))) entries.push(entry);
  }
  return { entries, next: null, total: null };
}

/** Send a conditional write. Return {isDone, record} with the key's new state. */
async function compareAnd(method, key, condition, form) {
  const problem = v2Source.checkKey(key);
  if (problem) throw new Error(problem);
  let failure = null;
  try {
    await callV2(method, `keys${percentEncode(key)}?${condition}&noValueOnSuccess=true`, form);
  } catch (error) {
    if (![KEY_NOT_FOUND, COMPARE_FAILED, NODE_EXISTS].includes(error.code)) throw error;
    failure = error.code;
  }
  const record = await v2Source.read(key);
  if (failure === NODE_EXISTS && !record) throw new Error("A directory has this name.");
  return { isDone: failure === null, record };
}

/**
 * Call `write(record)` for `base`, and again for a later record that is no conflict.
 * A key's index also changes with a refresh of its TTL, or a write of the same value.
 */
async function despiteRefreshes(base, tolerated, write) {
  let result = await write(base);
  for (let attempt = 1; attempt < WRITE_ATTEMPTS_MAX; attempt++) {
    if (result.isDone || !base || !v2Source.isUnchanged(base, result.record, tolerated)) break;
    result = await write(result.record);
  }
  return result;
}

function toleratedBy(isOverwrite) {
  return isOverwrite ? TOLERATES.renewal : TOLERATES.nothing;
}

/** The member adds up the sizes, so one step measures everything and no value is downloaded. */
async function measure(path) {
  const usage = await readV2("usage", { path: btoa(path) });
  const folders = usage.folders.map((each) => ({ ...each, path: `${path}${atob(each.name)}/` }));
  return { ...usage, folders, total: usage.keys, receivedBytes: 0, isDone: true };
}

async function countFolder(path) {
  const usage = await measure(path);
  return {
    count: usage.keys,
    exists: usage.exists,
    revision: BigInt(usage.index ?? 0),
    lastCreated: BigInt(usage.created_index ?? 0),
    logIndex: BigInt(usage.log_index),
  };
}

/**
 * The API cannot delete a directory conditionally, so it is counted again just before.
 * The result's `deleted` is the argument of `etcdctl restore --deleted`, and `before` a log index.
 */
async function removeFolder(path, counted, isForced) {
  const { count, exists, lastCreated, logIndex } = await countFolder(path);
  if (!isForced && lastCreated > counted.revision) return null;
  if (!exists) return { count };
  let response;
  try {
    response = await callV2("DELETE", `keys${percentEncode(path)}?dir=true&recursive=true`);
  } catch (error) {
    // If the connection breaks, a browser may repeat the request, which then finds nothing.
    if (!error.isResultUnknown && error.code !== KEY_NOT_FOUND) throw error;
    return { error, before: logIndex };
  }
  // No response names the deletion's own log entry, but it is one of these.
  const first = logIndex + 1n;
  const last = BigInt(response.logIndex);
  return { count, deleted: last > first ? `${first}..${last}` : String(first) };
}

/** `path` ends with a slash, and `ttl` is seconds as text, or empty for none. */
function putDirectory(path, ttl, exists) {
  const target = `keys${percentEncode(path.slice(0, -1))}?dir=true&prevExist=${exists}`;
  return callV2("PUT", target, `ttl=${ttl}`);
}

export const v2Source = {
  api: "v2",
  revisionName: "index",
  separator: "/",
  listRoots,
  countFolder,
  removeFolder,
  folderAt: (prefix) => folderOf(absolute(prefix)),
  startMeasuring: (path) => () => measure(path),
  revision: async () => BigInt((await readV2("index", {})).index),

  top(prefix) {
    const path = absolute(prefix);
    return { path, low: folderOf(path), start: path.slice(folderOf(path).length) };
  },

  /** The browser and the member would both resolve such a path to a different key. */
  checkKey(key) {
    const [first, ...names] = key.split("/");
    const isClean = !first && names.length && !names.some((name) => /^\.{0,2}$/.test(name));
    return isClean ? "" : "A v2 key starts with a slash, and no part is empty, “.” or “..”.";
  },

  async listPage(parent, cursor) {
    const entries = [];
    let page = { next: cursor ?? 0 };
    while (page.next !== null && entries.length < PAGE_ROWS) {
      const limit = PAGE_ROWS - entries.length;
      page = await list("entries", parent.low, parent.start ?? "", page.next, limit);
      entries.push(...page.entries);
    }
    return { entries, next: page.next, total: null, isUnsorted: !page.is_sorted };
  },

  async startScan() {
    const todo = [{ path: "/", offset: 0 }];
    return async () => {
      const current = todo.at(-1);
      let page = { entries: [], next: null };
      try {
        page = await list("list", current.path, "", current.offset, SCAN_STEP_NAMES);
      } catch (error) {
        if (!error.isDenied) throw error;
        if (current.path === "/") page = await listRoots("");
      }
      if (page.next === null) todo.pop();
      current.offset = page.next;
      const folders = page.entries.filter((entry) => entry.count || entry.hasMore).reverse();
      todo.push(...folders.map((entry) => ({ path: entry.low, offset: 0 })));
      const keys = page.entries.filter((entry) => !entry.isFolder);
      return { keys, total: null, isDone: !todo.length };
    };
  },

  async read(key, known) {
    const found = await readV2("node", { path: btoa(key), known: String(known?.revision ?? 0) });
    const record = found.is_unchanged ? known : recordOf(found.node);
    return record && { ...record, parentExpiresMs: expiryOf(found.parent_ttl_ms) };
  },

  async isDirectory(key) {
    return Boolean((await readV2("node", { path: btoa(key) })).is_directory);
  },

  isSame: (a, b) => a?.value === b?.value,

  /** Return whether `later` has the value and the TTL of `base`. */
  isUnchanged(base, later, tolerated) {
    if (!base || !later) return !base && !later;
    return base.value === later.value && !hasTtlChanged(base, later, tolerated);
  },

  async hasExpired(key, last) {
    const found = await readV2("node", { path: btoa(key), known: String(last.revision) });
    return Boolean(found.is_expired);
  },

  /** `ttl` is seconds as text, or empty for none. If it is null, the remaining TTL is sent again. */
  save(key, value, base, { ttl }, isOverwrite) {
    const tolerated = ttl === null ? TOLERATES.extension : toleratedBy(isOverwrite);
    return despiteRefreshes(base, tolerated, (record) => {
      const form = `value=${percentEncode(value)}&ttl=${ttl ?? remainingTtl(record)}`;
      const condition = record ? `prevIndex=${record.revision}` : "prevExist=false";
      return compareAnd("PUT", key, condition, form);
    });
  },

  remove(key, base) {
    return despiteRefreshes(base, TOLERATES.extension, (record) =>
      compareAnd("DELETE", key, `prevIndex=${record.revision}`),
    );
  },

  /**
   * Set a directory's TTL and return null, or return its state if the TTL has changed since `seen`.
   * The API cannot update a directory conditionally, so it is read again just before.
   */
  async setDirectoryTtl(path, ttl, seen, isOverwrite) {
    const stored = await this.readDirectory(path);
    // If a key has taken the name, the update must not set its TTL instead.
    if (!stored.exists) throw new Error("This directory no longer exists.");
    if (hasTtlChanged(seen, stored, toleratedBy(isOverwrite))) return stored;
    await putDirectory(path, ttl, true);
    return null;
  },

  async createDirectory(path, ttl) {
    await putDirectory(path, ttl, false).catch((error) => {
      if (error.code !== NODE_EXISTS) throw error;
      throw new Error("This name is taken. For a new key, add its name after the final slash.");
    });
  },

  /** Return whether a directory exists, when it expires, and its first entries. */
  async readDirectory(path) {
    const { directory, entries, next } = await list("entries", path, "", 0, PAGE_ROWS);
    return {
      exists: Boolean(directory),
      expiresMs: expiryOf(directory?.ttl_ms),
      ttlMs: directory?.ttl_ms,
      storedExpirationMs: directory?.expiration_ms,
      parentExpiresMs: expiryOf(directory?.parent_ttl_ms),
      entries,
      hasMore: next !== null,
    };
  },

  /** Return the latest changes below a directory as {revision, action, path, preview}. */
  async changes(path) {
    const { nodes } = await readV2("changes", { path: btoa(path) });
    return nodes.map((node) => ({
      revision: BigInt(node.index),
      action: node.action,
      path: atob(node.path),
      preview: previewOf(node),
    }));
  },

  async history(key) {
    const { nodes } = await readV2("history", { path: btoa(key) });
    const end =
      "v2 stores no older versions. These come from the last 1,000 changes in the cluster " +
      "and from what this page has seen.";
    return { records: nodes.map(recordOf), next: null, end };
  },

  /** Each v2 watch occupies a connection, so only the open key is watched. */
  async watch({ key }, onEvents, signal) {
    if (!key || this.checkKey(key)) return;
    const path = `keys${percentEncode(key)}?wait=true&stream=true`;
    await streamV2(path, (event) => onEvents(1, event.node?.value?.length ?? 0), signal);
  },
};
