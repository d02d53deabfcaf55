// The detail pane: the open key's metadata, value and history, and the actions on it.

import { describeFailedWrite } from "../lib/api.js";
import { displayText } from "../lib/bytes.js";
import { formatDuration, formatId } from "../lib/format.js";
import { html, useLayoutEffect, useRef, useState } from "../lib/preact.js";
import { href } from "../lib/router.js";
import { Button, Empty, ErrorState, Loading, Notice, Segmented } from "../ui/components.js";
import { nameOf } from "./bytes.js";
import { CurlDialog } from "./curl.js";
import { Confirm, Editor, newDraft } from "./editor.js";
import { HistoryView } from "./history-view.js";
import { highlight } from "./tree-view.js";
import { TimeLeft, expiresWithParent } from "./ttl.js";
import { ValueView } from "./value-view.js";

function Facts({ openKey }) {
  const { source, record, expiresMs, parentExpiresMs, changedMs } = openKey;
  const endsWithParent = expiresWithParent(openKey);
  const lease = record.lease ? formatId(record.lease) : null;
  const left = expiresMs && formatDuration((expiresMs - Date.now()) / 1000);
  const facts = [
    [`Modified at ${source.revisionName}`, String(record.revision)],
    [`Created at ${source.revisionName}`, String(record.created)],
    record.version !== null && ["Version", String(record.version)],
    lease && ["Lease", html`<a class="mono" href=${href("/leases", { id: lease })}>${lease}</a>`],
    left && [endsWithParent ? "Own TTL" : "Expires in", left],
    endsWithParent &&
      ["Expires with its directory in", html`<${TimeLeft} expiresMs=${parentExpiresMs} />`],
    !left && !lease && !endsWithParent && ["TTL", "None"],
  ].filter(Boolean);
  return html`
    <div class="keys-facts">
      <dl>
        ${facts.map(([name, fact]) => html`<div><dt>${name}</dt><dd class="num">${fact}</dd></div>`)}
      </dl>
      ${highlight(changedMs)}
    </div>
  `;
}

