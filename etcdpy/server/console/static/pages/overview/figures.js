// The headline figures.

import { formatBytes, formatCount, formatMs, formatRate, plural } from "../../lib/format.js";
import { html } from "../../lib/preact.js";
import { Sparkline } from "../../ui/chart.js";
import { Bar } from "../../ui/usage.js";
import { findLeader } from "./health.js";

/** A unit after a space in `value` is set in smaller type. */
function Figure({ label, value, children }) {
  const [number, unit] = value.split(" ");
  return html`
    <div class="figure">
      <dt>${label}</dt>
      <dd class="figure-value num">${number}${unit && html` <small>${unit}</small>`}</dd>
      <dd class="figure-detail num">${children}</dd>
    </div>
  `;
}

export function Figures({ report, history }) {
  const { totals, members } = report;
  const source = findLeader(members) ?? members.find(({ id }) => id === report.member_id) ?? {};
  const trend = (pick) => html`<${Sparkline} values=${history.map((point) => pick(point) ?? 0)} />`;
  const share = source.db_bytes / source.quota_bytes;
  return html`
    <dl class="card figures">
      <${Figure} label="Requests" value="${formatRate(totals.requests_per_s)} /s">
        ${trend((point) => point.reads_per_s + point.writes_per_s)}
      <//>
      <${Figure} label="Latency, p99" value=${formatMs(totals.p99_ms)}>
        ${trend((point) => point.p99_ms)}
      <//>
      <${Figure} label="Errors" value="${formatRate(totals.errors_per_s)} /s">
        ${trend((point) => point.errors_per_s)}
      <//>
      <${Figure} label="Watchers" value=${formatCount(totals.watchers)}>
        <span>and <a href="#/leases">${plural(source.leases, "lease")}</a></span>
      <//>
      <${Figure} label="Keys" value=${formatCount(source.keys)}>
        ${source.v2_keys > 0 && html`<span>and ${formatCount(source.v2_keys)} in v2</span>`}
        <span>Revision ${formatCount(source.revision)}</span>
      <//>
      <${Figure} label="Database" value=${formatBytes(source.db_bytes)}>
        ${source.quota_bytes > 0 && html`
          <${Bar} share=${share} />
          <span>${(share * 100).toFixed(1)}% of ${formatBytes(source.quota_bytes)}</span>
        `}
      <//>
    </dl>
  `;
}
