// Restores a span of v3 keys from an earlier revision, by the rules of `etcdctl restore --from`.
//
// A moment is {revision}, or {first, last} for only the keys that those revisions deleted. A preview
// lists the keys that differ from it, as {key, kind, size, lease, revision, current}.
// `current` is the key's revision in the preview, or "0" if it was missing. Each write is
// conditional on it, so no write that the user has not seen is overwritten. Nothing is deleted.
// Values are not kept, but read again page by page.

import { decodeObject } from "./kubernetes.js";
import { INVALID_ARGUMENT, OUT_OF_RANGE, callV3 } from "./transport.js";
import { rangeOf } from "./v3-listing.js";
import { replayDeletions, v3Source } from "./v3-source.js";

/** A preview stops at this many differences. Restoring them brings the next ones into view. */
const ITEMS_MAX = 100_000;
// A read cannot be limited in bytes, so its number of keys follows the sizes that it has seen.
const PAGE_KEYS_FIRST = 16;
const PAGE_KEYS_MAX = 256;
const PAGE_BYTES = 2 << 20;
// These are within the defaults of the member and of nginx. Lower limits split a transaction.
const TXN_KEYS_MAX = 100;
const TXN_BYTES_MAX = 512 << 10;
/** The history has no times, so a run of deletions ends after this many other revisions. */
const RUN_GAP_REVISIONS = 100n;
const LEASE_NOT_FOUND = 5;
const CONTENT_TOO_LARGE = 413;
const TOO_LARGE = /too large|larger than max/;

export function isCompacted(error) {
  return error.code === OUT_OF_RANGE && /compacted/.test(error.message);
}

/** The size of a pair in JSON, where a conditional write names its key twice. */
function sizeOf(kv) {
  return 2 * kv.key.length + (kv.value?.length ?? 0);
}

/** Yield the pairs of a span in pages, each with the `revision` that was read. 0 is the newest. */
async function* pagesOf({ low, high }, revision, signal) {
  for (let limit = PAGE_KEYS_FIRST; ; ) {
    signal.throwIfAborted();
    const request = { ...rangeOf({ low, high }), limit, revision: String(revision) };
    const { kvs = [], more } = await callV3("kv/range", request);
    if (kvs.length) yield kvs.map((kv) => ({ ...kv, revision }));
    if (!more) return;
    low = `${atob(kvs.at(-1).key)}\0`;
    const fitting = Math.floor(PAGE_BYTES / Math.max(...kvs.map(sizeOf)));
    limit = Math.max(1, Math.min(fitting, 2 * limit, PAGE_KEYS_MAX));
  }
}

/** Yield sorted {key, revision} as pairs in pages. Neighbours of one revision are read together. */
async function* pagesAt(places, signal) {
  for (let start = 0, end = 0; start < places.length; start = end) {
    const { key: low, revision } = places[start];
    while (places[end]?.revision === revision) end++;
    const wanted = new Set(places.slice(start, end).map(({ key }) => btoa(key)));
    for await (const page of pagesOf({ low, high: `${places[end - 1].key}\0` }, revision, signal)) {
      const pairs = page.filter(({ key }) => wanted.has(key));
      if (pairs.length) yield pairs;
    }
  }
}

/** Yield the pairs that some revisions deleted, each as it was before its first deletion or mark. */
async function* deletedPagesOf({ low, high }, { first, last }, signal) {
  const { compacted, deletions, names } = await replayDeletions(low || "\0", first, last, high ?? "\0");
  if (compacted) throw Object.assign(new Error("the revision has been compacted"), { code: OUT_OF_RANGE });
  if (deletions.at(-1) !== last) throw new Error(`No deletion of these keys was found at revision ${last}`);
  const revisions = new Map(deletions.map((revision, at) => [names[at], revision - 1n]).reverse());
  const places = [...revisions.keys()].sort().map((key) => ({ key, revision: revisions.get(key) }));
  for await (const pairs of pagesAt(places, signal)) {
    for (const [at, kv] of pairs.entries()) {
      if (isTerminating(kv.value)) pairs[at] = (await readAt(kv.key, await beforeMark(kv))) ?? kv;
    }
    yield pairs;
  }
}

