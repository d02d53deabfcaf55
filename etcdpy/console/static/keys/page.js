// The key browser. Its parameters are `api`, `new`, and in base64 `prefix`, `contains` and `key`.

import { html, useEffect, useMemo, useReducer, useRef, useState } from "../lib/preact.js";
import { useReport } from "../lib/report.js";
import { href, navigate } from "../lib/router.js";
import { useSession } from "../lib/session.js";
import { Badge, Button, Empty, Name, Notice, PageHeader, Segmented } from "../ui/components.js";
import { BrowserPane } from "./browser-pane.js";
import { escapeBytes, folderOf, fromLink, nameOf } from "./bytes.js";
import { KeyDetail, NewKey } from "./detail.js";
import { isChanged, useDrafts } from "./drafts.js";
import { newDraft } from "./editor.js";
import { LiveUpdates } from "./live.js";
import { OpenKey } from "./open-key.js";
import { TreeModel } from "./tree-model.js";
import { v2Source } from "./v2-source.js";
import { v3Source } from "./v3-source.js";

// The masthead already says when all is well.
const MODES = {
  live: null,
  slow: { tone: "warn", icon: "clock", text: "Busy cluster: slower updates" },
  offline: { tone: "bad", icon: "bad", text: "Not updating" },
  leaderless: { tone: "bad", icon: "bad", text: "No leader: this may be out of date" },
};

/** Return the tree and the open key, and keep both up to date. `mode` is one of `MODES`. */
function useKeys(source, prefix, key) {
  const [, redraw] = useReducer((count) => count + 1, 0);
  const [mode, setMode] = useState("live");
  const model = useMemo(() => new TreeModel(source, prefix, redraw), [source, prefix]);
  const openKey = useMemo(() => key && new OpenKey(source, key, redraw), [source, key]);
  const latest = useRef();
  latest.current = { model, openKey };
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
        run: (signal) => latest.current.model.refresh(signal),
        needsRetry: () => latest.current.model.needsRetry,
      },
    ];
    const targets = () => ({
      key: latest.current.openKey?.error ? null : latest.current.openKey?.key,
      spans: latest.current.model.watchedSpans(),
    });
    return new LiveUpdates(source, refreshers, targets, (next) => {
      const { openKey: current } = latest.current;
      setMode(next);
      current?.refreshExpiry();
      if (current?.expiresMs) redraw();
    }).start();
  }, [source]);
  return { model, openKey, mode };
}

/** Reads come from one member's own copy, which stops changing if the member is cut off. */
function LiveStatus({ mode: polled }) {
  const { report } = useReport();
  const member = report?.members.find(({ id }) => id === report.member_id);
  const mode = polled !== "offline" && member && !member.leader ? "leaderless" : polled;
  const status = MODES[mode];
  return html`
    <span class="keys-live" data-mode=${mode} role="status">
      ${status && html`<${Badge} tone=${status.tone} icon=${status.icon}>${status.text}<//>`}
    </span>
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

function NothingOpen() {
  return html`
    <${Empty} icon="key" title="Select a key to see its value and history">
      <kbd>↑</kbd> <kbd>↓</kbd> move, <kbd>→</kbd> expands, <kbd>Enter</kbd> opens,${" "}
      <kbd>/</kbd> searches
    <//>
  `;
}

function searchOf(params) {
  const contains = fromLink(params.contains);
  if (contains) return { mode: "contains", bytes: contains };
  return { mode: "prefix", bytes: fromLink(params.prefix) ?? "" };
}

export default function KeysPage({ params }) {
  const session = useSession();
  const hasV2 = session.info.v2.is_served;
  const isV3Locked = session.info.v3.has_auth && !session.v3 && !session.info.certificate_name;
  const source = hasV2 && (params.api ? params.api === "v2" : isV3Locked) ? v2Source : v3Source;
  const { api } = source;
  const search = searchOf(params);
  const prefix = search.mode === "prefix" ? search.bytes : "";
  const key = fromLink(params.key);
  const { model, openKey, mode } = useKeys(source, prefix, key);
  const drafts = useDrafts(api);
  const isNew = Boolean(params.new && drafts.find(null));
  const place = { api, [search.mode]: btoa(search.bytes) };
  const paramsFor = (opened) =>
    opened === null ? { ...place, new: 1 } : { ...place, key: btoa(opened) };
  const open = (opened) => navigate("/keys", paramsFor(opened));
  const back = () => navigate("/keys", place);
  const refresh = () => model.refresh().catch(() => {}); // the tree shows the error
  function onSearch({ mode: name, bytes }) {
    const next = { api, [name]: btoa(bytes), key: params.key, new: params.new };
    navigate("/keys", next, { replace: true });
  }
  function create() {
    const name = escapeBytes(folderOf(key ?? prefix)) || (api === "v2" ? "/" : "");
    if (!drafts.find(null) || !isChanged(drafts.find(null))) {
      drafts.set(null, newDraft(null, null, name));
    }
    open(null);
  }
  function created(newKey) {
    // The user may have left the page while the request was under way.
    if (location.hash === href("/keys", paramsFor(null))) open(newKey);
    refresh().then(() => model.reveal(newKey));
  }
  let detail = html`<${NothingOpen} />`;
  if (isNew) {
    detail = html`<${NewKey} key=${api} source=${source} drafts=${drafts} onCreated=${created}
      onBack=${back} />`;
  } else if (openKey) {
    detail = html`
      <${KeyDetail} key=${api + key} openKey=${openKey} drafts=${drafts} onWritten=${refresh}
        onBack=${back} />
    `;
  }
  const shown = isNew ? null : (key ?? undefined);
  const unsaved = drafts.all.filter((draft) => draft.key !== shown && isChanged(draft));
  return html`
    <${PageHeader} title="Keys" subtitle="Browse, watch and edit the data in this cluster.">
      <${LiveStatus} mode=${mode} />
      ${hasV2 && html`
        <${Segmented} label="API" value=${api} options=${[["v3", "v3"], ["v2", "v2"]]}
          onChange=${(chosen) => navigate("/keys", { api: chosen })} />
      `}
      <${Button} kind="primary" icon="plus" onClick=${create}>New key<//>
    <//>
    <div class="keys-layout ${isNew || openKey ? "has-detail" : ""}">
      <${UnsavedNotice} drafts=${unsaved} linkTo=${(opened) => href("/keys", paramsFor(opened))} />
      <${BrowserPane} key=${api} model=${model} search=${search} selected=${key}
        onSearch=${onSearch} onSelect=${open} />
      <section class="card keys-detail" aria-label="Key">${detail}</section>
    </div>
  `;
}
