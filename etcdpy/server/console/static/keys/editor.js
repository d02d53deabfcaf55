// Edits a draft, and saves it only if the key has not changed since the edit began.

import { describeFailedWrite } from "../lib/api.js";
import { displayText } from "../lib/bytes.js";
import { formatId } from "../lib/format.js";
import { html, useLayoutEffect, useMemo, useRef, useState } from "../lib/preact.js";
import { Button, Dialog, Notice } from "../ui/components.js";
import { unescapeBytes } from "./bytes.js";
import { DiffView, renderLine } from "./diff-view.js";
import { isChanged } from "./drafts.js";
import { ENCODINGS, editable, findSyntaxProblem, formatJson } from "./formats.js";
import { decodeObject } from "./kubernetes.js";
import { TOLERATES, TtlField, parseTtl, remainingTtl, ttlText } from "./ttl.js";

const LEASE_NOT_FOUND = /requested lease not found/;
const LEASE_ENDED =
  "Not saved, because the key's former lease has ended. Overwrite now stores it without a lease.";

/** Return a draft of `key` that starts from its record. For a new key, `name` is the proposal. */
export function newDraft(key, base, name = "") {
  const { encoding, text } = editable(base?.value ?? "");
  const isMasked = Boolean(base && decodeObject(base.value)?.isSecret);
  return {
    key,
    name,
    base,
    encoding,
    text,
    original: text,
    isMasked,
    ttl: null,
    originalTtl: remainingTtl(base),
    lease: base?.lease ?? 0n,
    unconfirmed: null,
  };
}

function bytesOf(draft) {
  return ENCODINGS[draft.encoding].parse(draft.text);
}

function maybeBytesOf(draft) {
  try {
    return bytesOf(draft);
  } catch {
    return null;
  }
}

function keyOf(draft) {
  return draft.key ?? unescapeBytes(draft.name);
}

function isDirectory(source, draft) {
  return source.api === "v2" && draft.key === null && /.\/$/s.test(keyOf(draft));
}

/** Return whether saving over `record` continues the countdown that the edit began with. */
function keepsCountdown(source, draft, record) {
  const hasUntouchedTtl = draft.ttl === null && draft.originalTtl !== "";
  return hasUntouchedTtl && source.isUnchanged(draft.base, record, TOLERATES.extension);
}

/** Return the {ttl, lease} that the form shows. A `ttl` of null continues the countdown. */
function expiryOf(source, draft, record) {
  const isKept = keepsCountdown(source, draft, record);
  return {
    ttl: isKept ? null : parseTtl(draft.ttl ?? draft.originalTtl),
    lease: record ? draft.lease : 0n,
  };
}

/** Return whether `record` is exactly what a save would store, as after a lost response. */
function isAlreadyStored(record, value, { ttl, lease }) {
  return record?.value === value && record.lease === lease && !record.expiresMs && ttl === "";
}

function reencode(draft, encoding) {
  const { show, label } = ENCODINGS[encoding];
  const text = show(bytesOf(draft));
  if (text === null) {
    throw new Error(`This value cannot be edited as “${label}” without changing it.`);
  }
  return { ...draft, encoding, text, original: show(draft.base?.value ?? "") };
}

function indent(draft) {
  const text = formatJson(draft.text);
  if (text === null) throw new Error("This text is not valid JSON, or is nested too deeply.");
  return { ...draft, text: text + (draft.text.endsWith("\n") ? "\n" : "") };
}

function conflictText({ theirs }, draft, mine, { api, revisionName }) {
  const expiry = api === "v2" ? "the TTL above" : "no expiry";
  if (!theirs) {
    return `This key has been deleted or has expired. “Create again” stores your value with ${expiry}.`;
  }
  const where = `${revisionName} ${theirs.revision}`;
  if (theirs.value === draft.unconfirmed) {
    return `At ${where}, this key has the value of your earlier save, whose response was lost.`;
  }
  if (!draft.base) return `This key already exists at ${where}.`;
  if (theirs.value === mine && mine !== draft.base.value) {
    return `This key already has your value at ${where}, perhaps from a save that was sent twice.`;
  }
  if (api === "v2" && theirs.value === draft.base.value) {
    return `Another client changed or renewed this key's TTL at ${where}.`;
  }
  return `Another client changed this key at ${where}.`;
}

