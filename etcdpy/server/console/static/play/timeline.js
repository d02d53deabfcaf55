// What has happened, newest first, and some experiments to try.

import { formatClock } from "../lib/format.js";
import { html } from "../lib/preact.js";
import { Card } from "../ui/components.js";

const EXPERIMENTS = [
  [
    "Kill the leader",
    "The others notice the closed connection and elect a leader for a new term. Restart the old " +
      "leader, and it catches up as a follower.",
  ],
  [
    "Pause the leader",
    "Its connections stay open, but the heartbeats stop. The first follower whose election timer " +
      "runs out becomes a candidate.",
  ],
  [
    "Isolate the leader, then write through it at once",
    "It appends the entry, but cannot commit it without a majority. Heal the network, and the new " +
      "leader's log overwrites that entry.",
  ],
  [
    "Wipe or damage a disk",
    "The member has forgotten its votes, so it rejoins under a new ID as a learner. It copies the " +
      "leader's log and is then promoted.",
  ],
];

export function Timeline({ events }) {
  return html`
    <div class="play-events" role="log" aria-label="Events" tabindex="0">
      <ol>
        ${events.toReversed().map((event) => html`
          <li key=${event.number} class=${event.kind}>
            <span>${event.text}</span>
            <time class="num">${formatClock(event.time_ms)}</time>
          </li>
        `)}
      </ol>
    </div>
  `;
}

export function Experiments() {
  return html`
    <${Card} title="Things to try">
      <ol class="play-experiments">
        ${EXPERIMENTS.map(([title, text]) => html`<li><h3>${title}</h3><p>${text}</p></li>`)}
      </ol>
    <//>
  `;
}
