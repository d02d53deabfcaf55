// The members: a diagram of who follows the leader, and each member's state.

import { formatCount, formatRate } from "../../lib/format.js";
import { html } from "../../lib/preact.js";
import { Badge, Card, Icon, Name } from "../../ui/components.js";
import { findLeader, memberHealth } from "./health.js";

const WIDTH = 320;
const HEIGHT = 196;
const NODE_RADIUS = 19;
const LABEL_LENGTH_MAX = 11;

export function memberName(member) {
  return member.name || member.id; // A member has no name until it has started once.
}

/** Places the leader at the top, and the other members in a row below it. */
function arrange(members, leader) {
  const others = members.filter((member) => member !== leader);
  return members.map((member) => {
    if (member === leader) return { member, x: WIDTH / 2, y: others.length ? 42 : HEIGHT / 2 };
    const x = (WIDTH * (others.indexOf(member) + 0.5)) / others.length;
    return { member, x, y: leader ? 140 : HEIGHT / 2 };
  });
}

function Node({ member, x, y, isLeader }) {
  const { tone } = memberHealth(member);
  const name = [...memberName(member)];
  const label = name.length > LABEL_LENGTH_MAX ? ["…", ...name.slice(1 - LABEL_LENGTH_MAX)] : name;
  const icon = isLeader ? "leader" : { ok: "check", warn: "warn", bad: "close" }[tone];
  return html`
    <g class="node ${isLeader ? "is-leader" : tone}" transform="translate(${x} ${y})">
      ${isLeader && html`<circle class="node-halo" r=${NODE_RADIUS + 7} />`}
      <circle r=${NODE_RADIUS} />
      <foreignObject x="-8" y="-8" width="16" height="16"><${Icon} name=${icon} /></foreignObject>
      <text x=${isLeader ? 35 : 0} y=${isLeader ? 4 : 37}>${label.join("")}</text>
    </g>
  `;
}

function Diagram({ members, leader }) {
  const nodes = arrange(members, leader);
  const top = nodes.find(({ member }) => member === leader);
  const links = top ? nodes.filter((node) => node !== top) : [];
  return html`
    <div class="diagram">
      <svg viewBox="0 0 ${WIDTH} ${HEIGHT}" aria-hidden="true">
        ${links.map(({ member, x, y }) => html`
          <path class=${member.leader === leader.id ? "link" : "link is-broken"}
            d="M${top.x} ${top.y}v${NODE_RADIUS}C${top.x} ${y - 30} ${x} ${top.y + 36} ${x} ${y - NODE_RADIUS}" />
        `)}
        ${nodes.map((node) => html`<${Node} ...${node} isLeader=${node === top} />`)}
      </svg>
    </div>
  `;
}

function Member({ member }) {
  const { tone, text } = memberHealth(member);
  const details = [`ID ${member.id}`, ...member.client_urls, member.version].filter(Boolean);
  return html`
    <li class="member">
      <div class="member-title">
        <strong><${Name} text=${memberName(member)} /></strong>
        <span class="member-role ${member.role}" title=${details.join("\n")}>
          ${member.error ? "" : member.role}
        </span>
        <${Badge} tone=${tone}>${text}<//>
      </div>
      ${!member.error && html`
        <dl class="member-facts num">
          <div><dt>Term</dt><dd>${formatCount(member.term)}</dd></div>
          <div><dt>Lag</dt><dd>${formatCount(member.lag)}</dd></div>
          <div><dt>Index</dt><dd>${formatCount(member.applied)}</dd></div>
          <div><dd>${formatRate(member.requests_per_s)}</dd><dt>req/s</dt></div>
        </dl>
      `}
      ${member.detail && html`<p class="member-detail"><bdi dir="ltr">${member.detail}</bdi></p>`}
    </li>
  `;
}

/** A machine that has asked to join, and is not a member yet. */
function Joiner({ joiner }) {
  return html`
    <li class="member">
      <div class="member-title">
        <strong><${Name} text=${joiner.name || "A machine"} /></strong>
        <span class="member-role"><${Name} text=${joiner.peer_url} /></span>
        <${Badge} tone="warn">Joining<//>
      </div>
      <p class="member-detail"><bdi dir="ltr">${joiner.reason}</bdi></p>
    </li>
  `;
}

export function Members({ report }) {
  const members = report.members.toSorted((a, b) => memberName(a).localeCompare(memberName(b)));
  return html`
    <${Card} title="Members" class="members" flush>
      <${Diagram} members=${members} leader=${findLeader(members)} />
      <ul>
        ${members.map((member) => html`<${Member} key=${member.id} member=${member} />`)}
        ${report.joiners.map((joiner) => html`<${Joiner} joiner=${joiner} />`)}
      </ul>
    <//>
  `;
}
