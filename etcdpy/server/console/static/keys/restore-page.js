// Restores v3 keys from the history. Its parameters are `rev`, the revision to read, and in base64
// either `prefix`, or `key` with an optional `end`. `deleted`, in place of `rev`, is the revision
// or the FIRST..LAST of a deletion. Without either, it lists the deletions. With `api=v2`, it
// shows the command that undoes the deletion.

import { displayText } from "../lib/bytes.js";
import { formatBytes, formatCount, formatId, plural } from "../lib/format.js";
import { useLoad } from "../lib/polling.js";
import { html, useEffect, useMemo, useReducer, useRef, useState } from "../lib/preact.js";
import { href, navigate } from "../lib/router.js";
import {
  Badge, Button, Card, Empty, ErrorState, Loading, Name, Notice, PageHeader,
} from "../ui/components.js";
import { usePager } from "../ui/pager.js";
import { useAccess } from "./access.js";
import { escapeBytes, fromLink, nameOf, prefixEnd } from "./bytes.js";
import { DiffView } from "./diff-view.js";
import { V2RestoreHelp, V3RestoreHelp } from "./restore-command.js";
import { findDeletions, isCompacted, preview, readValues, restore } from "./restore.js";
import { spanOf } from "./v3-listing.js";
import { v3Source } from "./v3-source.js";

const PAGE_ROWS = 50;
/** The tone and text of each state of a key, in the order of the list. */
const STATES = {
  conflict: ["bad", "Skipped: written meanwhile"],
  large: ["bad", "Skipped: too large"],
  denied: ["warn", "Skipped: no permission"],
  expired: ["warn", "Skipped: lease is gone"],
  overwrite: ["warn", "Will be overwritten"],
  doubtful: ["warn", "Skipped: may have ended on purpose"],
  changed: ["", "Changed: kept"],
  missing: ["accent", "Missing"],
  restored: ["ok", "Restored"],
};

/** Return {span, title, prefix, isPrefix}. `prefix` is the longest one that contains the span. */
function selectionOf(params) {
  const key = fromLink(params.key);
  const end = fromLink(params.end);
  if (key !== null && (end === null || end === `${key}\0`)) {
    return { span: { low: key, high: `${key}\0` }, title: nameOf(key), prefix: key, key };
  }
  const span = end === null
    ? spanOf(fromLink(params.prefix) ?? "")
    : { low: key === "\0" ? "" : (key ?? ""), high: end === "\0" ? null : end };
  const { low, high } = span;
  if (high === prefixEnd(low)) {
    return { span, title: low ? `${nameOf(low)}*` : "All keys", prefix: low, isPrefix: true };
  }
  let shared = 0;
  while (high !== null && shared < low.length && low[shared] === high[shared]) shared++;
  const title = `From ${nameOf(low)} to ${high === null ? "the last key" : nameOf(high)}`;
  return { span, title, prefix: low.slice(0, shared) };
}

/** Return {revision} or {deleted, first, last} with a `title`, or null if the link has neither. */
function momentOf({ rev = "", deleted = "" }) {
  if (/^[1-9]\d{0,17}$/.test(rev)) return { revision: rev, title: `at revision ${rev}` };
  const [, first, last = first] = /^([1-9]\d{0,17})(?:\.\.([1-9]\d{0,17}))?$/.exec(deleted) ?? [];
  if (!first) return null;
  return { deleted, first: BigInt(first), last: BigInt(last), title: `deleted at ${revisionsText(first, last)}` };
}

function revisionsText(first, last) {
  return first === last ? `revision ${first}` : `revisions ${first}..${last}`;
}

function BackupAdvice({ selection, moment }) {
  return html`
    <div class="restore-advice">
      <p>A continuous backup or a snapshot file may still have these keys:</p>
      <${V3RestoreHelp} selection=${selection} moment=${moment} />
    </div>
  `;
}

function Failure({ error, selection, moment, onRetry }) {
  if (!isCompacted(error)) return html`<${ErrorState} error=${error} onRetry=${onRetry} />`;
  return html`
    <${Empty} icon="backup" title="Revision ${moment.revision ?? String(moment.first - 1n)} has been compacted" />
    <${BackupAdvice} selection=${selection} moment=${moment} />
  `;
}

function Deletion({ first, last, count, low, high }) {
  const deleted = first === last ? first : `${first}..${last}`;
  return html`
    <li><a class="restore-row" href=${href("/restore", { key: btoa(low || "\0"), end: btoa(`${high}\0`), deleted })}>
      <${Name} text=${low === high ? nameOf(low) : `${nameOf(low)} to ${nameOf(high)}`} mono />
      <span>
        ${plural(count, "key")} deleted at ${revisionsText(first, last)}
      </span>
    </a></li>
  `;
}

