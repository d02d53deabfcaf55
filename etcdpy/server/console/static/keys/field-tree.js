// Decodes a protobuf message without its schema, by the rules of pb/field_tree.py.

import { readableText } from "./bytes.js";

const DEPTH_MAX = 32;
const FIELDS_MAX = 50_000;
const WIDTHS = { 1: 8, 5: 4 };

/** Bytes that are neither text nor a message. */
export class Binary {
  constructor(bytes) {
    this.bytes = bytes;
  }
}

/** Return a varint and the position after it, or null unless it is in its shortest form. */
function readVarint(bytes, start) {
  let value = 0n;
  for (let at = start; at < bytes.length && at < start + 10; at++) {
    const byte = bytes.charCodeAt(at);
    value |= BigInt(byte & 127) << BigInt(7 * (at - start));
    if (byte < 128) return (byte === 0 && at > start) || value >> 64n ? null : [value, at + 1];
  }
  return null;
}

function littleEndian(bytes) {
  return [...bytes].reduceRight((sum, byte) => (sum << 8n) | BigInt(byte.charCodeAt(0)), 0n);
}

/** Decodes one value. Its methods throw a RangeError after `fieldsMax` fields. */
export class Decoder {
  #fieldsLeft;

  constructor(fieldsMax = FIELDS_MAX) {
    this.#fieldsLeft = fieldsMax;
  }

  /** Return the fields as [number, BigInt or bytes], or null if `bytes` are not a message. */
  split(bytes, { isOrdered = true } = {}) {
    const fields = [];
    for (let at = 0, last = 1; at < bytes.length; ) {
      if (--this.#fieldsLeft < 0) throw new RangeError("too many fields");
      const [tag, afterTag] = readVarint(bytes, at) ?? [0n];
      const [number, type] = [Number(tag >> 3n), Number(tag & 7n)];
      if (number < last || number >= 2 ** 29 || ![0, 1, 2, 5].includes(type)) return null;
      if (isOrdered) last = number;
      const head = WIDTHS[type] ? [WIDTHS[type], afterTag] : readVarint(bytes, afterTag);
      if (!head) return null;
      const [size, start] = head;
      at = type === 0 ? start : start + Number(size);
      if (at > bytes.length) return null;
      const part = bytes.slice(start, at);
      if (type === 0) fields.push([number, BigInt.asIntN(64, size)]);
      else fields.push([number, type === 2 ? part : littleEndian(part)]);
    }
    return fields;
  }

  /** Return a Map by field number. A field that occurs repeatedly is an array. */
  tree(fields, depth = 1) {
    const found = new Map();
    for (const [number, value] of fields) {
      if (!found.has(number)) found.set(number, []);
      found.get(number).push(typeof value === "string" ? this.#guess(value, depth) : value);
    }
    return new Map([...found].map(([number, all]) => [number, all.length > 1 ? all : all[0]]));
  }

  #guess(bytes, depth) {
    const text = readableText(bytes);
    // The tag of field 1 is a line feed, so a message that starts with it can look like text.
    const fields = depth < DEPTH_MAX && (text === null || text[0] === "\n") && this.split(bytes);
    return fields ? this.tree(fields, depth + 1) : (text ?? new Binary(bytes));
  }
}