/** The second click of a double click must not confirm what the first one has just revealed. */
export function onFirstClick(action) {
  return (event) => event.detail <= 1 && action();
}

function leaseText(lease) {
  return lease ? `Lease ${formatId(lease)}` : "No lease";
}

/** How overwriting `theirs` changes its TTL or lease, if it does. */
function ExpiryChange({ source, draft, theirs }) {
  if (keepsCountdown(source, draft, theirs)) return null;
  const isV2 = source.api === "v2";
  const before = isV2 ? ttlText(remainingTtl(theirs)) : leaseText(theirs.lease);
  const after = isV2 ? ttlText(draft.ttl ?? draft.originalTtl) : leaseText(draft.lease);
  return before !== after && html`
    <div class="keys-diff mono" role="group" aria-label="Expiry">
      ${renderLine({ kind: "removed", text: before })}
      ${renderLine({ kind: "added", text: after })}
    </div>
  `;
}

function Conflict({ conflict, draft, source, onOverwrite }) {
  const { theirs } = conflict;
  const mine = useMemo(() => maybeBytesOf(draft), [draft]);
  return html`
    <${Notice} tone="bad">
      <strong>Not saved.</strong> ${conflictText(conflict, draft, mine, source)}
    <//>
    ${theirs && mine !== null && html`
      <div class="keys-conflict">
        <p class="muted">Overwriting changes the stored value (−) into yours (+):</p>
        <${DiffView} before=${theirs.value} after=${mine} />
        <${ExpiryChange} source=${source} draft=${draft} theirs=${theirs} />
      </div>
    `}
    ${theirs && html`
      <div class="row">
        <${Button} kind="danger" onClick=${onFirstClick(onOverwrite)}>Overwrite<//>
      </div>
    `}
  `;
}

function SyntaxWarning({ warning: { format, problem, base }, save }) {
  return html`
    <${Notice} tone="warn" actions=${html`
      <${Button} onClick=${onFirstClick(() => save(base, true))}>Save anyway<//>
    `}>
      <strong>Not saved: this is not valid ${format}.</strong> ${displayText(problem)}
    <//>
  `;
}

