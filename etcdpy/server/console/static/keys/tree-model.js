// The state of the key tree: which folders are open, and the pages of each that are in view.

import { DENIED_RETRY_MS } from "./live.js";

/** More pages than this are not rendered at once. Loading another drops the first. */
const PAGES_SHOWN_MAX = 5;
const AUTO_OPEN_DEPTH_MAX = 8;
const WATCHED_FOLDERS_MAX = 8;

/** An open folder. `cursors` has the start of each page so far, and `pages` the last few. */
class Folder {
  constructor(entry) {
    this.entry = entry;
    this.cursors = [null];
    this.pages = [];
    this.children = new Map(); // open subfolders by `idOf`
    this.error = null;
    this.isLoading = false;
    this.queue = Promise.resolve();
  }

  get entries() {
    return this.pages.flatMap((page) => page.entries);
  }

  get firstShown() {
    return Math.max(0, this.cursors.length - PAGES_SHOWN_MAX);
  }
}

/** A key and a folder can have the same path. */
export function idOf(entry) {
  return entry.isFolder ? `folder ${entry.path} ${entry.low}` : `key ${entry.path}`;
}

function holds(entry, key) {
  if (!entry.isFolder || !key.startsWith(entry.path)) return false;
  return !entry.isRange || (key >= entry.low && (entry.high === null || key < entry.high));
}

/** Give each entry that is new or different a `changedMs`, which highlights its row. */
function markChanges(before, pages) {
  const known = new Map(before.map((entry) => [idOf(entry), entry]));
  for (const entry of pages.flatMap((page) => page.entries)) {
    const old = known.get(idOf(entry));
    const isSame = old && old.revision === entry.revision && old.count === entry.count;
    entry.changedMs = isSame ? old.changedMs : Date.now();
  }
}

export class TreeModel {
  /** The tree of the keys that start with `prefix`. `onChange` is called after every change. */
  constructor(source, prefix, onChange) {
    this.source = source;
    this.prefix = prefix;
    this.onChange = onChange;
    this.top = new Folder(source.top(prefix));
    this.isStarting = true;
    this.deniedMs = null; // when the top was last denied; permissions are then the roots
  }

  /** Load the first view, and open folders while there is only one to choose from. */
  async start() {
    let folder = this.top;
    await this.load(folder);
    for (let depth = 0; depth < AUTO_OPEN_DEPTH_MAX; depth++) {
      const [only, second] = folder.entries;
      if (!only?.isFolder || second) break;
      folder = await this.open(folder, only);
    }
    this.isStarting = false;
    this.onChange();
  }

  async open(parent, entry) {
    const id = idOf(entry);
    if (!parent.children.has(id)) {
      parent.children.set(id, new Folder(entry));
      this.load(parent.children.get(id));
    }
    const folder = parent.children.get(id);
    await folder.queue;
    return folder;
  }

  close(parent, entry) {
    parent.children.delete(idOf(entry));
    this.onChange();
  }

  /** Open the folders that lead to `key`, as far as they are in the pages in view. */
  async reveal(key) {
    let folder = this.top;
    await folder.queue;
    for (let entry; (entry = folder.entries.find((each) => holds(each, key))); ) {
      folder = await this.open(folder, entry);
    }
  }

  showMore(folder) {
    return this.change(folder, async () => {
      const cursor = folder.pages.at(-1).next;
      if (cursor === null) return;
      const page = await this.source.listPage(folder.entry, cursor);
      folder.cursors.push(cursor);
      folder.pages = [...folder.pages, page].slice(-PAGES_SHOWN_MAX);
    });
  }

  showEarlier(folder) {
    return this.change(folder, async () => {
      if (!folder.firstShown) return;
      const page = await this.listPage(folder, folder.cursors[folder.firstShown - 1]);
      folder.cursors.pop();
      folder.pages = [page, ...folder.pages.slice(0, -1)];
    });
  }

  load(folder) {
    return this.change(folder, () => this.reload(folder));
  }

  /** Whether a folder in view failed to load in a way that loading it again can resolve. */
  get needsRetry() {
    return [...this.folders()].some((folder) => folder.error?.isTransient);
  }

