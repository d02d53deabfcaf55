// The v2 API as a source of keys, with the interface of `v3-source.js`.
//
// Reads use the console's own routes, because the v2 API has no paging and replaces bytes that are
// not UTF-8. Writes and watches use the v2 API.

import { folderOf, percentEncode } from "./bytes.js";
import { callV2, readV2, streamV2 } from "./transport.js";
import { PAGE_ROWS } from "./v3-listing.js";

const KEY_NOT_FOUND = 100;
const COMPARE_FAILED = 101;
const NODE_EXISTS = 105;
const SCAN_STEP_NAMES = 1000;

function recordOf(node) {
  if (!node) return null;
  if (node.is_deleted) return { isDeleted: true, revision: BigInt(node.index) };
  return {
    value: atob(node.value),
    revision: BigInt(node.index),
    created: BigInt(node.created_index),
    version: null,
    lease: 0n,
    expiresMs: node.ttl_ms === null ? null : Date.now() + node.ttl_ms,
  };
}

function entryOf(directory, node) {
  const label = atob(node.name) + (node.count === null ? "" : "/");
  const path = directory + label;
  if (node.count === null) return { path, label, revision: BigInt(node.index) };
  return { path, label, isFolder: true, low: path, count: node.count, hasMore: node.has_more };
}

function absolute(path) {
  return path.startsWith("/") ? path : `/${path}`;
}

async function list(path, start, offset, limit) {
  const page = await readV2("list", { path: btoa(path), start: btoa(start), offset, limit });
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

/** The member adds up the sizes, so one step measures everything and no value is downloaded. */
async function measure(path) {
  const usage = await readV2("usage", { path: btoa(path) });
  const folders = usage.folders.map((each) => ({ ...each, path: `${path}${atob(each.name)}/` }));
  return { ...usage, folders, total: usage.keys, receivedBytes: 0, isDone: true };
}

async function countFolder(path) {
  const { keys, exists } = await measure(path);
  return { count: keys, exists };
}

/** The API cannot delete a directory conditionally, so it is counted again just before. */
async function removeFolder(path, counted) {
  const { count, exists } = await countFolder(path);
  if (counted && count > counted.count) return null;
  if (exists) await callV2("DELETE", `keys${percentEncode(path)}?dir=true&recursive=true`);
  return count;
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
      page = await list(parent.low, parent.start ?? "", page.next, PAGE_ROWS - entries.length);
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
        page = await list(current.path, "", current.offset, SCAN_STEP_NAMES);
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
    return found.is_unchanged ? known : recordOf(found.node);
  },

  /** A v2 write replaces the TTL, so the remaining seconds are sent again. */
  save(key, value, base) {
    let form = `value=${percentEncode(value)}`;
    if (base?.expiresMs) {
      form += `&ttl=${Math.max(1, Math.ceil((base.expiresMs - Date.now()) / 1000))}`;
    }
    return compareAnd("PUT", key, base ? `prevIndex=${base.revision}` : "prevExist=false", form);
  },

  remove: (key, base) => compareAnd("DELETE", key, `prevIndex=${base.revision}`),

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
