// The left pane: the search field above the tree, or above the results of a scan.

import { plural } from "../lib/format.js";
import { html, useEffect, useRef, useState } from "../lib/preact.js";
import { Button, Empty, ErrorState, Loading, Search, Segmented } from "../ui/components.js";
import { OtherApiHint } from "./api-choice.js";
import { escapeBytes, unescapeBytes } from "./bytes.js";
import { RestoreLink } from "./folder-detail.js";
import { ScanResults } from "./scan.js";
import { Tree } from "./tree-view.js";

/** How long typing must pause before a search starts. A scan is the more expensive one. */
const TYPING_MS = { prefix: 120, contains: 450 };

function emptyState({ source, prefix, top, deniedMs }, access, onSelect, onContains) {
  if (deniedMs !== null) {
    return html`
      <${Empty} icon="lock" title="No keys that you may read">
        Log in as a user with more permissions, or search for another prefix.
      <//>
    `;
  }
  if (source.api === "v2" && top.entry.start.startsWith("_")) {
    return html`
      <${Empty} icon="search" title="v2 does not list hidden keys">
        <p>A name that begins with an underscore can only be opened by its whole path.</p>
        <${Button} onClick=${() => onSelect(top.entry.path)}>Open this path<//>
      <//>
    `;
  }
  if (prefix) {
    return html`
      <${Empty} icon="search" title="No key starts with this prefix">
        <${Button} onClick=${onContains}>Find keys that contain it<//>
        ${" "}<${RestoreLink} source=${source} access=${access} path=${prefix} />
      <//>
    `;
  }
  return html`
    <${Empty} icon="key" title="No ${source.api} keys yet"><${OtherApiHint} api=${source.api} /><//>
  `;
}

function summaryOf({ top, deniedMs, source }) {
  const total = top.firstShown ? null : top.pages[0]?.total;
  if (total != null) return plural(total, "key") + (deniedMs === null ? "" : " that you may read");
  if (deniedMs !== null) return "The keys that you may read";
  return source.api === "v2" ? "Counts are the entries in each directory" : "";
}

function KeyTree({ model, access, selected, onSelect, onFolder, onFolderClick, onContains }) {
  const { top } = model;
  const rows = top.pages.length ? model.rows() : [];
  for (const row of rows) {
    const path = row.kind === "folder" && !row.entry.isRange && row.entry.path;
    if (path && access.canReadFolder({ path })) row.openDetails = () => onFolder(path);
  }
  const actions = {
    key: ({ entry }) => onSelect(entry.path),
    folder({ folder, entry, child, openDetails }, isClick) {
      model[child ? "close" : "open"](folder, entry);
      if (isClick && openDetails) onFolderClick(entry.path);
    },
    more: ({ folder }) => folder.isLoading || model.showMore(folder),
    earlier: ({ folder }) => folder.isLoading || model.showEarlier(folder),
    error: ({ folder }) => model.load(folder),
  };
  const retry = () => model.start();
  let placeholder = html`<${Loading} rows=${8} />`;
  if (top.pages.length) placeholder = !rows.length && emptyState(model, access, onSelect, onContains);
  else if (top.error) placeholder = html`<${ErrorState} error=${top.error} onRetry=${retry} />`;
  return html`
    <div class="keys-scroll">
      <${Tree} label="Keys" rows=${rows} selected=${selected} isBusy=${model.isStarting}
        onActivate=${(row, isClick) => actions[row.kind](row, isClick)} />
      ${placeholder}
    </div>
    <footer class="keys-footer"><span>${summaryOf(model)}</span></footer>
  `;
}

/** `search` is {mode, bytes}, and `onSearch` receives the next one. A `scan` replaces the tree. */
export function BrowserPane({
  model, scan, access, search, selected, onSearch, onSelect, ...folderActions
}) {
  const [typed, setTyped] = useState({ mode: search.mode, text: escapeBytes(search.bytes) });
  const pane = useRef();
  const timer = useRef();
  const latestOnSearch = useRef();
  latestOnSearch.current = onSearch;
  useEffect(() => () => clearTimeout(timer.current), []);
  useEffect(() => {
    // A link or the browser's history can change the search too.
    if (timer.current || unescapeBytes(typed.text) === search.bytes) return;
    setTyped({ mode: search.mode, text: escapeBytes(search.bytes) });
  }, [search.mode, search.bytes]);
  function type(mode, text) {
    setTyped({ mode, text });
    clearTimeout(timer.current);
    timer.current = setTimeout(() => {
      timer.current = null;
      latestOnSearch.current({ mode, bytes: unescapeBytes(text) });
    }, TYPING_MS[mode]);
  }
  function onKeyDown(event) {
    if (event.key !== "ArrowDown" && event.key !== "Enter") return;
    event.preventDefault();
    pane.current.querySelector("[role=treeitem]")?.focus();
  }
  return html`
    <section class="card keys-browser" aria-label="Browse" ref=${pane}>
      <div class="keys-search">
        <${Search} label="Search keys" value=${typed.text} onKeyDown=${onKeyDown}
          autocapitalize="none"
          onInput=${(text) => type(typed.mode, text)} />
        <${Segmented} label="Match" value=${typed.mode} onChange=${(mode) => type(mode, typed.text)}
          options=${[["prefix", "Prefix"], ["contains", "Contains"]]} />
      </div>
      ${scan
        ? html`<${ScanResults} scan=${scan} access=${access} selected=${selected} onSelect=${onSelect} />`
        : html`<${KeyTree} model=${model} access=${access} selected=${selected}
            onSelect=${onSelect} onContains=${() => type("contains", typed.text)}
            ...${folderActions} />`}
    </section>
  `;
}