function Deletions({ selection }) {
  const { data, error, reload } = useLoad(() => findDeletions(selection.span), []);
  const { shown, controls } = usePager(data?.deletions ?? [], PAGE_ROWS);
  if (error) return html`<${Card}><${ErrorState} error=${error} onRetry=${reload} /><//>`;
  if (!data) return html`<${Card} flush><${Loading} /><//>`;
  const note = data.compacted ? `History before revision ${data.compacted} has been compacted.` : "";
  return html`
    <${Card} title="Deletions" note=${note} flush>
      ${!shown.length && html`<${Empty} icon="search" title="No deletion was found" />`}
      <ul class="restore-list">
        ${shown.map((one) => html`<${Deletion} ...${one} />`)}
      </ul>
      ${controls}
      ${data.compacted > 0n && html`<${BackupAdvice} selection=${selection} />`}
    <//>
  `;
}

function Difference({ item }) {
  const { data, error, reload } = useLoad(() => readValues(item), []);
  if (error) return html`<${ErrorState} error=${error} onRetry=${reload} />`;
  return data ? html`<${DiffView} ...${data} />` : html`<${Loading} rows=${1} />`;
}

function Row({ item, state, isOnly }) {
  const [isOpen, setIsOpen] = useState(isOnly);
  const [tone, text] = STATES[state];
  return html`
    <li>
      <details open=${isOpen} onToggle=${(event) => setIsOpen(event.target.open)}>
        <summary class="restore-row">
          <${Name} text=${nameOf(item.key)} mono />
          <span class="muted num wide-only">
            ${item.lease && `lease ${formatId(item.lease)} · `}${formatBytes(item.size)}
          </span>
          <${Badge} tone=${tone}>${text}<//>
        </summary>
        ${isOpen && html`
          <div class="restore-difference"><${Difference} item=${item} /></div>
        `}
      </details>
    </li>
  `;
}

/** Run a restore, which stops when the user leaves the page. `outcomes` maps items to theirs. */
function useRestore() {
  const [, redraw] = useReducer((count) => count + 1, 0);
  const run = useRef({ outcomes: new Map(), total: 0, stop: null, error: null }).current;
  useEffect(() => () => run.stop?.abort(), []);
  async function start(items) {
    if (run.total) return;
    Object.assign(run, { total: items.length, stop: new AbortController() });
    redraw();
    const onOutcome = (written, outcome) => {
      for (const item of written) run.outcomes.set(item, outcome);
      redraw();
    };
    await restore(items, onOutcome, run.stop.signal).catch((error) => {
      if (error.name !== "AbortError") run.error = error;
    });
    run.stop = null;
    redraw();
  }
  return { ...run, start };
}

function Progress({ run, restoredCount, onRepeat }) {
  const text = `Restored ${formatCount(restoredCount)} of ${plural(run.total, "key")}`;
  // The button appears where Restore was, so it must ignore the second click of a double click.
  const act = (event) => event.detail <= 1 && (run.stop ? run.stop.abort() : onRepeat());
  const button = html`<${Button} onClick=${act}>${run.stop ? "Stop" : "Preview again"}<//>`;
  if (run.stop) return html`<${Notice} actions=${button}>${text}…<//>`;
  const tone = run.error ? "bad" : restoredCount === run.total ? "ok" : "warn";
  return html`
    <${Notice} tone=${tone} actions=${button}>
      <strong>${text}.</strong>${" "}
      ${run.error && `${displayText(run.error.message)}. `}
      ${run.outcomes.size < run.total && "A new preview shows what is left to restore."}
    <//>
  `;
}