/** Return the pair of a key in base64, unless it was missing then or has been compacted. */
async function readAt(key, revision) {
  const { kvs } = await callV3("kv/range", { key, revision: String(revision) })
    .catch((error) => (isCompacted(error) ? {} : Promise.reject(error)));
  return kvs && { ...kvs[0], revision };
}

/** Return the present state of the keys in `pairs`, by their base64 names. */
async function readCurrent(pairs, signal) {
  const wanted = new Set(pairs.map((kv) => kv.key));
  const span = { low: atob(pairs[0].key), high: `${atob(pairs.at(-1).key)}\0` };
  const found = new Map();
  for await (const page of pagesOf(span, 0, signal)) {
    for (const kv of page) if (wanted.has(kv.key)) found.set(kv.key, kv);
  }
  return found;
}

async function isAlive(lease, known) {
  if (!known.has(lease)) {
    const { TTL = 0 } = await callV3("lease/timetolive", { ID: lease });
    known.set(lease, Number(TTL) >= 0);
  }
  return known.get(lease);
}

/** Return whether a value in base64 is an object that Kubernetes has marked for deletion. */
function isTerminating(encoded = "") {
  const value = atob(encoded);
  if (!value.startsWith("{")) {
    return Boolean(decodeObject(value)?.document?.get("metadata")?.get?.("deletionTimestamp"));
  }
  try {
    return value.includes('"deletionTimestamp"') && Boolean(JSON.parse(value).metadata.deletionTimestamp);
  } catch {
    return false;
  }
}

/** Return the last revision before a terminating object was marked, as far as the history reaches. */
async function beforeMark(kv) {
  for (;;) {
    const revision = BigInt(kv.mod_revision) - 1n;
    kv = await readAt(kv.key, revision);
    if (!kv || !isTerminating(kv.value)) return revision;
  }
}

/**
 * Return {items, sameCount, isPartial, terminating}. The last is {key, revision} if Kubernetes would
 * delete an object again, with the revision before that began. The kind of an item is "missing",
 * "changed", or "expired" if its lease is gone: without the lease, a dead lock or registration would
 * never be deleted. In a run, a key is "doubtful" if it had a lease or was created during the run,
 * as a released lock or a finished job would be.
 */
export async function preview(span, moment, onProgress, signal) {
  const items = [];
  const leases = new Map();
  let [sameCount, terminating] = [0, null];
  const pages = moment.first ? deletedPagesOf(span, moment, signal) : pagesOf(span, moment.revision, signal);
  for await (const pairs of pages) {
    if (items.length >= ITEMS_MAX) return { items, sameCount, isPartial: true, terminating };
    const present = await readCurrent(pairs, signal);
    for (const kv of pairs) {
      const { key, value = "", lease = null, revision } = kv;
      signal.throwIfAborted();
      const now = present.get(key);
      if (now && (now.value ?? "") === value && (now.lease ?? null) === lease) {
        sameCount++;
        continue;
      }
      let kind = now ? "changed" : "missing";
      const isRun = moment.first !== moment.last;
      if (isRun && !now && (lease || BigInt(kv.create_revision) > moment.first)) kind = "doubtful";
      if (lease && !(await isAlive(lease, leases))) kind = "expired";
      if (isTerminating(value)) {
        const before = await beforeMark(kv);
        if (!terminating || before < terminating.revision) terminating = { key: atob(key), revision: before };
      }
      const current = now?.mod_revision ?? "0";
      items.push({ key: atob(key), kind, size: atob(value).length, lease, revision, current });
    }
    onProgress(items.length + sameCount);
  }
  return { items, sameCount, isPartial: false, terminating };
}

