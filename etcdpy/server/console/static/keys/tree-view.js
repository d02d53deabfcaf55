// Renders rows of keys as an ARIA tree. The tree is one tab stop, and arrow keys move within it.

import { displayText } from "../lib/bytes.js";
import { formatCount } from "../lib/format.js";
import { html, useLayoutEffect, useRef, useState } from "../lib/preact.js";
import { Icon, Name } from "../ui/components.js";
import { nameOf, previewText } from "./bytes.js";
import { TimeLeft } from "./ttl.js";

const HIGHLIGHT_MS = 1600;
const INDENTED_LEVELS_MAX = 12;
const PAGE_STEP_ROWS = 15;
const FILE_ICON = "M3.5 1.8h5.7l3.3 3.3v9.1h-9zM9 2v3.3h3.3";
const DETAILS_ICON = "M3 8h.1M8 8h.1M13 8h.1";

/** Return an element that flashes once if `changedMs` is recent. Its parent must be positioned. */
export function highlight(changedMs) {
  const isRecent = Date.now() - changedMs < HIGHLIGHT_MS;
  return isRecent && html`<span key=${changedMs} class="keys-flash" />`;
}

function labelOf(entry) {
  if (entry.isRange) return `${nameOf(entry.low)} to ${nameOf(entry.high ?? "") || "the end"}`;
  return nameOf(entry.label);
}

/** The tree is one tab stop, so the keyboard reaches this button by a shortcut. */
function detailsButton(open) {
  function onClick(event) {
    event.stopPropagation();
    open();
  }
  return html`
    <button type="button" class="keys-details" tabindex="-1" aria-label="Size and actions"
      title="Size and actions (Shift+Enter)" aria-keyshortcuts="Shift+Enter" onClick=${onClick}>
      <${Icon} d=${DETAILS_ICON} />
    </button>
  `;
}

function entryContent({ entry, child, openDetails }) {
  entry.text ??= labelOf(entry);
  const count = formatCount(entry.count) + (entry.hasMore ? "+" : "");
  return html`
    <span class="keys-twisty">${entry.isFolder && html`<${Icon} name="right" />`}</span>
    ${entry.isFolder ? html`<${Icon} name="folder" />` : html`<${Icon} d=${FILE_ICON} />`}
    ${entry.text ? html`<${Name} text=${entry.text} />` : html`<em class="muted">(empty name)</em>`}
    ${entry.preview && html`
      <bdi dir="ltr" class="keys-preview mono">${(entry.shown ??= previewText(entry.preview))}</bdi>
    `}
    ${entry.expiresMs && html`
      <span class="keys-ttl num" title="Expires in">
        <${Icon} name="clock" /><${TimeLeft} expiresMs=${entry.expiresMs} />
      </span>
    `}
    ${entry.isFolder && html`
      <span class="keys-count num">${child?.isLoading ? "…" : count}</span>
    `}
    ${openDetails && detailsButton(openDetails)}
    ${highlight(entry.changedMs)}
  `;
}

function actionContent({ kind, folder }) {
  let text = kind === "earlier" ? "Show earlier" : "Show more";
  if (kind === "error") {
    text = displayText(folder.error.message);
    if (!folder.error.isDenied) text += ". Try again";
  }
  const icon = { earlier: "up", more: "down", error: "warn" }[kind];
  return html`
    <span class="keys-twisty" /><${Icon} name=${icon} />
    <${Name} text=${folder.isLoading ? "Loading…" : text} />
    ${folder.pages[0]?.isUnsorted && html`<span class="keys-count">in order of creation</span>`}
  `;
}

/** Return the index of the row that a key press moves to, or -1 if it does not move. */
function destination(name, rows, at) {
  const row = rows[at];
  const last = rows.length - 1;
  const moves = {
    ArrowDown: () => Math.min(at + 1, last),
    ArrowUp: () => Math.max(at - 1, 0),
    PageDown: () => Math.min(at + PAGE_STEP_ROWS, last),
    PageUp: () => Math.max(at - PAGE_STEP_ROWS, 0),
    Home: () => 0,
    End: () => last,
    ArrowRight: () => (rows[at + 1]?.parentId === row.id ? at + 1 : at),
    ArrowLeft: () => (row.parentId ? rows.findIndex(({ id }) => id === row.parentId) : at),
  };
  return moves[name]?.() ?? -1;
}

/**
 * `onActivate(row, isClick)` opens a key, toggles a folder or loads a page.
 * A row may have `openDetails`.
 */
export function Tree({ label, rows, selected, isBusy, onActivate }) {
  const list = useRef();
  const [activeId, setActiveId] = useState(null);
  const lastAt = useRef(0);
  const selectedAt = rows.findIndex((row) => row.kind === "key" && row.entry.path === selected);
  let at = Math.max(selectedAt, 0);
  if (activeId !== null) at = rows.findIndex(({ id }) => id === activeId);
  if (at < 0) at = Math.max(0, Math.min(lastAt.current, rows.length - 1));
  lastAt.current = at;
  const hadFocus = list.current?.contains(document.activeElement);
  useLayoutEffect(() => {
    // The focused row can be deleted by another client.
    if (hadFocus && !list.current.contains(document.activeElement)) {
      list.current.children[at]?.focus();
    }
  });
  useLayoutEffect(() => {
    list.current.children[selectedAt]?.scrollIntoView({ block: "nearest" });
  }, [selected, selectedAt < 0]);

  function activate(row, isClick = false) {
    // The new rows appear where this one was, so the focus stays next to them.
    if (row.kind === "more") list.current.children[rows.indexOf(row) - 1]?.focus();
    onActivate(row, isClick);
  }
  function onKeyDown(event) {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    const from = [...list.current.children].indexOf(event.target);
    const row = rows[from];
    if (!row) return;
    const toggleKey = row.kind === "folder" && (row.child ? "ArrowLeft" : "ArrowRight");
    const to = destination(event.key, rows, from);
    if (event.key === "Enter" && event.shiftKey && row.openDetails) row.openDetails();
    else if (["Enter", " ", toggleKey].includes(event.key)) activate(row);
    else if (to >= 0) list.current.children[to].focus();
    else return;
    event.preventDefault();
  }
  return html`
    <ul class="keys-tree" role="tree" aria-label=${label} aria-busy=${String(isBusy)} ref=${list}
      onKeyDown=${onKeyDown}>
      ${rows.map((row, index) => html`
        <li key=${row.id} role="treeitem" class="keys-row is-${row.kind}"
          style=${{ "--level": Math.min(row.level, INDENTED_LEVELS_MAX) - 1 }}
          tabindex=${index === at ? 0 : -1} aria-level=${row.level}
          aria-posinset=${row.position} aria-setsize=${row.size}
          aria-expanded=${row.kind === "folder" ? String(Boolean(row.child)) : undefined}
          aria-selected=${row.kind === "key" ? String(index === selectedAt) : undefined}
          onFocus=${() => setActiveId(row.id)} onClick=${() => activate(row, true)}>
          ${row.entry ? entryContent(row) : actionContent(row)}
        </li>
      `)}
    </ul>
  `;
}
