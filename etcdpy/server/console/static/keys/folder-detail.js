// The detail pane of a folder: what it holds, its changes, and the actions on all of its keys.

import { displayText } from "../lib/bytes.js";
import { formatBytes, formatCount, plural } from "../lib/format.js";
import { useLoad } from "../lib/polling.js";
import { html, useEffect, useRef, useState } from "../lib/preact.js";
import { href } from "../lib/router.js";
import { Button, Dialog, Empty, ErrorState, Loading, Name, Notice } from "../ui/components.js";
import { Bar } from "../ui/usage.js";
import { nameOf } from "./bytes.js";
import { findDeletion, rememberDeletion } from "./deleted-folders.js";
import { Heading } from "./detail.js";
import { DirectoryView, TtlDialog, WatchedChanges } from "./directory-view.js";
import { Confirm } from "./editor.js";
import { V2RestoreHelp } from "./restore-command.js";

/** Measuring pauses after downloading this much, and the user can continue it. */
const RUN_BYTES_MAX = 16 << 20;

/** The link to the page that restores the keys with a prefix from the history, if it is allowed. */
export function RestoreLink({ source, access, path }) {
  return source.api === "v3" && path !== "" && access.canWriteFolder({ path }) && html`
    <a class="button" href=${href("/restore", { prefix: btoa(path) })}>Restore…</a>
  `;
}

/** Return {usage, error, isRunning, run, stop}. Nothing is read before `run` is called. */
function useMeasuring(source, path) {
  const [state, setState] = useState({ usage: null, error: null, isRunning: false });
  const control = useRef({ step: null, isStopping: false }).current;
  const stop = () => void (control.isStopping = true);
  useEffect(() => stop, []);
  async function run() {
    let usage = state.usage?.isDone ? null : state.usage;
    if (!usage) control.step = source.startMeasuring(path);
    control.isStopping = false;
    const bytesMax = (usage?.receivedBytes ?? 0) + RUN_BYTES_MAX;
    let error = null;
    try {
      do {
        setState({ usage, error, isRunning: true });
        usage = await control.step();
      } while (!usage.isDone && usage.receivedBytes < bytesMax && !control.isStopping);
    } catch (thrown) {
      error = thrown;
    }
    setState({ usage, error, isRunning: false });
  }
  return { ...state, run, stop };
}

function SizeTable({ path, usage, linkTo }) {
  const rest = (name) => usage.folders.reduce((left, folder) => left - folder[name], usage[name]);
  const row = (name, { keys, bytes }) => html`
    <tr>
      <th scope="row">${name}</th>
      <td class="wide-only"><${Bar} share=${bytes / usage.bytes} /></td>
      <td class="num">${formatCount(keys)}</td>
      <td class="num">${formatBytes(bytes)}</td>
    </tr>
  `;
  const link = ({ path: below }) => html`
    <a href=${linkTo(below)}><${Name} text=${nameOf(below.slice(path.length))} mono /></a>
  `;
  const others = { keys: rest("keys"), bytes: rest("bytes") };
  return html`
    <table class="table keys-sizes" aria-label="Sizes">
      <thead>
        <tr>
          <th scope="col">Folder</th><th scope="col" class="wide-only">Share</th>
          <th scope="col" class="num">Keys</th><th scope="col" class="num">Size</th>
        </tr>
      </thead>
      <tbody>
        ${usage.folders.map((folder) => row(link(folder), folder))}
        ${others.keys > 0 && row(html`<span class="muted">Other keys</span>`, others)}
      </tbody>
    </table>
  `;
}

function summaryOf({ keys, bytes, total, isDone }) {
  if (isDone) return `${formatBytes(bytes)} in ${plural(keys, "key")}`;
  const all = total === null ? "keys" : `of ${plural(total, "key")}`;
  return `${formatBytes(bytes)} in the first ${formatCount(keys)} ${all}`;
}

