// The search for keys that contain a text. It has no index, so it reads the names in steps.

import { displayText } from "../lib/bytes.js";
import { formatCount, plural } from "../lib/format.js";
import { html, useEffect } from "../lib/preact.js";
import { Button, Empty } from "../ui/components.js";
import { spentMs } from "./transport.js";
import { idOf } from "./tree-model.js";
import { Tree } from "./tree-view.js";

/** A scan stops at any of these limits, and the user can continue it. */
const RUN_KEYS_MAX = 100_000;
const RUN_STEPS_MAX = 200;
const RUN_MATCHES_MAX = 200;
/** After this many matches the text is too common to be worth continuing. */
const MATCHES_MAX = 2000;
/** A scan that costs the member more than this is repeated only when the user asks. */
const REPEATED_COST_MS_MAX = 200;

function lowerAscii(bytes) {
  return bytes.replace(/[A-Z]+/g, (letters) => letters.toLowerCase());
}

export class Scan {
  constructor(source, text, onChange) {
    Object.assign(this, { source, text: lowerAscii(text), onChange });
    this.latestRevision = 0n; // the store's, as far as the page knows
    this.reset();
  }

  reset() {
    this.revision = null; // the store's, before the first name was read
    this.costMs = 0;
    this.step = null;
    this.unread = []; // keys that the last step returned and that have not been compared yet
    this.hasAllKeys = false;
    this.matches = [];
    this.scanned = 0;
    this.total = null;
    this.isRunning = false;
    this.isStopping = false;
    this.error = null;
  }

  get isDone() {
    return this.hasAllKeys && !this.unread.length;
  }

  get isOutdated() {
    return this.revision !== null && this.revision < this.latestRevision;
  }

  /** Whether one cheap run has found everything, so that the page can keep it up to date. */
  get isRepeatable() {
    const isSmall = this.matches.length < RUN_MATCHES_MAX && this.costMs <= REPEATED_COST_MS_MAX;
    return this.isDone && isSmall;
  }

  get needsRetry() {
    return this.isOutdated && this.isRepeatable;
  }

  /** Follow the store to `latestRevision`. The old matches stay in view until the new are known. */
  async refresh(signal, latestRevision) {
    const wasOutdated = this.isOutdated;
    this.latestRevision = latestRevision;
    if (this.needsRetry) {
      const repeated = new Scan(this.source, this.text, () => {});
      await repeated.run();
      if (repeated.error) throw repeated.error;
      if (!signal.aborted) Object.assign(this, repeated, { onChange: this.onChange, latestRevision });
      this.onChange();
    } else if (this.isOutdated !== wasOutdated) {
      this.onChange();
    }
  }

  restart() {
    this.reset();
    this.run();
  }

  async run() {
    if (this.isRunning) return;
    Object.assign(this, { isRunning: true, isStopping: false, error: null });
    const keysMax = this.scanned + RUN_KEYS_MAX;
    const matchesMax = this.matches.length + RUN_MATCHES_MAX;
    const spentBeforeMs = spentMs();
    try {
      this.onChange();
      this.revision ??= await this.source.revision();
      this.step ??= await this.source.startScan();
      for (let steps = 0; steps < RUN_STEPS_MAX && this.scanned < keysMax; steps++) {
        if (this.isDone || this.isStopping || document.hidden) break;
        if (this.matches.length === matchesMax) break;
        if (!this.unread.length) {
          const { keys, total, isDone } = await this.step();
          Object.assign(this, { unread: keys, total, hasAllKeys: isDone });
        }
        this.compare(matchesMax);
        this.onChange();
      }
    } catch (error) {
      this.error = error;
    }
    this.costMs += spentMs() - spentBeforeMs;
    this.isRunning = false;
    this.onChange();
  }

  compare(matchesMax) {
    let used = 0;
    while (used < this.unread.length && this.matches.length < matchesMax) {
      const { path } = this.unread[used++];
      if (lowerAscii(path).includes(this.text)) this.matches.push({ path, label: path });
    }
    this.scanned += used;
    this.unread = this.unread.slice(used);
  }

  stop() {
    this.isStopping = true;
  }
}

/** Return which keys a scan covers, or "" if it covers all. */
function scopeOf(source, access) {
  const limits = [];
  if (!access.canReadFolder({ path: source.folderAt("") })) limits.push(" that you may read");
  if (source.api === "v2") limits.push(", without hidden keys");
  return limits.join("");
}

function progressOf({ matches, scanned, total, isDone }, scope) {
  const found = `${formatCount(matches.length)} found in`;
  if (isDone) return `${found} all ${plural(scanned, "key")}${scope}`;
  if (!total) return `${found} the first ${plural(scanned, "key")}`;
  return `${found} the first ${formatCount(scanned)} of ${plural(total, "key")}`;
}

export function ScanResults({ scan, access, selected, onSelect }) {
  useEffect(() => {
    scan.run();
    return () => scan.stop();
  }, [scan]);
  const rows = scan.matches.map((entry) => ({ id: idOf(entry), kind: "key", level: 1, entry }));
  const scope = scopeOf(scan.source, access);
  const canContinue = !scan.isRunning && !scan.isDone && rows.length < MATCHES_MAX;
  return html`
    <div class="keys-scroll">
      <${Tree} label="Matching keys" rows=${rows} selected=${selected} isBusy=${scan.isRunning}
        onActivate=${(row) => onSelect(row.entry.path)} />
      ${scan.isDone && !rows.length && html`
        <${Empty} icon="search" title="No ${scope && "listed "}key contains this text">
          ${scan.source.api === "v2" &&
            "v2 hides names that begin with an underscore. To open one, enter its whole path as a prefix."}
        <//>
      `}
    </div>
    <footer class="keys-footer">
      <span role="status">
        ${scan.error ? displayText(scan.error.message) : progressOf(scan, scope)}
      </span>
      ${(scan.isRunning || canContinue) && html`
        <${Button} onClick=${() => (scan.isRunning ? scan.stop() : scan.run())}>
          ${scan.isRunning ? "Stop" : "Continue"}
        <//>
      `}
    </footer>
    ${scan.isOutdated && !scan.isRepeatable && !scan.isRunning && html`
      <div class="keys-footer">
        <span>Keys have been written since this search.</span>
        <${Button} onClick=${() => scan.restart()}>Search again<//>
      </div>
    `}
  `;
}
