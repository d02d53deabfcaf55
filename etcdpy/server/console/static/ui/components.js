// The building blocks that all pages share. Their styles are in css/components.css.

import { displayText } from "../lib/bytes.js";
import { html, useId, useLayoutEffect, useRef } from "../lib/preact.js";
import { Icon } from "./icons.js";

export { Icon };

const TONE_ICONS = { ok: "ok", warn: "warn", bad: "bad" };

/** The page's heading. Children are its controls. */
export function PageHeader({ title, subtitle, children }) {
  return html`
    <header class="page-header">
      <div>
        <h1>${title}</h1>
        ${subtitle && html`<p class="muted">${subtitle}</p>`}
      </div>
      ${children && html`<div class="row">${children}</div>`}
    </header>
  `;
}

/** A titled panel. `flush` removes the padding, for a table or a list. */
export function Card({ title, note, actions, flush, class: extra = "", children }) {
  const id = useId();
  return html`
    <section class="card ${extra}" aria-labelledby=${title ? id : undefined}>
      ${title && html`
        <header class="card-header">
          <h2 id=${id}>${title}</h2>
          ${note && html`<span class="card-note">${note}</span>`}
          ${actions && html`<div class="card-actions row">${actions}</div>`}
        </header>
      `}
      <div class=${flush ? "card-body flush" : "card-body"}>${children}</div>
    </section>
  `;
}

/** `kind` is "primary", "danger" or "quiet". A button with only an icon needs a `label`. */
export function Button({ kind = "", icon, label, class: extra = "", children, ...rest }) {
  return html`
    <button type="button" class="button ${kind} ${children ? "" : "icon-only"} ${extra}"
      aria-label=${label} title=${label} ...${rest}>
      ${icon && html`<${Icon} name=${icon} />`}${children}
    </button>
  `;
}

/** `tone` is "ok", "warn", "bad" or "accent". The first three have an icon of their own. */
export function Badge({ tone = "", icon = TONE_ICONS[tone], children }) {
  return html`<span class="badge ${tone}">${icon && html`<${Icon} name=${icon} />`}${children}</span>`;
}

/** A message across the page or a card. */
export function Notice({ tone = "", icon = TONE_ICONS[tone] ?? "info", actions, children }) {
  return html`
    <div class="notice ${tone}" role=${tone === "bad" ? "alert" : "status"}>
      <${Icon} name=${icon} />
      <div class="notice-text">${children}</div>
      ${actions}
    </div>
  `;
}

/**
 * Shows a name on one line, shortened if necessary, and isolated from the surrounding text.
 * Pass raw bytes or a raw string as `value`, or text that is already escaped as `text`.
 */
export function Name({ value, text = displayText(value), mono }) {
  return html`<bdi dir="ltr" class=${mono ? "name mono" : "name"} title=${text}>${text}</bdi>`;
}

export function Empty({ icon = "info", title, children }) {
  return html`
    <div class="empty">
      <span class="empty-icon"><${Icon} name=${icon} /></span>
      <p class="empty-title">${title}</p>
      ${children && html`<div class="empty-text">${children}</div>`}
    </div>
  `;
}

export function Loading({ rows = 3 }) {
  return html`
    <div class="loading" role="status">
      <span class="sr-only">Loading</span>
      ${Array.from({ length: rows }, () => html`<span class="skeleton" />`)}
    </div>
  `;
}

/** Stands in for a whole page. It fades in late, so that a quick load does not flicker. */
export function Placeholder() {
  return html`<${Card} class="placeholder" flush><${Loading} rows=${6} /><//>`;
}

export function ErrorState({ error, onRetry }) {
  const canRetry = onRetry && !error.isDenied;
  return html`
    <${Empty} icon=${error.isDenied ? "lock" : "warn"}
      title=${error.isDenied ? "Permission denied" : "This could not be loaded"}>
      <p role="alert">${displayText(error.message)}</p>
      ${canRetry && html`<${Button} icon="refresh" onClick=${onRetry}>Try again<//>`}
    <//>
  `;
}

/** A choice among a few `options`, given as [value, text] pairs. */
export function Segmented({ label, options, value, onChange }) {
  return html`
    <div class="segmented" role="group" aria-label=${label}>
      ${options.map(([option, text]) => html`
        <button type="button" aria-pressed=${option === value} onClick=${() => onChange(option)}>
          ${text}
        </button>
      `)}
    </div>
  `;
}

/** A search field. The "/" shortcut focuses the first one on the page. */
export function Search({ label, value, onInput, ...rest }) {
  return html`
    <label class="search">
      <${Icon} name="search" />
      <input class="input" type="search" aria-label=${label} placeholder=${label} value=${value}
        spellcheck=${false} onInput=${(event) => onInput(event.target.value)} ...${rest} />
    </label>
  `;
}

/** A modal dialog that is open while it is rendered. Escape calls `onClose`. */
export function Dialog({ title, onClose, children }) {
  const dialog = useRef();
  const id = useId();
  useLayoutEffect(() => {
    const element = dialog.current;
    element.showModal();
    return () => element.close(); // Closing returns the focus to where it was.
  }, []);
  return html`
    <dialog class="dialog" ref=${dialog} aria-labelledby=${id} onCancel=${onClose}>
      <h2 id=${id}>${title}</h2>
      ${children}
      <${Button} kind="quiet" class="dialog-close" icon="close" label="Close" onClick=${onClose} />
    </dialog>
  `;
}
