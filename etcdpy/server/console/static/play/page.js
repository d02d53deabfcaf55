// The page of `etcdpy play`: it polls the playground's state and sends the user's actions.

import { request, target } from "../lib/api.js";
import { useLoad } from "../lib/polling.js";
import { html, useState } from "../lib/preact.js";
import { useStore } from "../lib/store.js";
import {
  Badge, Card, ErrorState, Icon, Loading, Notice, PageHeader, Segmented,
} from "../ui/components.js";
import { Action, Controls } from "./controls.js";
import { LogLegend, Logs } from "./logs.js";
import { ICONS, summarize } from "./model.js";
import { Picture } from "./picture.js";
import { Experiments, Timeline } from "./timeline.js";

// Several times per heartbeat, so that each one is drawn.
const POLL_MS = 170;
const SUBTITLE = "Three real members on this machine. Break them, and watch Raft recover.";

function Settings({ state, act }) {
  const { member } = useStore(target);
  const options = [[null, "Auto"], ...state.members.map(({ name }) => [name, name])];
  return html`
    <button type="button" class="play-switch" role="switch" aria-checked=${state.has_load}
      onClick=${() => act("load", { is_on: !state.has_load })}>
      Background load
    </button>
    <div class="row play-target">
      <span aria-hidden="true">Other pages use</span>
      <${Segmented} label="The member that the other pages use" options=${options} value=${member}
        onChange=${(name) => target.update({ member: name })} />
    </div>
  `;
}

export default function Page() {
  const [columnCount, setColumnCount] = useState(32);
  const [failure, setFailure] = useState(null);
  const { data: state, error, reload } = useLoad(
    (signal) => request(`play/state?columns=${Math.min(columnCount, 99)}`, { signal }),
    [columnCount],
    POLL_MS,
  );
  if (!state) {
    return html`
      <${PageHeader} title="Playground" subtitle=${SUBTITLE} />
      <${Card} flush>
        ${error ? html`<${ErrorState} error=${error} onRetry=${reload} />` : html`<${Loading} />`}
      <//>
    `;
  }
  function act(action, json = {}) {
    request(`play/${action}`, { json }).then(() => setFailure(null), setFailure);
  }
  const { members } = state;
  const summary = error ? { tone: "", text: "Last known state" } : summarize(members);
  const isSplit = members.some((member) => member.is_isolated);
  const heal = html`
    <${Action} kind=${isSplit ? "primary" : ""} isOff=${!isSplit} onClick=${() => act("heal")}>
      <${Icon} d=${ICONS.link} />Heal the network
    <//>
  `;
  return html`
    <${PageHeader} title="Playground" subtitle=${SUBTITLE}>
      <${Settings} state=${state} act=${act} />
    <//>
    ${error && html`
      <${Notice} tone="bad">The playground does not respond. Is <code>etcdpy play</code> still running?<//>
    `}
    ${failure && !error && html`<${Notice} tone="warn">${failure.message}<//>`}
    <div class="play-grid">
      <${Card} class="play-cluster" title="Cluster"
        actions=${html`<${Badge} tone=${summary.tone}>${summary.text}<//>`}>
        <${Picture} members=${members} />
      <//>
      <${Card} class="play-controls" title="Members" actions=${heal} flush>
        <${Controls} members=${members} act=${act} />
      <//>
      <${Card} class="play-log-card" title="Logs" note="Each entry shows the term that created it."
        actions=${html`<${LogLegend} />`}>
        <${Logs} members=${members} columns=${state.columns} onFit=${setColumnCount} />
      <//>
      <${Card} class="play-timeline" title="Timeline" note="Newest first" flush>
        <${Timeline} events=${state.events} />
      <//>
    </div>
    <${Experiments} />
  `;
}
