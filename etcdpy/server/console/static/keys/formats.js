// The forms in which a value is displayed and edited. Editing never changes untouched bytes.

import { encodeText, escapeBytes, hexByte, readableText, unescapeBytes } from "./bytes.js";
import { findYamlProblem } from "./yaml-check.js";

const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/g;
const JSON_START = /^\s*(?:\{|\[\s*["{[])/;
// A document marker or an entry after any comments, and then another line.
const YAML_START = /^(?:#.*\n|\n)*(?:---|(?:- )?[\w./-]+:)(?: .*)?\n\s*\S/;
// Indentation grows with the square of the depth, so deeper documents are shown as they are.
const JSON_DEPTH_MAX = 40;
// Invalid UTF-8 is escaped byte by byte, which is too slow for more than this.
const ESCAPED_BINARY_BYTES_MAX = 16 << 10;

/**
 * Return indented JSON, or null unless `text` is an object or an array.
 * The tokens are copied, because parsing would round large numbers and drop duplicate names.
 */
export function formatJson(text) {
  if (text === null || !/^\s*[{[]/.test(text)) return null;
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  let depth = 0;
  let result = "";
  const newline = () => `\n${"  ".repeat(depth)}`;
  for (const [token] of text.matchAll(JSON_TOKEN)) {
    if (token === "{" || token === "[") {
      if (++depth > JSON_DEPTH_MAX) return null;
      result += token + newline();
    } else if (token === "}" || token === "]") {
      depth--;
      result += newline() + token;
    } else if (token === ",") {
      result += token + newline();
    } else {
      result += token === ":" ? ": " : token;
    }
  }
  return result;
}

function findJsonProblem(text) {
  try {
    JSON.parse(text);
    return null;
  } catch (error) {
    return error.message;
  }
}

/** Return the format that the key's name or the stored text suggests, or else the new text. */
function expectedFormat(key, stored, text) {
  if (/\.json$/i.test(key)) return "JSON";
  if (/\.ya?ml$/i.test(key)) return "YAML";
  if (stored && /^\s*[{[]/.test(stored) && !findJsonProblem(stored)) return "JSON";
  if (stored) return YAML_START.test(stored) && !findYamlProblem(stored) ? "YAML" : null;
  if (JSON_START.test(text)) return "JSON";
  return YAML_START.test(text) ? "YAML" : null;
}

/** Return {format, problem} if the bytes `value` should be JSON or YAML and are not, or null. */
export function findSyntaxProblem(key, stored, value) {
  const [before, text] = [stored, value].map(
    (bytes) => (readableText(bytes) ?? bytes).replaceAll("\r\n", "\n"),
  );
  const format = expectedFormat(key, before, text);
  const problem = format && (format === "JSON" ? findJsonProblem : findYamlProblem)(text);
  return problem ? { format, problem } : null;
}

/** Return lines of offset, hexadecimal bytes and printable characters. */
export function hexDump(bytes, width = 16, start = 0) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += width) {
    const row = bytes.slice(at, at + width);
    const hex = [...row].map(hexByte).join(" ").padEnd(width * 3);
    const offset = (start + at).toString(16).padStart(6, "0");
    lines.push(`${offset}  ${hex} ${row.replace(/[^ -~]/g, ".")}`);
  }
  return lines.join("\n");
}

function plainText(bytes, hasWrongEnding) {
  const text = readableText(bytes);
  return text === null || hasWrongEnding.test(text) ? null : text.replaceAll("\r\n", "\n");
}

function escapedText(bytes) {
  if (bytes.length > ESCAPED_BINARY_BYTES_MAX && readableText(bytes) === null) return null;
  return escapeBytes(bytes, { multiline: true });
}

function parseHex(text) {
  const digits = text.replace(/\s+/g, "");
  if (digits.length % 2 || /[^0-9a-f]/i.test(digits)) {
    throw new Error("Enter each byte as two hexadecimal digits.");
  }
  return digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16)));
}

/**
 * The editor's encodings. `show` returns null for bytes that the encoding cannot preserve: a text
 * area turns every line ending into LF. `parse` throws if the text is invalid.
 */
export const ENCODINGS = {
  text: { label: "Text", show: (bytes) => plainText(bytes, /\r/), parse: encodeText },
  crlf: {
    label: "Text (CRLF)",
    show: (bytes) => plainText(bytes, /\r(?!\n)|(?<!\r)\n/),
    parse: (text) => encodeText(text.replaceAll("\n", "\r\n")),
  },
  escaped: { label: "Escaped", show: escapedText, parse: unescapeBytes },
  hex: {
    label: "Hex",
    show: (bytes) => bytes.replace(/[^]/g, (byte, at) => hexByte(byte) + (~at & 15 ? " " : "\n")),
    parse: parseHex,
  },
};

/** Return the most readable encoding that preserves `bytes`, and their text in it. */
export function editable(bytes) {
  const names = readableText(bytes) === null ? ["hex"] : ["text", "crlf", "escaped"];
  const encoding = names.find((name) => ENCODINGS[name].show(bytes) !== null);
  return { encoding, text: ENCODINGS[encoding].show(bytes) };
}
