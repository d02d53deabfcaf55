// Converts between bytes, base64 and display text.
//
// Display text is unambiguous and cannot affect the text around it: printable UTF-8 is kept, a
// backslash is doubled, and every other byte is written as \xNN.

const ENCODER = new TextEncoder();
const DECODER = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
// Control, format (including bidirectional), private and unassigned characters, and separators.
const UNPRINTABLE = /(?! )[\\\p{C}\p{Z}]/gu;
// String.fromCharCode takes bytes as arguments, and the number of arguments is limited.
const CHUNK_BYTES = 8192;

export function toBytes(value) {
  return typeof value === "string" ? ENCODER.encode(value) : value;
}

/** Encodes bytes, or a string as UTF-8. */
export function toBase64(value) {
  const bytes = toBytes(value);
  let binary = "";
  for (let start = 0; start < bytes.length; start += CHUNK_BYTES) {
    binary += String.fromCharCode(...bytes.subarray(start, start + CHUNK_BYTES));
  }
  return btoa(binary);
}

/** The gateway omits empty fields, so undefined decodes to no bytes. */
export function fromBase64(text = "") {
  const binary = atob(text);
  const bytes = new Uint8Array(binary.length);
  for (let index = 0; index < binary.length; index++) bytes[index] = binary.charCodeAt(index);
  return bytes;
}

/** Returns the text that the bytes encode, or null if they are not valid UTF-8. */
export function decodeUtf8(bytes) {
  try {
    return DECODER.decode(bytes);
  } catch {
    return null;
  }
}

function escapeByte(byte) {
  return `\\x${byte.toString(16).padStart(2, "0")}`;
}

function escapeText(text, isMultiline) {
  return text.replace(UNPRINTABLE, (character) => {
    if (character === "\\") return "\\\\";
    if (isMultiline && (character === "\n" || character === "\t")) return character;
    return Array.from(ENCODER.encode(character), escapeByte).join("");
  });
}

function sequenceLength(leadByte) {
  if (leadByte >= 0xf0) return 4;
  if (leadByte >= 0xe0) return 3;
  return leadByte >= 0xc0 ? 2 : 1;
}

/** Returns bytes or a string as display text. `multiline` keeps line feeds and tabs. */
export function displayText(value, { multiline = false } = {}) {
  const text = typeof value === "string" ? value : decodeUtf8(value);
  if (text !== null) return escapeText(text, multiline);
  let result = "";
  for (let offset = 0; offset < value.length; ) {
    const length = sequenceLength(value[offset]);
    const character = decodeUtf8(value.subarray(offset, offset + length));
    result += character === null ? escapeByte(value[offset]) : escapeText(character, multiline);
    offset += character === null ? 1 : length;
  }
  return result;
}

/** Returns the `range_end` that selects all keys with the prefix. */
export function prefixEnd(prefix) {
  const last = prefix.findLastIndex((byte) => byte < 0xff);
  if (last < 0) return Uint8Array.of(0);
  const end = prefix.slice(0, last + 1);
  end[last] += 1;
  return end;
}