function Plan({ plan, selection, moment, linkTo, onRepeat }) {
  const access = useAccess(v3Source);
  const [isOverwriting, setIsOverwriting] = useState(false);
  const [hasDoubtful, setHasDoubtful] = useState(false);
  const run = useRestore();
  const groups = Object.fromEntries(Object.keys(STATES).map((state) => [state, []]));
  const chosen = [];
  let [changedCount, doubtfulCount, writableCount] = [0, 0, 0];
  for (const item of plan.items) {
    const isWritable = item.kind !== "expired" && access.canWrite(item.key);
    const isChosen = isWritable && { missing: true, changed: isOverwriting, doubtful: hasDoubtful }[item.kind];
    if (isWritable) writableCount++;
    if (isWritable && item.kind === "changed") changedCount++;
    if (isWritable && item.kind === "doubtful") doubtfulCount++;
    if (isChosen) chosen.push(item);
    const state = isChosen ? (item.kind === "changed" ? "overwrite" : "missing") : item.kind;
    groups[run.outcomes.get(item) ?? state].push(item);
  }
  const rows = Object.entries(groups).flatMap(([state, all]) => all.map((item) => ({ item, state })));
  const { shown, controls } = usePager(rows, PAGE_ROWS);
  const { missing, changed, overwrite, expired, doubtful } = groups;
  const lockedCount = plan.items.filter(({ kind }) => kind !== "expired").length - writableCount;
  const summary = [
    [missing.length, "missing"],
    [changed.length + overwrite.length, "changed"],
    [doubtful.length, "that may have ended on purpose"],
    [expired.length, "without their lease"],
    [lockedCount, access.isReadOnly ? "that this read-only console cannot write" : "that you may not write"],
    [plan.sameCount, "unchanged"],
  ].filter(([count]) => count).map(([count, text]) => `${formatCount(count)} ${text}`);
  const actions = !run.total && writableCount > 0 && html`
    ${doubtfulCount > 0 && html`
      <label class="row">
        <input type="checkbox" checked=${hasDoubtful} onChange=${(event) => setHasDoubtful(event.target.checked)} />
        Include ${plural(doubtfulCount, "skipped key")}
      </label>
    `}
    ${changedCount > 0 && html`
      <label class="row">
        <input type="checkbox" checked=${isOverwriting}
          onChange=${(event) => setIsOverwriting(event.target.checked)} />
        Overwrite ${plural(changedCount, "changed key")}
      </label>
    `}
    <${Button} kind="primary" disabled=${!chosen.length} onClick=${() => run.start(chosen)}>
      Restore ${plural(chosen.length, "key")}
    <//>
  `;
  const empty = plan.sameCount ? "Nothing to restore" : `No such key ${moment.title}`;
  return html`
    ${run.total > 0 && html`
      <${Progress} run=${run} restoredCount=${groups.restored.length} onRepeat=${onRepeat} />
    `}
    ${plan.terminating && html`
      <${Notice} tone="warn">
        Kubernetes was already deleting ${nameOf(plan.terminating.key)}, and will delete it again.
        Restore <a href=${linkTo(plan.terminating.revision)}>revision ${String(plan.terminating.revision)}</a> instead.
      <//>
    `}
    ${plan.isPartial && html`
      <${Notice} tone="warn">
        These are only the first ${formatCount(rows.length)} differences. Restore them, then preview again.
      <//>
    `}
    <${Card} title="Keys ${moment.title}" note=${summary.join(" · ")} actions=${actions} flush>
      ${!rows.length && html`<${Empty} icon=${plan.sameCount ? "ok" : "search"} title=${empty} />`}
      ${run.error && isCompacted(run.error) && html`
        <${BackupAdvice} selection=${selection} moment=${moment} />
      `}
      <ul class="restore-list" aria-label="Differences">
        ${shown.map((row) => html`
          <${Row} key=${row.item.key} ...${row} isOnly=${rows.length === 1} />
        `)}
      </ul>
      ${controls}
    <//>
  `;
}

function Preview({ selection, moment, linkTo }) {
  const [count, setCount] = useState(0);
  const { data, error, isLoading, reload } = useLoad((signal) => {
    setCount(0);
    return preview(selection.span, moment, setCount, signal);
  }, []);
  if (isLoading) {
    return html`<${Card} title="Comparing…" note=${plural(count, "key")} flush><${Loading} /><//>`;
  }
  const shared = { selection, moment };
  if (error) return html`<${Card} flush><${Failure} error=${error} ...${shared} onRetry=${reload} /><//>`;
  return html`<${Plan} plan=${data} ...${shared} linkTo=${linkTo} onRepeat=${reload} />`;
}

function InvalidLink() {
  return html`<${Card}><${Empty} icon="warn" title="This link is not valid" /><//>`;
}

function V2Restore({ params }) {
  const path = fromLink(params.prefix);
  const deleted = momentOf(params)?.deleted;
  if (!path?.startsWith("/") || !deleted) return html`<${InvalidLink} />`;
  return html`
    <${PageHeader} title="Restore v2 keys" subtitle=${html`<${Name} text=${nameOf(path)} mono />`} />
    <${Card}>
      <div class="stack"><${V2RestoreHelp} path=${path} moment=${`--deleted ${deleted}`} /></div>
    <//>
  `;
}

export default function RestorePage({ params }) {
  return html`<${params.api === "v2" ? V2Restore : V3Restore} params=${params} />`;
}

function V3Restore({ params }) {
  const { prefix, key, end } = params;
  const place = { prefix, key, end };
  const name = JSON.stringify(place);
  const selection = useMemo(() => selectionOf(place), [name]);
  const moment = momentOf(params);
  const revision = moment?.revision;
  const linkTo = (rev) => href("/restore", { ...place, rev });
  const shown = { [selection.key ? "k" : "p"]: escapeBytes(selection.key || selection.prefix) };
  function choose(event) {
    event.preventDefault();
    navigate("/restore", { ...place, rev: event.target.elements.rev.value });
  }
  // A mistyped link must not select all keys.
  if ([prefix, key, end].some((text) => text && fromLink(text) === null)) {
    return html`<${InvalidLink} />`;
  }
  return html`
    <${PageHeader} title="Restore" subtitle=${html`<${Name} text=${selection.title} mono />`}>
      <form class="row restore-revision" key=${revision} onSubmit=${choose}>
        <label class="row muted">
          Revision
          <input class="input num" name="rev" required inputmode="numeric" pattern="[1-9][0-9]*"
            defaultValue=${revision ?? ""} />
        </label>
        <${Button} type="submit">Preview<//>
      </form>
      ${moment && html`<a class="button" href=${linkTo(null)}>Deletions</a>`}
      <a class="button" href=${href("/keys", { api: "v3", ...shown })}>Show in Keys</a>
    <//>
    ${moment
      ? html`<${Preview} key=${name + moment.title} ...${{ selection, moment, linkTo }} />`
      : html`<${Deletions} key=${name} selection=${selection} />`}
  `;
}
