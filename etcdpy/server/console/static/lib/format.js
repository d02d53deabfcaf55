// Formats numbers for display. A missing value becomes a dash.

const MISSING = "–";
const INTEGER = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const BYTE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB"];
const TIME_UNITS = [["d", 86400], ["h", 3600], ["min", 60], ["s", 1]];

function threeDigits(value) {
  return value.toFixed(value >= 99.95 ? 0 : value >= 9.995 ? 1 : 2);
}

/** Formats a number, a BigInt or a decimal string exactly: "1,234,567". */
export function formatCount(value) {
  return value == null ? MISSING : INTEGER.format(value);
}

/** Formats a rate in at most six characters: "0.5", "1,234", "12.3k". */
export function formatRate(value) {
  if (value == null) return MISSING;
  if (value >= 999500) return `${threeDigits(value / 1e6)}M`;
  if (value >= 1e4) return `${threeDigits(value / 1e3)}k`;
  return value === 0 || value >= 9.95 ? INTEGER.format(value) : value.toFixed(1);
}

export function formatBytes(value) {
  if (value == null) return MISSING;
  let size = Number(value);
  let unit = 0;
  for (; size >= 999.5 && unit < BYTE_UNITS.length - 1; unit++) size /= 1024;
  return `${size.toFixed(unit === 0 || size >= 99.95 ? 0 : 1)} ${BYTE_UNITS[unit]}`;
}

export function formatMs(value) {
  if (value == null) return MISSING;
  if (value === 0) return "0 ms";
  return value >= 999.5 ? `${threeDigits(value / 1000)} s` : `${threeDigits(value)} ms`;
}

/** Formats seconds with the two largest units: "2 h 5 min". */
export function formatDuration(seconds) {
  if (seconds == null) return MISSING;
  const total = Math.max(0, Math.round(Number(seconds)));
  const first = TIME_UNITS.findIndex(([, size]) => total >= size);
  if (first < 0) return "0 s";
  const [[name, size], next] = TIME_UNITS.slice(first);
  const rest = next ? Math.floor((total % size) / next[1]) : 0;
  return `${Math.floor(total / size)} ${name}${rest ? ` ${rest} ${next[0]}` : ""}`;
}

/** Formats a Unix time in milliseconds as the local time of day. */
export function formatClock(timeMs) {
  return new Date(timeMs).toLocaleTimeString("en-GB");
}

/** Formats a decimal int64 string, such as a lease ID, as etcdctl does. */
export function formatId(decimal) {
  return BigInt.asUintN(64, BigInt(decimal)).toString(16).padStart(16, "0");
}

/** Returns "1 key" or "2 keys". */
export function plural(count, noun) {
  return `${formatCount(count)} ${noun}${Number(count) === 1 ? "" : "s"}`;
}
