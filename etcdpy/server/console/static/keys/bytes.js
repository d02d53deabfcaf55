// Conversions of keys and values. In this folder, "bytes" are strings with one character per byte,
// as `atob` returns them: they sort like etcd's keys and can be compared and used as map keys.

import { decodeUtf8, displayText, fromBase64, toBase64 } from "../lib/bytes.js";
import { formatBytes } from "../lib/format.js";

const CONTROL = /[^\P{Cc}\t\n\r]/u;
const NON_ASCII = /[\x80-\xff]/;
/** A key can be as large as a value. Only this much of it is displayed. */
const NAME_BYTES_MAX = 1024;

/** Return the UTF-8 encoding of `text`. */
export function encodeText(text) {
  return atob(toBase64(text));
}

/** Return `bytes` as text, or null if they are binary: not UTF-8, or with control characters. */
export function readableText(bytes) {
  const text = NON_ASCII.test(bytes) ? decodeUtf8(fromBase64(btoa(bytes))) : bytes;
  return text === null || CONTROL.test(text) ? null : text;
}

export function hexByte(byte) {
  return byte.charCodeAt(0).toString(16).padStart(2, "0");
}

/** Return printable text that `unescapeBytes` turns back into `bytes`. */
export function escapeBytes(bytes, options) {
  return displayText(fromBase64(btoa(bytes)), options);
}

/** Return the bytes of escaped text. A backslash that starts no escape stands for itself. */
export function unescapeBytes(text) {
  return encodeText(text).replace(/\\(?:x([0-9a-fA-F]{2})|\\)/g, (_, hex) =>
    hex ? String.fromCharCode(parseInt(hex, 16)) : "\\",
  );
}

/** Return the display text of a key or of a part of one. */
export function nameOf(key) {
  return escapeBytes(key.slice(0, NAME_BYTES_MAX)) + (key.length > NAME_BYTES_MAX ? "…" : "");
}

/** Return one line for a value of `size` bytes that begins with `start`, which may be unknown. */
export function previewText({ start, size }) {
  if (start === null) return formatBytes(size);
  const isCut = start.length < size;
  // The cut can fall inside a character.
  const whole = isCut ? start.replace(/[\xc0-\xff][\x80-\xbf]{0,3}$/, "") : start;
  if (readableText(whole) === null) return `binary, ${formatBytes(size)}`;
  return escapeBytes(whole.replace(/[\t\r\n]+ */g, " ")) + (isCut ? "…" : "");
}

/** Percent-encode bytes for a URL path or a form. */
export function percentEncode(bytes) {
  return bytes.replace(/[^A-Za-z0-9/_.~-]/g, (byte) => `%${hexByte(byte)}`);
}

/** Return the first key after all keys with this prefix, or null if there is none. */
export function prefixEnd(prefix) {
  let size = prefix.length;
  while (size && prefix[size - 1] === "\xff") size--;
  if (!size) return null;
  return prefix.slice(0, size - 1) + String.fromCharCode(prefix.charCodeAt(size - 1) + 1);
}

/** Return a key up to and including its last separator. */
export function folderOf(key, separator = "/") {
  const at = key.lastIndexOf(separator);
  return at < 0 ? "" : key.slice(0, at + separator.length);
}

/** Decode a link's base64 parameter, in either alphabet. Return null if it is absent or invalid. */
export function fromLink(text) {
  try {
    return text ? atob(text.replace(/[- ]/g, "+").replaceAll("_", "/")) : null;
  } catch {
    return null;
  }
}

/** Return bytes as one word of a shell command. */
export function quoteForShell(bytes) {
  if (/^[\w/.:@%+=,-]+$/.test(bytes)) return bytes;
  if (/^[ -&(-~]*$/.test(bytes)) return `'${bytes}'`;
  const escape = (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`;
  return `$'${bytes.replace(/[^\w/.:-]/g, escape)}'`;
}
