// The logo, and line icons on a 16 by 16 grid. Icons are decorative: always put text beside one.

import { html } from "../lib/preact.js";

const CIRCLE = "M8 1.75a6.25 6.25 0 1 0 0 12.5 6.25 6.25 0 0 0 0-12.5z";
const PATHS = {
  check: "m3.5 8.5 3 3 6-7",
  ok: `${CIRCLE}M5.4 8.2l1.8 1.8 3.4-3.9`,
  warn: "M8 2 1.5 13.5h13zM8 6.5v3.2M8 11.6v.1",
  bad: `${CIRCLE}M5.8 5.8l4.4 4.4m0-4.4-4.4 4.4`,
  info: `${CIRCLE}M8 7.5V11M8 5v.1`,
  clock: `${CIRCLE}M8 4.5V8l2.3 1.5`,
  close: "m4 4 8 8m0-8-8 8",
  plus: "M8 3v10M3 8h10",
  left: "m10 3.5-4.5 4.5L10 12.5",
  right: "m6 3.5 4.5 4.5L6 12.5",
  down: "m3.5 6 4.5 4.5L12.5 6",
  up: "m3.5 10 4.5-4.5 4.5 4.5",
  search: "M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9zm3.3 7.8L14 14",
  refresh: "M13.5 8a5.5 5.5 0 1 1-1.8-4.1L13.5 5.5m0-3.3v3.3h-3.3",
  user: "M8 2.2a2.8 2.8 0 1 0 0 5.6 2.8 2.8 0 0 0 0-5.6zM2.8 14c.4-5 10-5 10.4 0",
  certificate: "M8 1.8 2.8 3.7V8c0 3 2.2 5.1 5.2 6.2 3-1.1 5.2-3.2 5.2-6.2V3.7zM6 8l1.5 1.5L10.2 6.3",
  address: "M2 3h12v8H2zM5.5 13.8h5M8 11v2.8",
  lock: "M3.5 7h9v7h-9zM5.5 7V4.5a2.5 2.5 0 0 1 5 0V7",
  key: "M5 8a3 3 0 1 0 0 6 3 3 0 0 0 0-6zm2.2.8L13.5 2.5M11 5l2 2",
  folder: "M1.8 3.2h4.4l1.5 1.8h6.5v8H1.8z",
  leader: "M2.2 4.8 5.2 8 8 3l2.8 5 3-3.2-1.1 7.7H3.3z",
  backup: "M2 3h12v3H2zM3 6v7.5h10V6M6.5 8.8h3",
  pulse: "M1.5 8.5h3l2-5.5 3 10 2-4.5h3",
  pause: "M5.5 3v10m5-10v10",
  play: "M4.5 2.8v10.4L13 8z",
  sun: "M8 5.2a2.8 2.8 0 1 0 0 5.6 2.8 2.8 0 0 0 0-5.6zM8 1v1.5m0 11V15M1 8h1.5m11 0H15M3 3l1.1 1.1m7.8 7.8L13 13M3 13l1.1-1.1m7.8-7.8L13 3",
  moon: "M13.8 9.5A6 6 0 1 1 6.5 2.2a5.2 5.2 0 0 0 7.3 7.3z",
  keyboard: "M1.5 4h13v8.5h-13zM5 10h6M4.5 7h.1M8 7h.1m3.3 0h.1",
  logout: "M6.5 2.5h-4v11h4M6.5 8H14m-3-3 3 3-3 3",
};

/** Draws a named icon, or the SVG path `d`. */
export function Icon({ name, d }) {
  return html`
    <svg class="icon" viewBox="0 0 16 16" aria-hidden="true"><path d=${d ?? PATHS[name]} /></svg>
  `;
}

/** A leader and its two followers. */
export function Mark() {
  return html`
    <svg class="mark" viewBox="0 0 32 32" aria-hidden="true">
      <rect width="32" height="32" rx="8" />
      <path d="M16 10 9 22h14z" />
      <circle class="mark-leader" cx="16" cy="10" r="3.4" />
      <circle cx="9" cy="22" r="2.8" />
      <circle cx="23" cy="22" r="2.8" />
    </svg>
  `;
}