function Sizes({ source, path, count, linkTo }) {
  const { usage, error, isRunning, run, stop } = useMeasuring(source, path);
  let action = "Measure size";
  const counted = count === undefined ? "Size" : plural(count, "key");
  if (usage) action = usage.isDone ? "Measure again" : "Continue";
  return html`
    <div class="keys-facts keys-measure">
      <div>
        <strong class="num" role="status">${usage ? summaryOf(usage) : counted}</strong>
        <p class="muted">
          Sizes count names and current values.
          ${source.api === "v3" &&
            ` Measuring downloads them, and pauses after every ${formatBytes(RUN_BYTES_MAX)}.`}
        </p>
      </div>
      <${Button} onClick=${isRunning ? stop : run}>${isRunning ? "Stop" : action}<//>
    </div>
    ${error && html`<${Notice} tone="bad">${displayText(error.message)}<//>`}
    ${usage?.folders.length > 0 && html`
      <${SizeTable} path=${path} usage=${usage} linkTo=${linkTo} />
    `}
  `;
}

function DeleteDialog({ source, path, onDeleted, onClose }) {
  const { data: counted, error, isLoading, reload } = useLoad(() => source.countFolder(path), []);
  const [{ isBusy, hasGrown, problem }, setState] = useState({});
  async function remove() {
    if (isBusy || isLoading) return;
    setState({ isBusy: true, hasGrown });
    try {
      // Without the second, unconditional attempt, a busy folder could never be deleted.
      const deletion = await source.removeFolder(path, counted, hasGrown);
      if (deletion) return onDeleted(deletion);
      reload();
      setState({ hasGrown: true });
    } catch (thrown) {
      setState({ hasGrown, problem: `Not deleted: ${displayText(thrown.message)}` });
    }
  }
  const title = "Delete this folder?";
  if (error || !counted) {
    return html`
      <${Dialog} title=${title} onClose=${onClose}>
        ${error ? html`<${ErrorState} error=${error} onRetry=${reload} />` : html`<${Loading} />`}
      <//>
    `;
  }
  const keys = plural(counted.count, "key");
  const action = hasGrown ? "Delete anyway" : `Delete ${keys}`;
  return html`
    <${Confirm} title=${title} action=${isBusy ? "Deleting…" : action} onConfirm=${remove}
      onClose=${onClose}>
      <p>
        This deletes <strong>${keys}</strong>${source.api === "v2"
          ? ", including hidden ones, and all directories in"
          : ": every key that starts with"}
      </p>
      <p class="keys-path mono" dir="ltr">${nameOf(path)}</p>
      ${hasGrown && html`
        <${Notice} tone="bad">
          Not deleted, because another client has added or replaced keys. Deleting anyway includes
          those, and any that are added from now on.
        <//>
      `}
      ${problem && html`<${Notice} tone="bad">${problem}<//>`}
    <//>
  `;
}

/** The result of `removeFolder`, and the way back. */
function Deletion({ source, path, deletion: { count, deleted, error, before } }) {
  if (!error) {
    return html`
      <${Notice} tone="ok">Deleted ${plural(count, "key")}.<//>
      ${deleted && html`<${V2RestoreHelp} path=${path} moment=${`--deleted ${deleted}`} />`}
    `;
  }
  const link = source.api === "v3" && html`
    <a class="button" href=${href("/restore", { prefix: btoa(path), rev: before })}>Undo…</a>
  `;
  return html`
    <${Notice} tone="bad" actions=${link}>
      <strong>This folder may have been deleted.</strong> The deletion was sent, but not
      confirmed: ${displayText(error.message)}.
    <//>
    ${!link && html`<${V2RestoreHelp} path=${path} moment=${`--log-index ${before}`} />`}
  `;
}

/**
 * `directory` is an `OpenDirectory` in v2, and null in v3. `linkTo(path)` returns the link to a
 * subfolder, and `onWritten` follows a change.
 */
export function FolderDetail({ source, access, path, directory, onWritten, onBack, ...links }) {
  const { linkTo } = links;
  const [isSettingTtl, setIsSettingTtl] = useState(false);
  const [isDeleting, setIsDeleting] = useState(false);
  const [deletion, setDeletion] = useState(directory ? findDeletion(path) : null);
  // Counting a v2 directory walks all that is below it, which is too much for each click on one.
  const count = async () => (directory ? null : source.countFolder(path));
  const counting = useLoad(count, [source, deletion]);
  const { data, error } = directory ?? counting;
  const reload = directory ? () => directory.refresh() : counting.reload;
  const pane = useRef();
  useEffect(() => {
    // Typing a separator or clicking in the tree renders this pane afresh, and must keep the focus.
    const kept = directory ? "input, [role=treeitem]:hover" : "input";
    if (!document.activeElement.matches(kept)) pane.current.querySelector("h2").focus();
  }, [deletion]);
  function onDeleted(result) {
    setIsDeleting(false);
    setDeletion(result);
    if (directory) rememberDeletion(path, result);
    written();
  }
  function written() {
    directory?.refresh();
    onWritten();
  }
  const isTop = path === source.folderAt("");
  const isDeletable = !isTop && !error && data?.exists;
  const canDelete = isDeletable && access.canWriteFolder({ path });
  let body = html`<${Loading} />`;
  if (error) body = html`<${ErrorState} error=${error} onRetry=${reload} />`;
  else if (data) {
    const isEmpty = directory ? !data.exists : data.count === 0;
    const sizes = isEmpty
      ? html`<${Empty} icon="folder" title="This folder has no keys" />`
      : html`<${Sizes} source=${source} path=${path} count=${data.count} linkTo=${linkTo} />`;
    body = directory
      ? html`<${DirectoryView} directory=${directory} ...${links}>${sizes}<//>`
      : html`${sizes}<${WatchedChanges} source=${source} path=${path} ...${links} />`;
  }
  return html`
    <div class="stack" ref=${pane}>
      <${Heading} title=${isTop ? "All keys" : nameOf(path)} isKey=${!isTop} onBack=${onBack}>
        <${RestoreLink} source=${source} access=${access} path=${path} />
        ${canDelete && directory && html`
          <${Button} onClick=${() => setIsSettingTtl(true)}>Set TTL<//>
        `}
        ${canDelete && html`
          <${Button} kind="danger" onClick=${() => setIsDeleting(true)}>Delete folder<//>
        `}
      <//>
      ${deletion && html`<${Deletion} source=${source} path=${path} deletion=${deletion} />`}
      ${body}
      ${isDeletable && !canDelete && access.isLimitedByRoles && html`
        <p class="muted">Your roles do not allow you to change this whole folder.</p>
      `}
    </div>
    ${isSettingTtl && html`
      <${TtlDialog} directory=${directory} onSaved=${written}
        onClose=${() => setIsSettingTtl(false)} />
    `}
    ${isDeleting && html`
      <${DeleteDialog} source=${source} path=${path} onDeleted=${onDeleted}
        onClose=${() => setIsDeleting(false)} />
    `}
  `;
}
