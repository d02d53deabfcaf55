// The buttons that inject faults into each member and write through it.

import { request } from "../lib/api.js";
import { html, useEffect, useState } from "../lib/preact.js";
import { Badge, Button, Icon } from "../ui/components.js";
import { ICONS, isRunning, roleText, termClass } from "./model.js";

const OUTCOMES = {
  acknowledged: { tone: "ok", icon: "ok" },
  rejected: { tone: "bad", icon: "bad" },
  unknown: { tone: "warn", icon: "warn" },
  pending: { tone: "", icon: "clock" },
};
const TONES = { leader: "accent", stopped: "bad", paused: "warn", waiting: "warn", learner: "warn" };

/** A button that keeps the keyboard focus when it becomes unavailable, unlike a disabled one. */
export function Action({ isOff, onClick, children, ...rest }) {
  return html`
    <${Button} aria-disabled=${Boolean(isOff)} onClick=${() => isOff || onClick()} ...${rest}>
      ${children}
    <//>
  `;
}

function Member({ member, act, pair }) {
  const [result, setResult] = useState(null);
  const { name, state } = member;
  useEffect(() => setResult(null), [member.repair]); // the progress of a repair is newer
  async function write() {
    setResult({ outcome: "pending", text: `Waiting for ${name} to acknowledge the write…` });
    const written = request("play/write", { json: { member: name, ...pair } });
    setResult(await written.catch((error) => ({ outcome: "unknown", text: error.message })));
  }
  const fault = (text, icon, options) => html`
    <${Action} label="${text} ${name}" onClick=${() => act(text.toLowerCase(), { member: name })}
      ...${options}>
      <${Icon} ...${icon} />${text}
    <//>
  `;
  const shown = result ?? (member.repair && { outcome: "pending", text: member.repair });
  const outcome = OUTCOMES[shown?.outcome];
  return html`
    <div class="play-member" role="group" aria-label=${name}>
      <div class="row">
        <span class="play-swatch ${termClass(member.term)} ${isRunning(member) ? "" : "off"}" />
        <h3>${name}</h3>
        <${Badge} tone=${TONES[roleText(member)]} icon=${null}>${roleText(member)}<//>
        ${member.is_isolated && html`<${Badge} tone="bad" icon=${null}>isolated<//>`}
        <span class="play-endpoint mono">${new URL(member.client_url).host}</span>
      </div>
      <div class="play-buttons">
        ${state === "stopped"
          ? fault("Restart", { name: "refresh" }, { kind: "primary" })
          : fault("Kill", { d: ICONS.power }, { kind: "danger" })}
        ${state === "paused"
          ? fault("Resume", { name: "play" }, { kind: "primary" })
          : fault("Pause", { name: "pause" }, { isOff: !isRunning(member) })}
        ${fault("Isolate", { d: ICONS.cut }, { isOff: member.is_isolated })}
        ${fault("Wipe", { d: ICONS.wipe }, { title: "Delete its data and restart it" })}
        ${fault("Damage", { d: ICONS.damage }, { title: "Corrupt its log and restart it" })}
        <${Action} label="Write through ${name}" isOff=${result?.outcome === "pending"} onClick=${write}>
          <${Icon} d=${ICONS.write} />Write
        <//>
      </div>
      <p class="play-result ${outcome?.tone ?? ""}" role="status">
        ${shown && html`<${Icon} name=${outcome.icon} /><span>${shown.text}</span>`}
      </p>
    </div>
  `;
}

export function Controls({ members, act }) {
  const [pair, setPair] = useState({ key: "/play/message", value: "hello" });
  const field = (name, label) => html`
    <label class="field">
      ${label}
      <input class="input mono" value=${pair[name]} maxlength="1000" spellcheck=${false}
        autocapitalize="none" onInput=${(event) => setPair({ ...pair, [name]: event.target.value })} />
    </label>
  `;
  return html`
    ${members.map((one) => html`<${Member} key=${one.name} member=${one} act=${act} pair=${pair} />`)}
    <div class="play-pair">${field("key", "Key to write")}${field("value", "Value")}</div>
  `;
}