function DeleteDialog({ openKey, onDeleted, onClose }) {
  // The condition is the version that was in view when the user asked, not a later one.
  const [{ base, problem }, setState] = useState({ base: openKey.record, problem: "" });
  async function remove() {
    try {
      const { isDone, record } = await openKey.source.remove(openKey.key, base);
      openKey.updateAfterWrite(record);
      if (isDone || !record) return onDeleted();
      const changed = "Not deleted, because another client has changed this key. Delete it anyway?";
      setState({ base: record, problem: changed });
    } catch (error) {
      setState({ base, problem: displayText(describeFailedWrite(error)) });
    }
  }
  return html`
    <${Confirm} title="Delete this key?" action="Delete" onConfirm=${remove} onClose=${onClose}>
      <p class="keys-path mono" dir="ltr">${nameOf(openKey.key)}</p>
      ${problem && html`<${Notice} tone="bad">${problem}<//>`}
    <//>
  `;
}

export function Heading({ title, isKey, onBack, children }) {
  return html`
    <header class="keys-heading">
      <${Button} kind="quiet" class="keys-back" icon="left" label="Back to the keys"
        onClick=${onBack} />
      <h2 class=${isKey ? "keys-path mono" : "keys-path"} dir="ltr" tabindex="-1">${title}</h2>
      <div class="row keys-actions">${children}</div>
    </header>
  `;
}

function Missing({ openKey, linkToFolder, onCreate }) {
  if (openKey.isDirectory) {
    const path = openKey.key.replace(/\/?$/, "/");
    return html`
      <${Empty} icon="folder" title="This is a directory">
        <a class="button" href=${linkToFolder(path)}>Open the directory</a>
      <//>
    `;
  }
  let title = openKey.seen.length ? "This key has been deleted" : "This key does not exist";
  if (openKey.isExpired) {
    const isLeased = openKey.source.api === "v3";
    title = isLeased ? "This key's lease has expired or was revoked" : "This key has expired";
  }
  return html`
    <${Empty} icon="key" title=${title}>
      <p>Its history may have earlier values.</p>
      ${onCreate && html`<${Button} icon="plus" onClick=${onCreate}>Create it<//>`}
    <//>
  `;
}

/** A new key's name is typed, and a draft can outlive a permission, so saving checks as well. */
function checkingAccess(source, access) {
  const denial = access.isReadOnly ? "This console is read-only." : "You may not write this key.";
  const checkKey = (key) => source.checkKey(key) || (access.canWrite(key) ? "" : denial);
  return { ...source, checkKey };
}

/** `onWritten` is called after this pane has changed the key. */
export function KeyDetail({ openKey, access, drafts, linkToFolder, onWritten, onBack }) {
  const { source, key, record, error } = openKey;
  const [tab, setTab] = useState("value");
  const [isDeleting, setIsDeleting] = useState(false);
  const [isCopying, setIsCopying] = useState(false);
  const pane = useRef();
  const draft = drafts.find(key);
  const mode = `${Boolean(draft)} ${isDeleting}`;
  useLayoutEffect(() => {
    // The focused control disappears with an editor, with the key, or on a phone with the tree.
    const isLost = document.activeElement === document.body;
    if (isLost || !document.activeElement.checkVisibility()) {
      pane.current.querySelector("h2").focus();
    }
  }, [mode]);
  const edit = access.canWrite(key) && (() => drafts.set(key, newDraft(key, record)));
  function written() {
    setIsDeleting(false);
    onWritten();
  }
  function saved(_, stored) {
    openKey.updateAfterWrite(stored);
    onWritten();
  }
  function body() {
    if (draft) {
      return html`<${Editor} source=${checkingAccess(source, access)} draft=${draft}
        drafts=${drafts} current=${record} onSaved=${saved} />`;
    }
    if (error && (error.isDenied || record === undefined)) {
      return html`<${ErrorState} error=${error} />`;
    }
    if (record === undefined) return html`<${Loading} />`;
    if (tab === "history") return html`<${HistoryView} openKey=${openKey} />`;
    if (record === null) {
      return html`<${Missing} openKey=${openKey} linkToFolder=${linkToFolder} onCreate=${edit} />`;
    }
    return html`
      <${ValueView} value=${record.value}>
        <${Button} onClick=${() => setIsCopying(true)}>Copy as curl<//>
      <//>
    `;
  }
  return html`
    <div class="stack" ref=${pane}>
      <${Heading} title=${nameOf(key)} isKey onBack=${onBack}>
        ${!draft && record !== undefined && html`
          <${Segmented} label="View" value=${tab} onChange=${setTab}
            options=${[["value", "Value"], ["history", "History"]]} />
        `}
        ${!draft && record && edit && html`
          <${Button} onClick=${edit}>Edit<//>
          <${Button} kind="danger" onClick=${() => setIsDeleting(true)}>Delete<//>
        `}
      <//>
      ${record && html`<${Facts} openKey=${openKey} />`}
      ${body()}
      ${record && !edit && access.isLimitedByRoles && html`
        <p class="muted">Your roles do not allow you to change this key.</p>
      `}
    </div>
    ${isCopying && html`<${CurlDialog} openKey=${openKey} onClose=${() => setIsCopying(false)} />`}
    ${isDeleting && html`
      <${DeleteDialog} openKey=${openKey} onDeleted=${written}
        onClose=${() => setIsDeleting(false)} />
    `}
  `;
}

export function NewKey({ source, access, drafts, onCreated, onBack }) {
  const saved = (key, _, isDone) => isDone && onCreated(key);
  return html`
    <div class="stack">
      <${Heading} title="New ${source.api} key" onBack=${onBack} />
      <${Editor} source=${checkingAccess(source, access)} draft=${drafts.find(null)}
        drafts=${drafts} onSaved=${saved} onClose=${onBack} />
    </div>
  `;
}
