// The lists in a folder's pane: a v2 directory's entries, and the live changes of either API.

import { describeFailedWrite } from "../lib/api.js";
import { displayText } from "../lib/bytes.js";
import { formatClock, formatCount } from "../lib/format.js";
import { html, useEffect, useState } from "../lib/preact.js";
import { Button, Dialog, Name, Notice } from "../ui/components.js";
import { nameOf, previewText } from "./bytes.js";
import { onFirstClick } from "./editor.js";
import { CHANGES_SHOWN_MAX } from "./open-directory.js";
import { highlight } from "./tree-view.js";
import { TimeLeft, TtlField, expiresWithParent, parseTtl, remainingTtl, ttlText } from "./ttl.js";

/** A v3 watch downloads each value, so it stops after this much until the user starts it again. */
const WATCHED_CHANGES_MAX = 1000;
const WATCHED_BYTES_MAX = 16 << 20;

function List({ title, aside, head, rows, note }) {
  return html`
    <section class="keys-list">
      <header><h3>${title}</h3>${aside}</header>
      ${rows.length > 0 && html`
        <div class="keys-list-rows">
          <table class="table" aria-label=${title}>
            <thead><tr>${head}</tr></thead>
            <tbody>${rows}</tbody>
          </table>
        </div>
      `}
      ${note && html`<p class="keys-note">${note}</p>`}
    </section>
  `;
}

/** A link to `path`, named by its part below `folder`. */
function PathLink({ folder, path, link }) {
  const below = path.startsWith(folder) && path.slice(folder.length);
  return html`<a href=${link(path)}><${Name} text=${nameOf(below || path)} mono /></a>`;
}

function Preview({ preview }) {
  return preview && html`<${Name} text=${previewText(preview)} mono />`;
}

function DirectoryExpiry({ data }) {
  if (expiresWithParent(data)) {
    return html`
      <strong class="num">
        Expires with a parent directory in <${TimeLeft} expiresMs=${data.parentExpiresMs} />
      </strong>
    `;
  }
  if (!data.expiresMs) return "No TTL";
  return html`<strong class="num">Expires in <${TimeLeft} expiresMs=${data.expiresMs} /></strong>`;
}

function Entries({ directory: { path, data }, linkTo, linkToKey }) {
  const head = html`
    <th scope="col">Name</th><th scope="col">Value</th><th scope="col" class="num is-narrow">TTL</th>
  `;
  const rows = data.entries.map((entry) => html`
    <tr key=${entry.path}>
      <th scope="row">
        <${PathLink} folder=${path} path=${entry.path} link=${entry.isFolder ? linkTo : linkToKey} />
      </th>
      <td>
        ${entry.isFolder
          ? html`<span class="muted">directory</span>`
          : html`<${Preview} preview=${entry.preview} />`}
      </td>
      <td class="num">
        ${entry.expiresMs ? html`<${TimeLeft} expiresMs=${entry.expiresMs} />` : "–"}
      </td>
    </tr>
  `);
  const ttl = html`<${DirectoryExpiry} data=${data} />`;
  let note = !rows.length && "This directory is empty, or has only hidden entries.";
  if (data.hasMore) note = `These are the first ${formatCount(rows.length)}. The tree has the rest.`;
  return html`
    <${List} title="Entries" aside=${html`<span class="muted">${ttl}</span>`} head=${head}
      rows=${rows} note=${note} />
  `;
}

function Changes({ source, path, changes, linkTo, linkToKey, ...rest }) {
  const head = html`
    <th scope="col" class="is-narrow wide-only">Received</th>
    <th scope="col" class="is-narrow wide-only">${source.api === "v2" ? "Index" : "Revision"}</th>
    <th scope="col" class="is-action">Action</th><th scope="col">Key</th><th scope="col">Value</th>
  `;
  const link = (to) => (source.api === "v2" && to.endsWith("/") ? linkTo : linkToKey)(to);
  const rows = changes.map((change) => html`
    <tr key=${`${change.revision} ${change.path}`}>
      <td class="muted wide-only">${change.changedMs ? formatClock(change.changedMs) : "earlier"}</td>
      <td class="muted wide-only">${String(change.revision)}</td>
      <td><${Name} text=${change.action} />${highlight(change.changedMs)}</td>
      <th scope="row"><${PathLink} folder=${path} path=${change.path} link=${link} /></th>
      <td><${Preview} preview=${change.preview} /></td>
    </tr>
  `);
  return html`<${List} title="Changes" head=${head} rows=${rows} ...${rest} />`;
}

