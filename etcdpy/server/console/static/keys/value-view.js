// Displays a value as YAML, JSON, text or hexadecimal. A large value is shown in parts.

import { formatBytes } from "../lib/format.js";
import { html, useMemo, useState } from "../lib/preact.js";
import { Button, Segmented } from "../ui/components.js";
import { escapeBytes, readableText } from "./bytes.js";
import { formatJson, hexDump } from "./formats.js";
import { decodeObject, objectLines } from "./kubernetes.js";

const PART_CHARACTERS = 32 << 10;
const PART_HEX_BYTES = 4 << 10;
// Characters that are invisible, or that would change how the text around them is displayed.
const HIDDEN = /((?:(?![\n\t])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}])+)/u;
const JSON_PART = /("[^"\\]*(?:\\.[^"\\]*)*":?|-?\d[\d.eE+-]*|true|false|null)/;
const YAML_NAME = /^([ -]*)([\w./-]+:)(?= |$)/;
export const PHONE = "(max-width: 720px)";

function hiddenName(character) {
  if (character === "\r") return "CR";
  return `U+${character.codePointAt(0).toString(16).toUpperCase().padStart(4, "0")}`;
}

/** Return `text` with each hidden character replaced by its name. */
export function visibleText(text) {
  return text.split(HIDDEN).map((part, at) => {
    if (at % 2 === 0) return part;
    return html`<span class="keys-hidden">${[...part].map(hiddenName).join(" ")}</span>`;
  });
}

function colouredJson(text) {
  return text.split(JSON_PART).map((part, at) => {
    if (at % 2 === 0) return visibleText(part);
    let kind = part.startsWith('"') ? "string" : "literal";
    if (part.endsWith(":")) kind = "name";
    return html`<span class="keys-json-${kind}">${visibleText(part)}</span>`;
  });
}

function colouredYaml(text) {
  return text.split(/^/m).map((line) => {
    const [start, indent, name] = YAML_NAME.exec(line.trimEnd()) ?? [];
    if (!start) return line;
    return [indent, html`<span class="keys-json-name">${name}</span>`, line.slice(start.length)];
  });
}

/** Return whether Secrets among `values` are revealed, and a button. Other values mask them again. */
export function useReveal(...values) {
  const [revealed, setRevealed] = useState(null);
  const isRevealed = values.every((value, at) => value === revealed?.[at]);
  const button = html`
    <${Button} onClick=${() => setRevealed(isRevealed ? null : values)}>
      ${isRevealed ? "Mask Secret" : "Reveal Secret"}
    <//>
  `;
  return [isRevealed, button];
}

/** Return the forms that a value can be shown in, best first, as {name, label, source, render}. */
function formsOf(value, object, isRevealed) {
  const decoded = object && {
    name: "yaml",
    label: object.isEncrypted ? "Encrypted" : "YAML",
    source: objectLines(object, isRevealed).join("\n"),
    render: colouredYaml,
  };
  if (object?.isSecret && !isRevealed) return [decoded];
  const text = readableText(value);
  const json = formatJson(text);
  const width = matchMedia(PHONE).matches ? 8 : 16;
  const renderHex = (part, start) => hexDump(part, width, start);
  const renderEscaped = (part) => escapeBytes(part, { multiline: true });
  return [
    decoded,
    json !== null && { name: "json", label: "JSON", source: json, render: colouredJson },
    text !== null && { name: "text", label: "Text", source: text, render: visibleText },
    { name: "hex", label: "Hex", source: value, render: renderHex, size: PART_HEX_BYTES },
    text === null && {
      name: "escaped", label: "Escaped", source: value, render: renderEscaped, size: PART_HEX_BYTES,
    },
  ].filter(Boolean);
}

/** Children are further actions. */
export function ValueView({ value, children }) {
  const object = useMemo(() => decodeObject(value), [value]);
  const [isRevealed, revealButton] = useReveal(value);
  const forms = useMemo(() => formsOf(value, object, isRevealed), [value, isRevealed]);
  const [{ name, part }, setChoice] = useState({ name: null, part: 0 });
  const form = forms.find((each) => each.name === name) ?? forms[0];
  const size = form.size ?? PART_CHARACTERS;
  const parts = Math.ceil(form.source.length / size);
  const shown = Math.max(0, Math.min(part, parts - 1));
  const content = useMemo(
    () => form.render(form.source.slice(shown * size, (shown + 1) * size), shown * size),
    [form, shown],
  );
  const turn = (step) => setChoice({ name, part: (shown + step + parts) % parts });
  return html`
    <div class="keys-panel">
      <div class="keys-panel-bar">
        <div class="row">
          <${Segmented} label="Format" value=${form.name}
            options=${forms.map((each) => [each.name, each.label])}
            onChange=${(chosen) => setChoice({ name: chosen, part: 0 })} />
          ${object?.isSecret && revealButton}
          ${children}
        </div>
        ${parts > 1 && html`
          <span class="row num">
            <${Button} kind="quiet" icon="left" label="Previous part" onClick=${() => turn(-1)} />
            Part ${shown + 1} of ${parts}
            <${Button} kind="quiet" icon="right" label="Next part" onClick=${() => turn(1)} />
          </span>
        `}
        <span class="muted num">${formatBytes(value.length)}</span>
      </div>
      <pre class="keys-value is-${form.name}" dir="ltr" tabindex="0" role="region"
        aria-label="Value">${value ? content : html`<em class="muted">The value is empty.</em>`}</pre>
    </div>
  `;
}
