// The state of the v2 directory in the detail pane.

export const CHANGES_SHOWN_MAX = 50;

export class OpenDirectory {
  constructor(source, path, onChange) {
    Object.assign(this, { source, path, onChange });
    this.data = null; // the result of `readDirectory`
    this.changes = []; // newest first
    this.error = null;
    this.queue = Promise.resolve();
  }

  /** Read the directory after any earlier read, so that an older state never replaces a newer. */
  refresh() {
    return (this.queue = this.queue.then(() => this.read()));
  }

  async read() {
    if (this.error?.isDenied) return; // each denied request is logged and audited
    try {
      const data = await this.source.readDirectory(this.path);
      const changes = await this.source.changes(this.path);
      // The member keeps only its last 1,000 events, so those that are shown already stay.
      const newest = this.changes[0]?.revision ?? 0n;
      const changedMs = this.data ? Date.now() : 0;
      const added = changes.filter(({ revision }) => revision > newest);
      this.changes = [...added.map((change) => ({ ...change, changedMs })), ...this.changes]
        .slice(0, CHANGES_SHOWN_MAX);
      Object.assign(this, { data, error: null });
    } catch (error) {
      this.error = error;
    }
    this.onChange();
  }
}