/** A v2 directory's entries and changes, followed by the children. */
export function DirectoryView({ directory, children, ...links }) {
  const { source, path, data, changes } = directory;
  const note = !changes.length && "Changes appear here as they happen, except refreshes of a TTL.";
  return html`
    ${data.exists ? html`<${Entries} directory=${directory} ...${links} />` : children}
    <${Changes} source=${source} path=${path} changes=${changes} note=${note} ...${links}
      aside=${html`<span class="muted">Live, newest first</span>`} />
    ${data.exists && children}
  `;
}

/** The changes below a v3 prefix. They need a watch of their own, so the user starts it. */
export function WatchedChanges({ source, path, ...links }) {
  const [isWatching, setIsWatching] = useState(false);
  const [changes, setChanges] = useState([]);
  const [note, setNote] = useState("");
  useEffect(() => {
    if (!isWatching) return;
    const stop = new AbortController();
    const total = { count: 0, size: 0 };
    function end(reason) {
      if (stop.signal.aborted) return;
      stop.abort();
      setNote(reason);
      setIsWatching(false);
    }
    function onChanges(added, size) {
      const changedMs = Date.now();
      const shown = added.slice(-CHANGES_SHOWN_MAX).map((change) => ({ ...change, changedMs }));
      setChanges((old) => [...shown.toReversed(), ...old].slice(0, CHANGES_SHOWN_MAX));
      setNote("Watching. The newest change is first.");
      total.count += added.length;
      total.size += size;
      if (total.count >= WATCHED_CHANGES_MAX || total.size >= WATCHED_BYTES_MAX) {
        end(`Stopped after ${formatCount(total.count)} changes, to limit the member's load.`);
      }
    }
    setChanges([]);
    source.watchChanges(path, onChanges, stop.signal).then(
      () => end("The member has ended the watch."),
      (error) => end(displayText(error.message)),
    );
    return () => stop.abort();
  }, [isWatching]);
  function toggle() {
    setNote("");
    setIsWatching(!isWatching);
  }
  return html`
    <${Changes} source=${source} path=${path} changes=${changes} note=${note} ...${links}
      aside=${html`<${Button} onClick=${toggle}>${isWatching ? "Stop watching" : "Watch"}<//>`} />
  `;
}

export function TtlDialog({ directory: { source, path, data }, onSaved, onClose }) {
  // The condition is the TTL that was in view when the dialog opened, not a later one.
  const [base] = useState(data);
  const [text, setText] = useState(remainingTtl(base));
  const [{ theirs, problem }, setStatus] = useState({});
  async function save(seen) {
    try {
      const stored = await source.setDirectoryTtl(path, parseTtl(text), seen, seen !== base);
      if (stored) return setStatus({ theirs: stored });
      onSaved();
      onClose();
    } catch (error) {
      setStatus({ problem: displayText(describeFailedWrite(error)) });
    }
  }
  function submit(event) {
    event.preventDefault();
    save(base);
  }
  return html`
    <${Dialog} title="Set this directory's TTL" onClose=${onClose}>
      <form class="stack" onSubmit=${submit}>
        <p>When it ends, the directory is deleted with all that it holds.</p>
        <${TtlField} text=${text} onInput=${(event) => setText(event.target.value)} />
        ${theirs && html`
          <${Notice} tone="bad" actions=${html`
            <${Button} kind="danger" onClick=${onFirstClick(() => save(theirs))}>Overwrite<//>
          `}>
            <strong>Not saved.</strong> The TTL was changed or renewed meanwhile. Overwriting
            replaces “${ttlText(remainingTtl(theirs))}” with “${ttlText(text)}”.
          <//>
        `}
        ${problem && html`<${Notice} tone="bad">${problem}<//>`}
        <div class="row keys-actions">
          <${Button} onClick=${onClose}>Cancel<//>
          <${Button} kind="primary" type="submit">Save<//>
        </div>
      </form>
    <//>
  `;
}
