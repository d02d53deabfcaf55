// "Copy as curl": commands for a POSIX shell that read a key, and write its exact value.

import { html, useRef, useState } from "../lib/preact.js";
import { findReporter, useReport } from "../lib/report.js";
import { loginFor, useSession } from "../lib/session.js";
import { Button, Dialog } from "../ui/components.js";
import { percentEncode, readableText } from "./bytes.js";
import { decodeObject } from "./kubernetes.js";
import { remainingTtl } from "./ttl.js";

/** Linux allows 128 KiB in one argument, and base64 adds a third. */
const INLINE_BYTES_MAX = 64 << 10;
// A terminal would act on these when they are pasted, or the reader would not see them.
const UNPASTABLE = /(?!\n)[\p{C}\p{Zl}\p{Zp}]/u;

function quote(text) {
  return /^[\w/.:@%+,-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

function v2Commands(base, key, record, login) {
  const { value } = record;
  const url = `${base}v2/raw${percentEncode(key)}`;
  const curl = `curl -fsS${login ? ` -u ${quote(login.user)}` : ""}`;
  const ttl = remainingTtl(record);
  const put = `${curl} ${quote(ttl ? `${url}?ttl=${ttl}` : url)}`;
  const read = `${curl} ${quote(url)}`;
  if (value.length > INLINE_BYTES_MAX) return [`${read} -o value.bin`, `${put} -T value.bin`];
  const text = readableText(value);
  if (text === null || UNPASTABLE.test(text)) {
    const saved = text === null ? `${read} -o value.bin` : read;
    return [saved, `echo ${btoa(value)} | base64 -d | ${put} -T -`];
  }
  // The member rejects a form that seems to hold an option, such as "a&ttl=1".
  const type = text.includes("=") ? " -H 'Content-Type: text/plain'" : "";
  return [read, `${put} -XPUT${type} --data-raw ${quote(text)}`];
}

function v3Commands(base, key, { value, lease }, login) {
  const token = login ? ` -H "Authorization: $TOKEN"` : "";
  const call = (name, fields) => {
    const body = JSON.stringify({ key: btoa(key), ...fields });
    return `curl -fsS${token} ${quote(`${base}v3/kv/${name}`)} -d ${quote(body)}`;
  };
  const isInline = value.length <= INLINE_BYTES_MAX;
  const kept = lease ? { ignore_lease: true } : {};
  return [call("range"), isInline && call("put", { value: btoa(value), ...kept })];
}

/** Return the client URL with a final slash. The playground's page has a port of its own. */
function useClientUrl() {
  const { info } = useSession();
  const { report } = useReport();
  const member = info.is_play && findReporter(report);
  return member ? `${member.client_urls[0]}/` : new URL("..", location.href).href;
}

export function Command({ title, text }) {
  const element = useRef();
  const [label, setLabel] = useState("Copy");
  async function copy() {
    try {
      await navigator.clipboard.writeText(text);
      setLabel("Copied");
    } catch {
      // A page without TLS has no clipboard API, except on loopback.
      getSelection().selectAllChildren(element.current);
      setLabel(document.execCommand("copy") ? "Copied" : "Press Ctrl+C");
    }
  }
  return html`
    <section class="keys-panel keys-command" aria-label=${title}>
      <div class="keys-panel-bar">
        <strong>${title}</strong>
        <${Button} aria-live="polite" onClick=${copy}>${label}<//>
      </div>
      <pre dir="ltr" ref=${element}>${text}</pre>
    </section>
  `;
}

export function CurlDialog({ openKey: { source: { api }, key, record }, onClose }) {
  const login = loginFor(useSession(), api);
  const base = useClientUrl();
  // The commands do not follow live updates, which would change them while they are being copied.
  const [[read, write]] = useState(() => {
    const commands = (api === "v2" ? v2Commands : v3Commands)(base, key, record, login);
    return decodeObject(record.value)?.isSecret ? commands.slice(0, 1) : commands;
  });
  const notes = [
    api === "v3" && "The v3 API takes and returns keys and values in base64.",
    login && (api === "v2" ? "curl asks for your password." : "Set TOKEN from /v3/auth/authenticate."),
    base.startsWith("https:") && "Add --cacert, --cert and --key if the member needs them.",
  ].filter(Boolean);
  return html`
    <${Dialog} title="Copy as curl" onClose=${onClose}>
      <div class="stack">
        <${Command} title="Read this key" text=${read} />
        ${write && html`<${Command} title="Write this value" text=${write} />`}
        ${notes.length > 0 && html`<p class="muted">${notes.join(" ")}</p>`}
      </div>
    <//>
  `;
}
