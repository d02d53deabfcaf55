// The key browser. Its parameters are `api`, `new`, `all` (the folder of all keys), and as escaped
// text `k` (key), `f` (folder), `p` (prefix), `c` (contains) and `sep` (separator). `key`, `prefix`
// and `contains` are accepted in base64.

import { displayText } from "../lib/bytes.js";
import {
  html, useEffect, useLayoutEffect, useMemo, useReducer, useRef, useState,
} from "../lib/preact.js";
import { isLeaderless, useReport } from "../lib/report.js";
import { href, navigate } from "../lib/router.js";
import { apisWithoutLogin, useSession } from "../lib/session.js";
import { recall, remember } from "../lib/store.js";
import {
  Badge, Button, Empty, Name, Notice, PageHeader, Placeholder, Segmented,
} from "../ui/components.js";
import { useAccess } from "./access.js";
import { chooseApi, useApi } from "./api-choice.js";
import { BrowserPane } from "./browser-pane.js";
import { escapeBytes, folderOf, fromLink, nameOf, unescapeBytes } from "./bytes.js";
import { DeletedFolders } from "./deleted-folders.js";
import { KeyDetail, NewKey } from "./detail.js";
import { isChanged, useDrafts } from "./drafts.js";
import { newDraft } from "./editor.js";
import { FolderDetail } from "./folder-detail.js";
import { LiveUpdates } from "./live.js";
import { OpenDirectory } from "./open-directory.js";
import { OpenKey } from "./open-key.js";
import { Scan } from "./scan.js";
import { TreeModel } from "./tree-model.js";
import { v2Source } from "./v2-source.js";
import { v3Source } from "./v3-source.js";
import { PHONE } from "./value-view.js";

// The masthead already says when all is well.
const MODES = {
  live: null,
  slow: { tone: "warn", icon: "clock", text: "Busy cluster: slower updates" },
  offline: { tone: "bad", icon: "bad", text: "Not updating" },
  leaderless: { tone: "bad", icon: "bad", text: "No leader: this may be out of date" },
};

/**
 * Return the tree, scan, and open key or v2 directory, kept up to date. `mode` is in `MODES`, and
 * `failure` is the reason why updates have stopped, or "".
 */
function useKeys(source, { prefix, contains }, key, folder) {
  const [, redraw] = useReducer((count) => count + 1, 0);
  const [mode, setMode] = useState("live");
  const [failure, setFailure] = useState("");
  const model = useMemo(() => new TreeModel(source, prefix, redraw), [source, prefix]);
  const scan = useMemo(() => contains && new Scan(source, contains, redraw), [source, contains]);
  const openKey = useMemo(() => key && new OpenKey(source, key, redraw), [source, key]);
  const path = source.api === "v2" && !key ? folder : null;
  const directory = useMemo(() => path && new OpenDirectory(source, path, redraw), [source, path]);
  const latest = useRef();
  latest.current = { model, scan, openKey, directory };
  useEffect(() => void directory?.refresh(), [directory]);
  useEffect(() => void model.start(), [model]);
  useEffect(() => {
    if (!openKey) return;
    // The pane shows the error, and the next round of updates tries again.
    openKey.refresh().then(() => openKey.refreshExpiry(), () => {});
    model.reveal(key);
  }, [openKey]);
  useEffect(() => {
    const refreshers = [
      {
        run: () => latest.current.openKey?.refresh(),
        needsRetry: () => latest.current.openKey?.needsRetry,
      },
      {
        run: () => latest.current.directory?.refresh(),
        needsRetry: () => latest.current.directory?.error?.isTransient,
      },
      {
        run: (signal) => latest.current.model.refresh(signal),
        needsRetry: () => latest.current.model.needsRetry,
      },
      {
        run: (signal, revision) => latest.current.scan?.refresh(signal, revision),
        needsRetry: () => latest.current.scan?.needsRetry,
      },
    ];
    const targets = () => ({
      key: latest.current.openKey?.error ? null : latest.current.openKey?.key,
      spans: latest.current.model.watchedSpans(),
    });
    return new LiveUpdates(source, refreshers, targets, (next, error) => {
      const { openKey: current } = latest.current;
      setMode(next);
      // The panes say what is denied.
      setFailure(error && !error.isDenied ? error.message : "");
      current?.refreshExpiry();
      if (current?.expiresMs) redraw();
    }).start();
  }, [source]);
  return { model, scan, openKey, directory, mode, failure };
}