  /** List every open folder again. Throws if the top cannot be listed. */
  async refresh(signal) {
    for (const folder of this.folders()) {
      if (signal?.aborted) return;
      if (folder !== this.top && folder.error?.isDenied) continue;
      await this.change(folder, () => this.reload(folder), { isQuiet: true });
      if (this.top.error) throw this.top.error;
    }
  }

  /** Run `work` after the folder's earlier changes, so that their pages never mix. */
  change(folder, work, { isQuiet = false } = {}) {
    folder.isLoading ||= !isQuiet;
    this.onChange();
    folder.queue = folder.queue.then(async () => {
      try {
        await work();
        folder.error = null;
      } catch (error) {
        folder.error = error;
      }
      if (!isQuiet) folder.isLoading = false;
      this.onChange();
    });
    return folder.queue;
  }

  async reload(folder) {
    const cursors = folder.cursors.slice(0, folder.firstShown + 1);
    const pages = [await this.listPage(folder, cursors.at(-1))];
    while (cursors.length < folder.cursors.length && pages.at(-1).next !== null) {
      cursors.push(pages.at(-1).next);
      pages.push(await this.listPage(folder, cursors.at(-1)));
    }
    if (folder.pages.length) markChanges(folder.entries, pages);
    // After deletions, fewer pages may be left than were in view.
    while (pages.length < Math.min(cursors.length, PAGES_SHOWN_MAX)) {
      pages.unshift(await this.listPage(folder, cursors.at(-pages.length - 1)));
    }
    Object.assign(folder, { cursors, pages });
  }

  async listPage(folder, cursor) {
    if (folder !== this.top) return this.source.listPage(folder.entry, cursor);
    if (this.deniedMs === null || Date.now() - this.deniedMs > DENIED_RETRY_MS) {
      try {
        const page = await this.source.listPage(folder.entry, cursor);
        this.deniedMs = null;
        return page;
      } catch (error) {
        if (!error.isDenied) throw error;
        this.deniedMs = Date.now();
      }
    }
    return this.source.listRoots(this.prefix);
  }

  /** Yield the open folders that are in view, parents first. */
  *folders(folder = this.top) {
    yield folder;
    for (const entry of folder.entries) {
      const child = folder.children.get(idOf(entry));
      if (child) yield* this.folders(child);
    }
  }

  /** Return the spans to watch: the rows in view of open folders that have no subfolders. */
  watchedSpans() {
    return [...this.folders()]
      .filter((folder) => folder.entry.path.length > 1 && folder.pages.length && !folder.error)
      .filter((folder) => folder !== this.top || this.deniedMs === null)
      .filter((folder) => !folder.entries.some((entry) => entry.isFolder))
      .slice(0, WATCHED_FOLDERS_MAX)
      .map(({ entry, cursors, pages, firstShown }) => ({
        low: cursors[firstShown] ?? entry.low,
        high: pages.at(-1).next ?? entry.high,
      }));
  }

  /** Return the visible rows in order: {id, kind, level, folder, parentId} and more for entries. */
  rows(folder = this.top, level = 1, parentId = "", rows = []) {
    const extra = (kind) => rows.push({ id: `${kind} ${parentId}`, kind, level, folder, parentId });
    const { entries } = folder;
    const hasMore = folder.pages.length > 0 && folder.pages.at(-1).next !== null;
    const size = hasMore || folder.firstShown ? -1 : entries.length;
    const seen = new Set(); // pages that were read at different times can overlap
    if (folder.firstShown) extra("earlier");
    for (const [at, entry] of entries.entries()) {
      const id = idOf(entry);
      if (seen.has(id)) continue;
      seen.add(id);
      const child = folder.children.get(id);
      const kind = entry.isFolder ? "folder" : "key";
      rows.push({ id, kind, level, folder, parentId, entry, child, position: at + 1, size });
      if (child) this.rows(child, level + 1, id, rows);
    }
    if (folder.error) extra("error");
    else if (hasMore) extra("more");
    return rows;
  }
}
