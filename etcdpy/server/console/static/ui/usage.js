// What the overview and the top page share to show the report. Its names are already escaped.

import { displayText, fromBase64 } from "../lib/bytes.js";
import { formatClock } from "../lib/format.js";
import { html } from "../lib/preact.js";
import { useReport } from "../lib/report.js";
import { href, navigate } from "../lib/router.js";
import { Badge, Card, Empty, ErrorState, Icon, Name, Notice, Placeholder } from "./components.js";

/** Formats a time of day, after its date unless that is today. */
export function formatMoment(timeMs) {
  const date = new Date(timeMs);
  if (date.toDateString() === new Date().toDateString()) return formatClock(timeMs);
  return `${date.toLocaleDateString("en-GB", { day: "numeric", month: "short" })} ${formatClock(timeMs)}`;
}

/** Opens the clients, prefixes and large deletions of a period. */
export function showPeriod(since, until) {
  navigate("/top", { since, until });
}

export function clientKey({ kind, api, name }) {
  return `${kind} ${api} ${name}`;
}

export function prefixKey({ api, prefix_base64: prefix }) {
  return `${api} ${prefix}`;
}

export function ClientName({ row }) {
  return html`
    <span class="subject">
      <span class="subject-kind" title=${row.kind}>
        <${Icon} name=${row.kind} /><span class="sr-only">${row.kind}</span>
      </span>
      <${Name} text=${row.name} />
      ${row.api === "v2" && html`<span class="tag">v2</span>`}
      ${row.limited_per_s > 0 && html`<${Badge} tone="warn">Limited<//>`}
    </span>
  `;
}

export function PrefixName({ row }) {
  return html`
    <span class="subject">
      <span class="tag">${row.api}</span>
      <a href=${href("/keys", { api: row.api, p: displayText(fromBase64(row.prefix_base64)) })}>
        ${row.prefix ? html`<${Name} text=${row.prefix} mono />` : html`<i>no prefix</i>`}
      </a>
    </span>
  `;
}

/** A decorative bar. `share` is between 0 and 1. */
export function Bar({ share }) {
  const width = `${Math.min(1, share || 0) * 100}%`;
  return html`<span class="bar" aria-hidden="true"><span style=${{ width }} /></span>`;
}

export function NoActivity({ noun, isComplete }) {
  return html`
    <${Empty} icon=${isComplete ? "pulse" : "lock"} title="No active ${noun}">
      ${isComplete ? "They appear as soon as requests arrive." : "Only root sees all of them."}
    <//>
  `;
}

export function HiddenRowsNotice() {
  return html`
    <${Notice} icon="lock">
      You see only your own requests and the prefixes that you may read. The rest needs root.
    <//>
  `;
}

/** Stands in for a page until the first report arrives. */
export function ReportPlaceholder() {
  const { error } = useReport();
  if (!error) return html`<${Placeholder} />`;
  if (!error.isDenied) return html`<${Card}><${ErrorState} error=${error} /><//>`;
  return html`
    <${Card}>
      <${Empty} icon="lock" title="Log in to see this page">
        The cluster's members and load are visible only to its users.
      <//>
    <//>
  `;
}
