// The TTL of a v2 key or directory: its countdown, and the field that sets it.

import { formatDuration } from "../lib/format.js";
import { html, useEffect, useReducer } from "../lib/preact.js";

/**
 * A renewal looks like any other extension, but adds at most its own interval to the time left.
 * If it is rarer than this, the user has time to confirm the new difference before the next one.
 */
const RENEWAL_GAIN_MS_MAX = 20_000;

/** Return the seconds that a record has left as text, rounded up, or "" if it does not expire. */
export function remainingTtl(record) {
  if (!record?.expiresMs) return "";
  return String(Math.max(1, Math.ceil((record.expiresMs - Date.now()) / 1000)));
}

/** Return typed text as the API's `ttl`. Throws if it is invalid. A TTL of 0 would delete the key. */
export function parseTtl(text) {
  if (/^\s*([1-9]\d{0,8})?\s*$/.test(text)) return text.trim();
  throw new Error("Enter the TTL as whole seconds from 1 to 999999999, or leave it empty.");
}

export function ttlText(seconds) {
  return seconds > 0 ? `TTL ${formatDuration(seconds)}` : "No TTL";
}

/** Which later changes of a TTL a write may pass over without asking. */
export const TOLERATES = {
  nothing: "nothing",
  /** For an overwrite, which could otherwise never get ahead of a frequent renewal. */
  renewal: "renewal",
  /** For a write that keeps the countdown, however long that has become. */
  extension: "extension",
};

/** Return whether the TTL of a key or directory has changed between the states `seen` and `stored`. */
export function hasTtlChanged(seen, stored, tolerated) {
  if (!seen.expiresMs || !stored.expiresMs) return Boolean(seen.expiresMs || stored.expiresMs);
  if (stored.storedExpirationMs === seen.storedExpirationMs) return false;
  if (stored.storedExpirationMs < seen.storedExpirationMs) return true;
  if (tolerated === TOLERATES.renewal) return stored.ttlMs > seen.ttlMs + RENEWAL_GAIN_MS_MAX;
  return tolerated !== TOLERATES.extension;
}

/** Return whether a directory above a node expires before the node's own TTL ends. */
export function expiresWithParent({ expiresMs, parentExpiresMs }) {
  return Boolean(parentExpiresMs) && (!expiresMs || parentExpiresMs < expiresMs);
}

export function TimeLeft({ expiresMs }) {
  const [, tick] = useReducer((count) => count + 1, 0);
  useEffect(() => {
    const timer = setInterval(tick, 1000);
    return () => clearInterval(timer);
  }, []);
  return formatDuration((expiresMs - Date.now()) / 1000);
}

export function TtlField({ text, isKept, ...rest }) {
  return html`
    <div class="keys-ttl-field">
      <label class="field">
        TTL in seconds
        <input class="input num" inputmode="numeric" placeholder="None" autocomplete="off"
          value=${text} ...${rest} />
      </label>
      <span class="muted">
        ${isKept ? "The countdown continues unless you change this." : "Leave it empty for no TTL."}
      </span>
    </div>
  `;
}
