// The status of the continuous backup.

import { formatClock, formatCount, formatDuration } from "../../lib/format.js";
import { html } from "../../lib/preact.js";
import { Badge, Card } from "../../ui/components.js";

// The leader ships about once a second, so a backup that is a minute behind is not keeping up.
const LAG_WARNING_S = 60;

function Status({ backup }) {
  if (!backup) return html`<${Badge}>Off<//>`;
  if (backup.error) return html`<${Badge} tone="bad">Failing<//>`;
  if (!backup.time_ms) return html`<${Badge} icon="clock">Starting<//>`;
  if (backup.lag_s >= LAG_WARNING_S) return html`<${Badge} tone="warn">Behind<//>`;
  return html`<${Badge} tone="ok">Up to date<//>`;
}

/** The end of a path identifies it best, so a long one is shortened at the start. */
function Target({ url }) {
  const text = url.replace(/^(?:file:\/\/)?\/.+((?:\/[^/]+){2})$/, "…$1");
  return html`<bdi class="name mono" dir="ltr" title=${url}>${text}</bdi>`;
}

export function Backup({ backup }) {
  return html`
    <${Card} title="Backup" class="backup" actions=${html`<${Status} backup=${backup} />`}>
      ${!backup && html`
        <p class="muted">Set <code>--backup-url</code> to back up continuously to a directory or S3.</p>
      `}
      ${backup?.error && html`<p class="backup-error"><bdi>${backup.error}</bdi></p>`}
      ${backup && html`
        <dl class="facts num">
          ${backup.url && html`<dt>Target</dt><dd><${Target} url=${backup.url} /></dd>`}
          <dt>Revision</dt>
          <dd>${formatCount(backup.revision)}${backup.time_ms && ` at ${formatClock(backup.time_ms)}`}</dd>
          <dt>Lag</dt><dd>${formatDuration(backup.lag_s)}</dd>
        </dl>
      `}
    <//>
  `;
}