function ValueField({ draft, rows, isBusy, onInput, onReveal }) {
  if (draft.isMasked) {
    return html`
      <${Notice} actions=${html`<${Button} onClick=${onReveal}>Reveal Secret<//>`}>
        This is a Kubernetes Secret. Editing shows its data.
      <//>
    `;
  }
  return html`
    <label class="field">
      Value
      <textarea class="input mono" dir="ltr" rows=${rows} value=${draft.text} onInput=${onInput}
        readonly=${isBusy} spellcheck=${false} autocapitalize="none" />
    </label>
  `;
}

export function Confirm({ title, action, onConfirm, onClose, children }) {
  return html`
    <${Dialog} title=${title} onClose=${onClose}>
      <div class="stack">
        ${children}
        <div class="row keys-actions">
          <${Button} onClick=${onClose}>Cancel<//>
          <${Button} kind="danger" onClick=${onFirstClick(onConfirm)}>${action}<//>
        </div>
      </div>
    <//>
  `;
}

/** Return the status of saving `draft`, and functions that change it. */
function useSaving(source, draft, drafts, onSaved) {
  const [status, setStatus] = useState({});
  const accepted = useRef(null); // the invalid value that the user has chosen to save
  async function save(base, isAccepted = false) {
    if (status.isBusy) return;
    const sent = drafts.find(draft.key);
    try {
      const key = keyOf(sent);
      const value = bytesOf(sent);
      if (isDirectory(source, sent)) return await createDirectory(key, value, sent);
      const problem = source.checkKey(key);
      if (problem) throw new Error(problem);
      const expiry = expiryOf(source, sent, base);
      if (isAccepted) accepted.current = value;
      const warning =
        accepted.current !== value && findSyntaxProblem(key, sent.base?.value ?? "", value);
      if (warning) return setStatus({ conflict: status.conflict, warning: { ...warning, base } });
      setStatus({ ...status, isBusy: true });
      const isOverwrite = base !== sent.base;
      const { isDone: isWritten, record } = await source.save(key, value, base, expiry, isOverwrite);
      const isDone = isWritten || isAlreadyStored(record, value, expiry);
      setStatus(isDone ? {} : { conflict: { key, theirs: record } });
      if (isDone && drafts.find(sent.key) === sent) drafts.set(sent.key, null);
      onSaved(key, record, isDone);
    } catch (error) {
      fail(error, sent);
    }
  }
  function fail(error, sent) {
    const isCurrent = drafts.find(sent.key) === sent;
    if (isCurrent && LEASE_NOT_FOUND.test(error.message)) {
      drafts.set(sent.key, { ...sent, lease: 0n });
      return setStatus({ conflict: status.conflict, error: new Error(LEASE_ENDED) });
    }
    if (isCurrent && error.isResultUnknown) {
      drafts.set(sent.key, { ...sent, unconfirmed: bytesOf(sent) });
    }
    setStatus({ error });
  }
  async function createDirectory(path, value, sent) {
    const problem = value
      ? "A directory has no value. Add the key's name after the final slash, or clear the value."
      : source.checkKey(path.slice(0, -1));
    if (problem) throw new Error(problem);
    setStatus({ isBusy: true });
    await source.createDirectory(path, expiryOf(source, sent, null).ttl);
    setStatus({});
    if (drafts.find(null) === sent) drafts.set(null, null);
    onSaved(path, null, true);
  }
  function change(update) {
    try {
      const changed = update(drafts.find(draft.key));
      drafts.set(draft.key, changed);
      // A conflict must never be resolved by overwriting a key other than the one it showed.
      setStatus(status.conflict?.key === keyOf(changed) ? { conflict: status.conflict } : {});
    } catch (error) {
      setStatus({ ...status, error });
    }
  }
  return { ...status, save, change };
}

function EditorBar({ draft, isBusy, isGone, onEncoding, onIndent, onCancel }) {
  const isText = ["text", "crlf"].includes(draft.encoding) && !draft.isMasked;
  const action = isGone ? "Create again" : "Save";
  const hints = [
    draft.lease && !isGone && "The key keeps the lease that it had when you began editing.",
    draft.encoding === "escaped" && "Write a byte as \\xNN and a backslash as \\\\.",
  ];
  function choose(event) {
    const encoding = event.target.value;
    event.target.value = draft.encoding; // it stays if the value cannot be converted
    onEncoding(encoding);
  }
  return html`
    <div class="row">
      <select class="input keys-select" aria-label="Encoding" value=${draft.encoding}
        onChange=${choose}>
        ${Object.entries(ENCODINGS).map(([name, { label }]) => html`
          <option value=${name}>${label}</option>
        `)}
      </select>
      ${isText && /^\s*[{[]/.test(draft.text) && html`
        <${Button} disabled=${isBusy} onClick=${onIndent}>Indent JSON<//>
      `}
      <span class="muted">${hints.filter(Boolean).join(" ")}</span>
      <div class="row keys-actions">
        <${Button} onClick=${onCancel}>Cancel<//>
        <${Button} kind="primary" type="submit" title="Ctrl+Enter"
          onClick=${(event) => isGone && event.detail > 1 && event.preventDefault()}>
          ${isBusy ? "Saving…" : action}
        <//>
      </div>
    </div>
  `;
}

/** While the countdown continues, the field follows the renewals of `record`. */
function DraftTtl({ source, draft, record, ...rest }) {
  const isKept = keepsCountdown(source, draft, record);
  const remaining = useMemo(() => remainingTtl(record), [record?.revision]);
  const text = isKept ? remaining : (draft.ttl ?? draft.originalTtl);
  return html`<${TtlField} text=${text} isKept=${isKept} ...${rest} />`;
}

function staleText(draft, current) {
  if (!current) return "This key no longer exists. Save asks before it creates the key again.";
  if (current.value === draft.unconfirmed) return "This key now has the value of your last save.";
  return "This key has changed since you began editing. Save shows the difference first.";
}

/** `current` is the key's latest record. `onSaved(key, record, isDone)` follows each attempt. */
export function Editor({ source, draft, drafts, current, onSaved, onClose }) {
  const form = useRef();
  const [isDiscarding, setIsDiscarding] = useState(false);
  const { isBusy, conflict, warning, error, save, change } =
    useSaving(source, draft, drafts, onSaved);
  useLayoutEffect(() => form.current.elements[0].focus(), [draft.isMasked]);
  const tolerated = draft.ttl === null ? TOLERATES.extension : TOLERATES.nothing;
  const isStale = current !== undefined && !source.isUnchanged(draft.base, current, tolerated);
  const stored = current === undefined ? draft.base : current;
  const latest = conflict ? conflict.theirs : stored;
  const isGone = Boolean(conflict) && !conflict.theirs;
  const edit = (field) => (event) => change((old) => ({ ...old, [field]: event.target.value }));
  const cancel = () => (isChanged(draft) ? setIsDiscarding(true) : discard());
  function discard() {
    drafts.set(draft.key, null);
    onClose?.();
  }
  function submit(event) {
    event.preventDefault();
    if (!event.repeat) save(isGone ? null : draft.base);
  }
  function onKeyDown(event) {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) submit(event);
    if (event.key !== "Escape" || event.isComposing) return;
    event.preventDefault(); // otherwise the same key press closes the dialog that it opens
    cancel();
  }
  // The notice of a live change comes last, so that it never moves a button under the pointer.
  return html`
    <form class="stack keys-editor" ref=${form} onSubmit=${submit} onKeyDown=${onKeyDown}>
      ${draft.key === null && html`
        <label class="field">
          Key
          <input class="input mono" value=${draft.name} onInput=${edit("name")} readonly=${isBusy}
            spellcheck=${false} autocapitalize="none" autocomplete="off" />
        </label>
        ${source.api === "v2" && html`
          <p class="muted keys-hint">A name that ends in <code>/</code> creates a directory.</p>
        `}
      `}
      <${ValueField} draft=${draft} rows=${conflict || source.api === "v2" ? 8 : 14} isBusy=${isBusy}
        onInput=${edit("text")} onReveal=${() => change((old) => ({ ...old, isMasked: false }))} />
      ${source.api === "v2" && html`
        <${DraftTtl} source=${source} draft=${draft} record=${latest} readonly=${isBusy}
          onInput=${edit("ttl")} />
      `}
      ${warning && html`<${SyntaxWarning} warning=${warning} save=${save} />`}
      ${conflict && html`
        <${Conflict} conflict=${conflict} draft=${draft} source=${source}
          onOverwrite=${() => save(conflict.theirs)} />
      `}
      ${error && html`<${Notice} tone="bad">${displayText(describeFailedWrite(error))}<//>`}
      <${EditorBar} draft=${draft} isBusy=${isBusy} isGone=${isGone} onCancel=${cancel}
        onIndent=${() => change(indent)}
        onEncoding=${(encoding) => change((old) => reencode(old, encoding))} />
      ${isStale && !conflict && !isBusy && html`
        <${Notice} tone="warn">${staleText(draft, current)}<//>
      `}
    </form>
    ${isDiscarding && html`
      <${Confirm} title="Discard your changes?" action="Discard" onConfirm=${discard}
        onClose=${() => setIsDiscarding(false)} />
    `}
  `;
}