/** The polled revision is one member's own, which stops changing if the member is cut off. */
function LiveStatus({ mode: polled }) {
  const { report, error } = useReport();
  const mode = !error && isLeaderless(report) ? "leaderless" : polled;
  const status = MODES[mode];
  return html`
    <span class="keys-live" data-mode=${mode} role="status">
      ${status && html`<${Badge} tone=${status.tone} icon=${status.icon}>${status.text}<//>`}
    </span>
  `;
}

/** If the report fails too, the masthead already gives the reason. */
function FailureNotice({ failure }) {
  const { error } = useReport();
  return failure && (!error || error.isDenied) && html`
    <${Notice} tone="bad"><strong>These keys are not being updated.</strong> ${displayText(failure)}.<//>
  `;
}

function UnsavedNotice({ drafts, linkTo }) {
  return drafts.length > 0 && html`
    <${Notice} tone="warn">
      <span class="row keys-unsaved">
        Unsaved changes:
        ${drafts.map(({ key }) => html`
          <a href=${linkTo(key)}><${Name} text=${key === null ? "new key" : nameOf(key)} mono /></a>
        `)}
      </span>
    <//>
  `;
}

/** One login can open one API and not the other, while the header names its user. */
function LoginNotice({ api }) {
  const state = useSession();
  const hasOtherLogin = Boolean(state.v2 || state.v3);
  return hasOtherLogin && apisWithoutLogin(state).includes(api) && html`
    <${Notice} tone="warn">
      You are not logged in to ${api}, which has its own users. Select “Log in” in the header.
    <//>
  `;
}

function NothingOpen() {
  return html`
    <${Empty} icon="key" title="Select a key to see its value and history">
      <kbd>↑</kbd> <kbd>↓</kbd> move, <kbd>→</kbd> expands, <kbd>Enter</kbd> opens,${" "}
      <kbd>/</kbd> searches
    <//>
  `;
}

/** Return the bytes of a parameter that is given as escaped text or in base64, or null. */
function bytesOf(text, base64) {
  return text ? unescapeBytes(text) : fromLink(base64);
}

function searchOf(params) {
  const contains = bytesOf(params.c, params.contains);
  if (contains) return { mode: "contains", bytes: contains };
  return { mode: "prefix", bytes: bytesOf(params.p, params.prefix) ?? "" };
}

function searchParams({ mode, bytes }) {
  return { [mode === "prefix" ? "p" : "c"]: escapeBytes(bytes) };
}

/**
 * Return the API's source. The separator of v3 is the link's, or else the last one chosen.
 * A change of permissions gives a new source, so that all that was read or denied is read again.
 */
function useSource(api, params, { changeCount }) {
  const isV2 = api === "v2";
  const separator = bytesOf(params.sep || recall("localStorage", "separator")) ?? "/";
  const create = () => (isV2 ? { ...v2Source } : { ...v3Source, separator });
  return useMemo(create, [isV2, separator, changeCount]);
}

function SeparatorField({ separator, onChange }) {
  // While the field has the focus it shows what was typed, which can be empty or half an escape.
  const [typed, setTyped] = useState(null);
  function onInput({ target: { value } }) {
    setTyped(value);
    remember("localStorage", "separator", value || null);
    onChange(value);
  }
  return html`
    <label class="keys-separator muted">
      Separator
      <input class="input mono" value=${typed ?? escapeBytes(separator)} placeholder="/"
        spellcheck=${false} autocapitalize="none" onInput=${onInput} onBlur=${() => setTyped(null)} />
    </label>
  `;
}

/**
 * When the detail pane closes with the focus in it, return the focus to what has opened the pane.
 * `content` is "new" for a new key, "stored" for a key or folder, and null for nothing.
 */
function useReturningFocus(content) {
  const last = useRef(content);
  useLayoutEffect(() => {
    const closed = content === null ? last.current : null;
    last.current = content;
    if (!closed || document.activeElement !== document.body) return;
    const opener = closed === "new" ? ".keys-new" : '.keys-tree [tabindex="0"]';
    document.querySelector(opener)?.focus();
  }, [content]);
}

export default function KeysPage({ params }) {
  const api = useApi(params.api);
  // `useApi` follows the report, which must not render the whole tree again each second.
  return useMemo(
    () => (api ? html`<${KeyBrowser} api=${api} params=${params} />` : html`<${Placeholder} />`),
    [api, params],
  );
}

function KeyBrowser({ api, params }) {
  const { info } = useSession();
  const access = useAccess({ api });
  const source = useSource(api, params, access);
  const { separator } = source;
  const search = searchOf(params);
  const prefix = search.mode === "prefix" ? search.bytes : "";
  const key = bytesOf(params.k, params.key);
  const folder = params.f || params.all ? source.folderAt(bytesOf(params.f) ?? "") : null;
  const contains = search.mode === "contains" ? search.bytes : null;
  const { model, scan, openKey, directory, mode, failure } =
    useKeys(source, { prefix, contains }, key, folder);
  const drafts = useDrafts(api);
  const isNew = Boolean(params.new && drafts.find(null));
  const storedContent = openKey || folder !== null ? "stored" : null;
  const content = isNew ? "new" : storedContent;
  useReturningFocus(content);
  const sep = separator === "/" && !params.sep ? null : escapeBytes(separator);
  const place = { api, sep, ...searchParams(search) };
  const paramsFor = (opened) =>
    opened === null ? { ...place, new: 1 } : { ...place, k: escapeBytes(opened) };
  const folderParams = (path) => (path ? { ...place, f: escapeBytes(path) } : { ...place, all: 1 });
  const linkToFolder = (path) => href("/keys", folderParams(path));
  const open = (opened) => navigate("/keys", paramsFor(opened));
  const openFolder = (path) => navigate("/keys", folderParams(path));
  const back = () => navigate("/keys", place);
  const refresh = () => model.refresh().catch(() => {}); // the tree shows the error
  function onFolderClick(path) {
    // The pane would replace an editor, or on a phone the tree.
    const isEditing = isNew || (key && drafts.find(key));
    if (api === "v2" && !isEditing && !matchMedia(PHONE).matches) openFolder(path);
  }
  function changeView(changes) {
    const selection = { k: key && escapeBytes(key), f: params.f, all: params.all, new: params.new };
    navigate("/keys", { ...place, ...changes, ...selection }, { replace: true });
  }
  const onSearch = (next) => changeView({ p: null, c: null, ...searchParams(next) });
  function create() {
    const parent = folder ?? folderOf(key ?? prefix, separator);
    const name = escapeBytes(parent) || (api === "v2" ? "/" : "");
    if (!drafts.find(null) || !isChanged(drafts.find(null))) {
      drafts.set(null, newDraft(null, null, name));
    }
    open(null);
  }
  function created(newKey) {
    // The user may have left the page while the request was under way.
    if (location.hash === href("/keys", paramsFor(null))) {
      (api === "v2" && newKey.endsWith("/") ? openFolder : open)(newKey);
    }
    refresh().then(() => model.reveal(newKey));
  }
  let detail = html`<${NothingOpen} />`;
  if (isNew) {
    detail = html`<${NewKey} key=${api} source=${source} access=${access} drafts=${drafts}
      onCreated=${created} onBack=${back} />`;
  } else if (openKey) {
    detail = html`
      <${KeyDetail} key=${api + key} openKey=${openKey} access=${access} drafts=${drafts}
        linkToFolder=${linkToFolder} onWritten=${refresh} onBack=${back} />
    `;
  } else if (folder !== null) {
    detail = html`
      <${FolderDetail} key=${JSON.stringify([api, separator, folder])} source=${source}
        access=${access} path=${folder} linkTo=${linkToFolder}
        directory=${directory} linkToKey=${(opened) => href("/keys", paramsFor(opened))}
        onWritten=${refresh} onBack=${back} />
    `;
  }
  const top = source.folderAt(prefix);
  const shown = isNew ? null : (key ?? undefined);
  const unsaved = drafts.all.filter((draft) => draft.key !== shown && isChanged(draft));
  return html`
    <${PageHeader} title="Keys" subtitle="Browse, watch and edit the data in this cluster.">
      <${LiveStatus} mode=${mode} />
      ${access.isReadOnly && html`<${Badge} icon="lock">Read-only<//>`}
      ${access.isLimitedByRoles && !access.canCreate && html`
        <${Badge} icon="lock">Your roles allow no changes<//>
      `}
      ${api === "v3" && html`
        <${SeparatorField} separator=${separator} onChange=${(text) => changeView({ sep: text })} />
      `}
      ${info.v2.is_served && html`
        <${Segmented} label="API" value=${api} options=${[["v3", "v3"], ["v2", "v2"]]}
          onChange=${chooseApi} />
      `}
      ${access.canReadFolder({ path: top }) && html`
        <${Button} icon="folder" onClick=${() => openFolder(top)}>Sizes<//>
      `}
      ${access.canCreate && html`
        <${Button} kind="primary" class="keys-new" icon="plus" onClick=${create}>New key<//>
      `}
    <//>
    <${LoginNotice} api=${api} />
    <${FailureNotice} failure=${failure} />
    ${api === "v2" && html`<${DeletedFolders} open=${folder} linkTo=${linkToFolder} />`}
    <div class="keys-layout ${content ? "has-detail" : ""}">
      <${UnsavedNotice} drafts=${unsaved} linkTo=${(opened) => href("/keys", paramsFor(opened))} />
      <${BrowserPane} key=${api} model=${model} scan=${scan} access=${access} search=${search}
        selected=${key} onSearch=${onSearch} onSelect=${open} onFolder=${openFolder}
        onFolderClick=${onFolderClick} />
      <section class="card keys-detail" aria-label="Key">${detail}</section>
    </div>
  `;
}
