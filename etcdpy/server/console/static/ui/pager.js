// Splits a long list into pages, so that only the visible rows need their details loaded.

import { formatCount } from "../lib/format.js";
import { html, useState } from "../lib/preact.js";
import { Button } from "./components.js";

/** Returns the items of the current page, and the controls to change it (null for one page). */
export function usePager(items, size) {
  const [wanted, setPage] = useState(0);
  const last = Math.max(0, Math.ceil(items.length / size) - 1);
  const page = Math.min(wanted, last);
  const shown = items.slice(page * size, (page + 1) * size);
  const controls = last === 0 ? null : html`
    <div class="pager row">
      <span class="muted num" role="status">
        ${formatCount(page * size + 1)}–${formatCount(page * size + shown.length)}
        ${" of "}${formatCount(items.length)}
      </span>
      <${Button} icon="left" label="Previous page" disabled=${page === 0}
        onClick=${() => setPage(page - 1)} />
      <${Button} icon="right" label="Next page" disabled=${page === last}
        onClick=${() => setPage(page + 1)} />
    </div>
  `;
  return { shown, controls, rewind: () => setPage(0) };
}
