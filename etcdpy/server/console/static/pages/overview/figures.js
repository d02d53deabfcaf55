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

/** Return {share, text} for the quota that is closest to full. Each member has its own quotas. */
function findFullestQuota(members) {
  const quotas = members.flatMap((member) => [
    // The API needs no name where only v3 has data.
    [member.v2_keys > 0 ? "v3: " : "", member.db_bytes, member.quota_bytes, formatBytes],
    ["v2: ", member.v2_bytes, member.v2_quota_bytes, formatBytes],
    ["v2: ", member.v2_keys, member.v2_quota_keys, (count) => plural(count, "key")],
  ]);
  return quotas
    .filter(([, , limit]) => limit > 0)
    .map(([api, used, limit, format]) => {
      const percent = ((used / limit) * 100).toFixed(1);
      // While all are empty, naming one API would only confuse a user of the other.
      const text = `${Number(percent) ? api : ""}${percent}% of ${format(limit)}`;
      return { share: used / limit, text };
    })
    .sort((a, b) => b.share - a.share)[0];
}

function KeyCounts({ source: { keys, v2_keys: v2Keys, revision } }) {
  if (!v2Keys) return html`<span>Revision ${formatCount(revision)}</span>`;
  return html`
    <span><a href="#/keys?api=v2">${formatCount(v2Keys)} in v2</a>, with directories</span>
    <span><a href="#/keys?api=v3">${formatCount(keys)} in v3</a></span>
  `;
}

export function Figures({ report, history }) {
  const { totals, members } = report;
  const source = findLeader(members) ?? members.find(({ id }) => id === report.member_id) ?? {};
  const trend = (pick) => html`<${Sparkline} values=${history.map((point) => pick(point) ?? 0)} />`;
  const quota = findFullestQuota(members);
  const both = (v3, v2) => (v3 == null ? null : v3 + (v2 ?? 0));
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
      <${Figure} label="Keys" value=${formatCount(both(source.keys, source.v2_keys))}>
        <${KeyCounts} source=${source} />
      <//>
      <${Figure} label="Database" value=${formatBytes(both(source.db_bytes, source.v2_bytes))}>
        ${quota && html`<${Bar} share=${quota.share} /><span>${quota.text}</span>`}
      <//>
    </dl>
  `;
}
