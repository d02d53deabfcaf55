// The leases, with their remaining time and their keys.
//
// The API lists only IDs, and all at once. So the list is loaded on request, and only the leases
// on the current page are polled.

import { v3 } from "../lib/api.js";
import { displayText, fromBase64 } from "../lib/bytes.js";
import { formatDuration, formatId, plural } from "../lib/format.js";
import { useLoad } from "../lib/polling.js";
import { html, useEffect, useMemo, useState } from "../lib/preact.js";
import { useReport } from "../lib/report.js";
import { href, navigate } from "../lib/router.js";
import {
  Badge, Button, Card, Dialog, Empty, ErrorState, Loading, Name, PageHeader, Search,
} from "../ui/components.js";
import { usePager } from "../ui/pager.js";
import { Bar } from "../ui/usage.js";

const PAGE_ROWS = 15;
const DIALOG_KEYS = 10;
// Each poll costs one request per row. The page counts down by itself in between.
const TTL_INTERVAL_MS = 5000;
const FULL_ID = /^[0-9a-f]{16}$/;

async function listLeases(signal) {
  const { leases = [] } = await v3("lease/leases", {}, { signal });
  return leases.map(({ ID }) => formatId(ID)).sort();
}

/** Returns {ttlS, grantedS, keys, loadedMs}. The TTL of a lease that no longer exists is -1. */
async function loadLease(id, withKeys, signal) {
  const ID = BigInt.asIntN(64, BigInt(`0x${id}`)).toString();
  const lease = await v3("lease/timetolive", { ID, keys: withKeys }, { signal });
  const [ttlS, grantedS] = [Number(lease.TTL ?? 0), Number(lease.grantedTTL ?? 0)];
  return { ttlS, grantedS, keys: lease.keys ?? [], loadedMs: Date.now() };
}

function KeyLink({ encoded }) {
  const text = displayText(fromBase64(encoded));
  return html`<a href=${href("/keys", { api: "v3", k: text })}><${Name} text=${text} mono /></a>`;
}

function KeysDialog({ id, keys, onClose }) {
  const { shown, controls } = usePager(keys, DIALOG_KEYS);
  return html`
    <${Dialog} title="Keys of lease ${id}" onClose=${onClose}>
      <ul class="lease-keys">${shown.map((key) => html`<li><${KeyLink} encoded=${key} /></li>`)}</ul>
      ${controls}
    <//>
  `;
}

function LeaseKeys({ id }) {
  // A lease can have very many keys, so they are loaded once rather than polled.
  const { data, error } = useLoad((signal) => loadLease(id, true, signal), []);
  const [isOpen, setIsOpen] = useState(false);
  if (error) return html`<span class="muted">${error.isDenied ? "Not permitted" : "Unknown"}</span>`;
  if (!data) return null;
  const { keys } = data;
  if (keys.length === 0) return html`<span class="muted">No keys</span>`;
  return html`
    <span class="subject">
      <${KeyLink} encoded=${keys[0]} />
      ${keys.length > 1 && html`
        <${Button} class="more" onClick=${() => setIsOpen(true)}>${plural(keys.length, "key")}<//>
      `}
    </span>
    ${isOpen && html`<${KeysDialog} id=${id} keys=${keys} onClose=${() => setIsOpen(false)} />`}
  `;
}

function Remaining({ lease, error }) {
  if (error) return html`<span class="muted">${error.isDenied ? "Not permitted" : "Unknown"}</span>`;
  if (!lease) return null;
  if (lease.ttlS < 0) return html`<${Badge} icon="clock">Expired or revoked<//>`;
  const leftS = Math.max(0, lease.ttlS - (Date.now() - lease.loadedMs) / 1000);
  return html`
    <span class="lease-left num">
      <${Bar} share=${leftS / lease.grantedS} />
      <span>${formatDuration(leftS)}</span>
      <span class="muted">of ${formatDuration(lease.grantedS)}</span>
    </span>
  `;
}

function LeaseRow({ id }) {
  const { data, error } = useLoad((signal) => loadLease(id, false, signal), [], TTL_INTERVAL_MS);
  return html`
    <tr>
      <th scope="row" class="mono">${id}</th>
      <td><${Remaining} lease=${data} error=${error} /></td>
      <td>${!(data?.ttlS < 0) && html`<${LeaseKeys} id=${id} />`}</td>
    </tr>
  `;
}

function LeaseTable({ ids, filter, version }) {
  const { shown, controls, rewind } = usePager(ids, PAGE_ROWS);
  useEffect(rewind, [filter]);
  useReport(); // Renders once a second, which advances the countdowns.
  if (ids.length === 0) {
    return filter ? html`<${Empty} icon="search" title="No lease has such an ID" />` : html`
      <${Empty} icon="clock" title="No leases">
        A lease deletes its keys when it expires. Create one with <code>etcdctl lease grant 60</code>.
      <//>
    `;
  }
  return html`
    <table class="table leases" aria-label="Leases">
      <thead>
        <tr><th scope="col">ID</th><th scope="col">Time to live</th><th scope="col">Keys</th></tr>
      </thead>
      <tbody>${shown.map((id) => html`<${LeaseRow} key="${id} ${version}" id=${id} />`)}</tbody>
    </table>
    ${controls}
  `;
}

export default function Leases({ params }) {
  const { data: all, error, reload } = useLoad(listLeases, []);
  const [version, setVersion] = useState(0);
  const filter = (params.id ?? "").trim().toLowerCase();
  // A full ID is looked up directly: that needs fewer permissions, and finds a new lease too.
  const ids = useMemo(
    () => (FULL_ID.test(filter) ? [filter] : all?.filter((id) => id.includes(filter))),
    [all, filter],
  );
  function refresh() {
    reload();
    setVersion(version + 1);
  }
  let content = html`<${Loading} rows=${6} />`;
  if (ids && (!error || FULL_ID.test(filter))) {
    content = html`<${LeaseTable} ids=${ids} filter=${filter} version=${version} />`;
  } else if (error?.isDenied) {
    content = html`
      <${Empty} icon="lock" title="Listing leases needs root">
        Permission to read all leased keys is enough too. To look up one lease, enter its full ID.
      <//>
    `;
  } else if (error) {
    content = html`<${ErrorState} error=${error} onRetry=${reload} />`;
  }
  return html`
    <${PageHeader} title="Leases" subtitle=${all ? `${plural(all.length, "lease")} in the v3 API.` : "Leases in the v3 API."}>
      <${Search} label="Find by ID" value=${params.id ?? ""}
        onInput=${(id) => navigate("/leases", { id }, { replace: true })} />
      ${(!error?.isDenied || FULL_ID.test(filter)) && html`
        <${Button} icon="refresh" onClick=${refresh}>Refresh<//>
      `}
    <//>
    <${Card} flush>${content}<//>
  `;
}