/** Return the values that restoring an item replaces and writes. */
export async function readValues({ key, revision, current }) {
  async function read(at) {
    const { kvs } = await callV3("kv/range", { key: btoa(key), revision: String(at) });
    return atob(kvs?.[0].value ?? "");
  }
  // The key's own revision can be compacted although that version is still the newest.
  return { before: current === "0" ? "" : await read(0), after: await read(revision) };
}

/** Return the outcome for an error that one key of a transaction can cause, or throw it. */
function outcomeOf(error) {
  if (error.code === LEASE_NOT_FOUND) return "expired";
  if (/permission denied/.test(error.message)) return "denied";
  if (error.status === CONTENT_TOO_LARGE || TOO_LARGE.test(error.message)) return "large";
  if (error.code === INVALID_ARGUMENT && /too many operations/.test(error.message)) return "large";
  throw error;
}

/** Write [{item, kv}] in one transaction. If that is rejected, halve it to find the cause. */
async function write(batch, onOutcome, signal) {
  signal.throwIfAborted();
  const outcome = await callV3("kv/txn", {
    compare: batch.map(({ item, kv }) => (
      { key: kv.key, target: "MOD", result: "EQUAL", mod_revision: item.current }
    )),
    success: batch.map(({ kv: { key, value, lease } }) => ({ request_put: { key, value, lease } })),
  }).then(({ succeeded }) => (succeeded ? "restored" : "conflict"), outcomeOf);
  if (outcome === "restored" || batch.length === 1) {
    onOutcome(batch.map(({ item }) => item), outcome);
    return;
  }
  const half = batch.length >> 1;
  await write(batch.slice(0, half), onOutcome, signal);
  await write(batch.slice(half), onOutcome, signal);
}

/**
 * Write `items` of a preview, in order. `onOutcome(items, outcome)` receives "restored", or why
 * they were skipped: "conflict", "expired", "denied" or "large".
 */
export async function restore(items, onOutcome, signal) {
  const wanted = new Map(items.map((item) => [btoa(item.key), item]));
  let [batch, size] = [[], 0];
  for await (const pairs of pagesAt(items, signal)) {
    for (const kv of pairs) {
      if (batch.length === TXN_KEYS_MAX || (batch.length && size + sizeOf(kv) > TXN_BYTES_MAX)) {
        await write(batch, onOutcome, signal);
        [batch, size] = [[], 0];
      }
      batch.push({ item: wanted.get(kv.key), kv });
      size += sizeOf(kv);
    }
  }
  if (batch.length) await write(batch, onOutcome, signal);
}

/** Return what the keys of one run share, as `family_of` in base/deletion_runs.py does. */
function familyOf(key) {
  if (!key.startsWith("/registry/")) return key.slice(0, key.indexOf("/", 1) + 1);
  return `/registry/${key.split("/").at(key.startsWith("/registry/namespaces/") ? -1 : -2)}`;
}

/**
 * Return {deletions, compacted}, with each deletion in a span as {first, last, count, low, high},
 * newest first. Keys that were deleted one at a time make one deletion.
 */
export async function findDeletions(span) {
  const newest = await v3Source.revision();
  const [start, end] = [span.low || "\0", span.high ?? "\0"];
  let { compacted, deletions, names } = await replayDeletions(start, 1n, newest, end);
  if (compacted) ({ deletions, names } = await replayDeletions(start, compacted, newest, end));
  const found = [];
  const runs = new Map();
  deletions.forEach((revision, at) => {
    const key = names[at];
    const isAlone = deletions[at - 1] !== revision && deletions[at + 1] !== revision;
    const name = isAlone ? familyOf(key) : revision;
    let run = runs.get(name);
    if (!run || revision - run.last > RUN_GAP_REVISIONS) {
      run = { first: revision, count: 0, low: key, high: key };
      runs.set(name, run);
      found.push(run);
    }
    Object.assign(run, { last: revision, count: run.count + 1 });
    if (key < run.low) run.low = key;
    if (key > run.high) run.high = key;
  });
  return { deletions: found.reverse(), compacted };
}
