// Formats Maps, arrays and scalars as YAML with only printable characters, as cli/etcdctl/output/yaml.py does.

import { encodeText } from "./bytes.js";
import { Binary } from "./field-tree.js";

const PLAIN = /^(?!(?:true|false|null|yes|no|on|off|y|n)$)[a-z/][\w./-]*$/i;
const UNPRINTABLE = /(?! )[\p{C}\p{Z}]/u;
const ESCAPED = /(?! )["\\\p{C}\p{Z}]/gu;
const ESCAPES = {
  "\x07": "a", "\b": "b", "\f": "f", "\n": "n", "\r": "r", "\t": "t", "\v": "v", '"': '"', "\\": "\\",
};
// YAML allows 1,024 characters in a key unless it is marked with "?".
const KEY_BYTES_MAX = 1000;

function escape(character) {
  const code = character.codePointAt(0);
  const [letter, digits] = code < 0x80 ? ["x", 2] : code < 0x10000 ? ["u", 4] : ["U", 8];
  return `\\${ESCAPES[character] ?? letter + code.toString(16).padStart(digits, "0")}`;
}

function scalar(value) {
  if (value instanceof Binary) return `!!binary ${btoa(value.bytes)}`;
  if (value instanceof Map) return "{}";
  if (Array.isArray(value)) return "[]";
  if (typeof value !== "string" || PLAIN.test(value)) return String(value);
  return `"${value.replace(ESCAPED, escape)}"`;
}

/** Return the lines of a text if it has several and a literal block preserves them. */
function blockLines(text) {
  const lines = text.replace(/\n$/, "").split("\n");
  const isBlock = lines.length > 1 && lines[0].slice(0, 1).trim() && lines.at(-1).trim();
  return isBlock && !lines.some((line) => UNPRINTABLE.test(line)) ? lines : null;
}

function hasItems(value) {
  return value instanceof Map ? value.size > 0 : Array.isArray(value) && value.length > 0;
}

function entryLines(name, item, indent) {
  const key = scalar(name);
  const isLong = key.length * 3 > KEY_BYTES_MAX && encodeText(key).length > KEY_BYTES_MAX;
  const before = isLong ? [`${indent}? ${key}`] : [];
  const start = `${indent}${isLong ? "" : key}:`;
  if (hasItems(item)) {
    return before.concat(start, toYaml(item, item instanceof Map ? `${indent}  ` : indent));
  }
  const block = typeof item === "string" && blockLines(item);
  if (!block) return before.concat(`${start} ${scalar(item)}`);
  const header = `${start} ${item.endsWith("\n") ? "|" : "|-"}`;
  return before.concat(header, block.map((line) => `${indent}  ${line}`));
}

/** Return the lines of a value. The caller limits its depth. */
export function toYaml(value, indent = "") {
  if (!hasItems(value)) return [indent + scalar(value)];
  if (value instanceof Map) return [...value].flatMap((entry) => entryLines(...entry, indent));
  return value.flatMap((item) => {
    const lines = toYaml(item, `${indent}  `);
    return lines.with(0, `${indent}- ${lines[0].slice(indent.length + 2)}`);
  });
}
