// A key's earlier versions, and the difference between any two of them.

import { formatBytes } from "../lib/format.js";
import { html, useEffect, useRef, useState } from "../lib/preact.js";
import { href } from "../lib/router.js";
import { Button, ErrorState, Loading, Segmented } from "../ui/components.js";
import { useAccess } from "./access.js";
import { DiffView } from "./diff-view.js";
import { ValueView } from "./value-view.js";

/** Return the records of several lists, newest first, each once. */
function merge(...lists) {
  const byRevision = new Map(lists.flat().map((record) => [record.revision, record]));
  return [...byRevision.values()].sort((a, b) => Number(b.revision - a.revision));
}

/** Load a key's history in pages. A version that the page has seen arrive is added at the top. */
function useHistory(openKey) {
  const { source, key, record, seen } = openKey;
  const [state, setState] = useState({ records: [], next: null, end: "", isLoading: true });
  const attempt = useRef(0);
  async function load(cursor) {
    const number = ++attempt.current;
    setState((old) => ({ ...old, isLoading: true, error: null }));
    const page = await source.history(key, cursor).catch((error) => ({ error }));
    if (number !== attempt.current) return;
    setState((old) => {
      const kept = cursor === null && page.records ? [] : old.records;
      return { ...old, ...page, records: merge(kept, page.records ?? []), isLoading: false };
    });
  }
  useEffect(() => void load(null), [record === null]);
  const newest = state.records[0]?.revision ?? 0n;
  const added = seen.filter((each) => each.version === null || each.revision > newest);
  const all = state.isLoading && !newest ? [] : merge(added, state.records);
  // The page sees a refresh of a v2 key's TTL as the same value at a new index.
  const records = all.filter((each, at) => each.isDeleted || !source.isSame(each, all[at + 1]));
  return { ...state, records, load };
}

function titleOf(record, revisionName) {
  return `${revisionName[0].toUpperCase()}${revisionName.slice(1)} ${record.revision}`;
}

function summaryOf(record) {
  if (record.isDeleted) return record.isExpired ? "expired" : "deleted";
  const size = formatBytes(record.value.length);
  if (record.revision === record.created && record.version !== null) return `created · ${size}`;
  return record.version === null ? size : `version ${record.version} · ${size}`;
}

/**
 * Return the link that restores a version, or the version before a deletion. A version is read at
 * the last revision that had it, because the one that wrote it may have been compacted.
 */
function restoreLink(key, record, newer) {
  const isNext = (next) =>
    next.isDeleted || (next.created === record.created && next.version === record.version + 1n);
  const successor = record.isDeleted ? record : newer && isNext(newer) && newer;
  const rev = successor ? successor.revision - 1n : record.revision;
  return html`
    <a class="button keys-actions" href=${href("/restore", { key: btoa(key), rev })}>
      ${record.isDeleted ? "Undo this deletion…" : "Restore this version…"}
    </a>
  `;
}

function Comparison({ record, older, revisionName, action }) {
  const [view, setView] = useState("changes");
  const [baseRevision, setBaseRevision] = useState(null);
  const base = older.find(({ revision }) => String(revision) === baseRevision) ?? older[0];
  const isDiff = base && (view === "changes" || record.isDeleted);
  return html`
    <div class="keys-comparison stack">
      ${(base || action) && html`
        <div class="row">
          ${base && !record.isDeleted && html`
            <${Segmented} label="Show" value=${view} onChange=${setView}
              options=${[["changes", "Changes"], ["value", "Value"]]} />
          `}
          ${isDiff && html`
            <select class="input keys-select" aria-label="Compare with"
              value=${String(base.revision)}
              onChange=${(event) => setBaseRevision(event.target.value)}>
              ${older.map(({ revision }) => html`
                <option value=${String(revision)}>since ${revisionName} ${String(revision)}</option>
              `)}
            </select>
          `}
          ${action}
        </div>
      `}
      ${isDiff && html`<${DiffView} before=${base.value ?? ""} after=${record.value ?? ""} />`}
      ${!isDiff && !record.isDeleted && html`<${ValueView} value=${record.value} />`}
    </div>
  `;
}

export function HistoryView({ openKey }) {
  const { records, next, end, error, isLoading, load } = useHistory(openKey);
  const { source, key, record: current } = openKey;
  const { revisionName } = source;
  const access = useAccess(source);
  const [chosen, setChosen] = useState(null);
  const at = Math.max(0, records.findIndex(({ revision }) => revision === chosen));
  const hasGap = (newer, older) => newer?.version > older.version + 1n;
  if (error && !records.length) {
    return html`<${ErrorState} error=${error} onRetry=${() => load(null)} />`;
  }
  if (isLoading && !records.length) return html`<${Loading} />`;
  const canRestore = source.api === "v3" && access.canWrite(key) &&
    records[at]?.revision !== current?.revision;
  return html`
    <div class="keys-history">
      <div class="keys-versions">
        <ol aria-label="Versions">
          ${records.map((record, index) => html`
            <li key=${String(record.revision)}>
              ${Boolean(record.version) && hasGap(records[index - 1], record) && html`
                <${Button} kind="quiet" icon="refresh" onClick=${() => load(null)}>
                  Load skipped versions
                <//>
              `}
              <button type="button" class="keys-version ${record.isDeleted ? "is-deleted" : ""}"
                aria-current=${index === at} onClick=${() => setChosen(record.revision)}>
                <strong class="num">${titleOf(record, revisionName)}</strong>
                <span class="muted">${summaryOf(record)}</span>
              </button>
            </li>
          `)}
        </ol>
        ${next !== null && html`
          <${Button} kind="quiet" icon="down" onClick=${() => isLoading || load(next)}>
            ${isLoading ? "Loading…" : "Look for earlier versions"}
          <//>
        `}
        ${(error || end) && html`<p class="keys-note" role="status">${error?.message ?? end}</p>`}
      </div>
      ${records[at] && html`
        <${Comparison} key=${String(chosen)} record=${records[at]} older=${records.slice(at + 1)}
          revisionName=${revisionName}
          action=${canRestore && restoreLink(key, records[at], records[at - 1])} />
      `}
    </div>
  `;
}
