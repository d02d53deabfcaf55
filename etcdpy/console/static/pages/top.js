// The clients and the key prefixes that cause the most load, in sortable tables.

import { formatBytes, formatCount, formatMs, formatRate } from "../lib/format.js";
import { html, useEffect, useState } from "../lib/preact.js";
import { DEFAULT_ROWS, rowQuery, useReport } from "../lib/report.js";
import { navigate } from "../lib/router.js";
import { Button, Card, Empty, Icon, Name, PageHeader, Search } from "../ui/components.js";
import {
  Bar, ClientName, HiddenRowsNotice, NoActivity, PrefixName, ReportPlaceholder, clientKey, prefixKey,
} from "../ui/usage.js";

const ROWS_MAX = 50;
// `order` is the report's sort order that selects the right rows for the column.
const COLUMNS = [
  { field: "requests_per_s", title: "Requests/s", order: "requests", format: formatRate },
  { field: "writes_per_s", title: "Writes/s", order: "writes", format: formatRate },
  { field: "bytes_in_per_s", title: "In/s", order: "bytes", format: formatBytes },
  { field: "bytes_out_per_s", title: "Out/s", order: "bytes", format: formatBytes },
  { field: "time_ms_per_s", title: "Time/s", order: "time", format: formatMs },
  { field: "watchers", title: "Watchers", order: "watchers", format: formatCount },
  { field: "limited_per_s", title: "Limited/s", order: "limited", format: formatRate },
];
const TABLES = [
  { noun: "clients", title: "Clients", subject: "Client", Subject: ClientName, keyOf: clientKey },
  { noun: "prefixes", title: "Prefixes", subject: "Prefix", Subject: PrefixName, keyOf: prefixKey },
];

function SortHeader({ column, isSorted }) {
  const select = () => navigate("/top", { sort: column.field }, { replace: true });
  return html`
    <th scope="col" class="num usage-number" aria-sort=${isSorted ? "descending" : undefined}>
      <button type="button" class="sort" onClick=${select}><${Icon} name="down" />${column.title}</button>
    </th>
  `;
}

function UsageTable({ table, rows, sorted }) {
  const { noun, subject, Subject, keyOf } = table;
  const isClients = noun === "clients";
  const columns = COLUMNS.filter(({ field }) => isClients || field !== "limited_per_s");
  const { field } = columns.includes(sorted) ? sorted : columns[0];
  const max = Math.max(...rows.map((row) => row[field]));
  return html`
    <div class="table-scroll">
      <table class="table usage" aria-label=${table.title}>
        <thead>
          <tr>
            <th scope="col" class="usage-subject">${subject}</th>
            <td class="wide-only" />
            ${columns.map((column) => html`
              <${SortHeader} column=${column} isSorted=${column.field === field} />
            `)}
            ${isClients
              ? html`<th scope="col" class="usage-prefix">Busiest prefix</th>`
              : html`<td class="usage-filler wide-only" />`}
          </tr>
        </thead>
        <tbody>
          ${rows.toSorted((a, b) => b[field] - a[field]).map((row) => html`
            <tr key=${keyOf(row)}>
              <th scope="row" class="usage-subject"><${Subject} row=${row} /></th>
              <td class="wide-only"><${Bar} share=${row[field] / max} /></td>
              ${columns.map((column) => html`
                <td class="num ${column.field === field ? "is-sorted" : row[column.field] ? "" : "muted"}">
                  ${column.format(row[column.field])}
                </td>
              `)}
              ${isClients
                ? html`<td class="usage-prefix muted"><${Name} text=${row.prefix} mono /></td>`
                : html`<td class="wide-only" />`}
            </tr>
          `)}
        </tbody>
      </table>
    </div>
  `;
}

function UsageCard({ table, report, sorted, filter }) {
  const all = report[table.noun];
  const rows = all.filter((row) => `${row.name ?? ""} ${row.prefix}`.toLowerCase().includes(filter));
  let content = html`<${UsageTable} table=${table} rows=${rows} sorted=${sorted} />`;
  if (all.length === 0) {
    content = html`<${NoActivity} noun=${table.noun} isComplete=${report.is_complete} />`;
  } else if (rows.length === 0) {
    content = html`<${Empty} icon="search" title="No ${table.noun} match the filter" />`;
  }
  const note = all.length >= ROWS_MAX ? `the top ${ROWS_MAX}` : `${all.length} active`;
  const hint = rows.length > 0 && html`<span class="scroll-hint muted">Scroll for more columns</span>`;
  return html`
    <${Card} title=${table.title} note=${note} actions=${hint} class="top-${table.noun}" flush>
      ${content}
    <//>
  `;
}

export default function Top({ params }) {
  const { report: latest, error } = useReport();
  const [paused, setPaused] = useState(null);
  const [filter, setFilter] = useState("");
  const sorted = COLUMNS.find(({ field }) => field === params.sort) ?? COLUMNS[0];
  useEffect(() => rowQuery.update({ sort: sorted.order, limit: ROWS_MAX }), [sorted.order]);
  useEffect(() => () => rowQuery.update(DEFAULT_ROWS), []);
  const report = paused ?? latest;
  if (!report) return html`<${ReportPlaceholder} />`;
  const subtitle = `Load on all members over the last ${Math.round(report.window_s)} seconds.`;
  return html`
    <div class=${error ? "stack is-stale" : "stack"}>
      <${PageHeader} title="Top" subtitle=${paused ? "Updates are paused." : subtitle}>
        <${Search} label="Filter" value=${filter} onInput=${setFilter} />
        <${Button} class="pause" icon=${paused ? "play" : "pause"}
          onClick=${() => setPaused(paused ? null : latest)}>${paused ? "Resume" : "Pause"}<//>
      <//>
      ${!report.is_complete && html`<${HiddenRowsNotice} />`}
      ${TABLES.map((table) => html`
        <${UsageCard} table=${table} report=${report} sorted=${sorted} filter=${filter.toLowerCase()} />
      `)}
    </div>
  `;
}
