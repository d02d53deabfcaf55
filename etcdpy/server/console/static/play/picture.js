// The picture of the three members and the links between them.

import { html, useRef } from "../lib/preact.js";
import { follows, isLoaded, isRunning, linkState, roleText, termClass } from "./model.js";

const RADIUS = 38;
const RING = RADIUS + 7;
const PLACES = [
  { x: 200, y: 98, isTop: true },
  { x: 76, y: 272 },
  { x: 324, y: 272 },
];
const PAIRS = [[0, 1], [0, 2], [1, 2]];
const CROWN = "M-8 5-9.5-5-4-1 0-7.5 4-1 9.5-5 8 5z";
// Longer than the animation of a dot and its delay in play.css.
const DOT_LIFE_MS = 800;
// Counts that are older than this, as after a hidden tab, do not describe current traffic.
const COUNTS_LIFE_MS = 2000;

/** Returns a dot for each direction in which a member has just received messages. */
function useDots(members) {
  const memory = useRef({ members, atMs: 0, dots: [], serial: 0 }).current;
  if (memory.members === members) return memory.dots;
  const nowMs = performance.now();
  memory.dots = memory.dots.filter((dot) => nowMs - dot.atMs < DOT_LIFE_MS);
  members.forEach((receiver, position) => {
    const before = memory.members[position].received;
    for (const [from, count] of Object.entries(receiver.received)) {
      if (count > before[from] && nowMs - memory.atMs < COUNTS_LIFE_MS) {
        memory.dots.push({ id: memory.serial++, from, to: receiver.name, atMs: nowMs });
      }
    }
  });
  Object.assign(memory, { members, atMs: nowMs });
  return memory.dots;
}

/** Returns the visible length of a link, and the transform that puts it along the x axis. */
function axis(from, to) {
  const [dx, dy] = [to.x - from.x, to.y - from.y];
  const gap = RING + 6;
  const degrees = (Math.atan2(dy, dx) * 180) / Math.PI;
  return {
    length: Math.hypot(dx, dy) - 2 * gap,
    transform: `translate(${from.x} ${from.y}) rotate(${degrees}) translate(${gap})`,
  };
}

/** The messages in one direction of a working link. */
function Traffic({ from, to, dots }) {
  const { length, transform } = axis(from.place, to.place);
  const [kind, radius] = to.role === "leader" ? ["response", 3.5] : ["request", 5];
  return html`
    <g transform=${transform} class=${termClass(from.term)} style=${{ "--length": `${length}px` }}>
      ${follows(to, from) && html`<path class="play-arrow" d="M0 0H${length}m-7-5 7 5-7 5" />`}
      <g>
        ${dots
          .filter((dot) => dot.from === from.name && dot.to === to.name)
          .map(({ id }) => html`<circle key=${id} class="play-dot ${kind}" r=${radius} />`)}
      </g>
    </g>
  `;
}

function Link({ a, b, dots }) {
  const state = linkState(a, b);
  const { length, transform } = axis(a.place, b.place);
  const middle = `translate(${(a.place.x + b.place.x) / 2} ${(a.place.y + b.place.y) / 2})`;
  const mark = { cut: "m-4-4 8 8m0-8-8 8", paused: "M-2.5-4v8m5-8v8" }[state];
  return html`
    <g class="play-link ${state}">
      <path class="play-wire" transform=${transform} d="M0 0H${length}" />
      ${mark && html`<g class="play-mark" transform=${middle}><circle r="11" /><path d=${mark} /></g>`}
      ${state === "up" && html`
        <${Traffic} from=${a} to=${b} dots=${dots} />
        <${Traffic} from=${b} to=${a} dots=${dots} />
      `}
    </g>
  `;
}

function voteText(member) {
  if (member.repair) return member.role === "learner" ? "cannot vote yet" : "has no data";
  if (!isRunning(member)) return `was ${member.role}`;
  if (!member.vote) return "has not voted";
  return `voted for ${member.vote === member.name ? "itself" : member.vote}`;
}

function Node({ member }) {
  const { x, y, isTop } = member.place;
  const isLeader = member.role === "leader" && member.state !== "stopped";
  const hasTimer = member.role !== "leader" && isLoaded(member) && !member.repair;
  const labelY = isTop ? -RING - 27 : RING + 21;
  return html`
    <g class="play-node ${member.role} ${member.state} ${termClass(member.term)}"
      transform="translate(${x} ${y})">
      <circle class="play-track" r=${RING} />
      ${hasTimer && html`
        <circle class="play-timer" r=${RING} pathLength="1" transform="rotate(-90)"
          style=${{ strokeDashoffset: `${1 - member.timer}px` }} />
      `}
      <circle class="play-disc" r=${RADIUS} />
      ${isLeader && html`<path class="play-crown" transform="translate(0 -21) scale(.85)" d=${CROWN} />`}
      <text class="play-node-name" y=${isLeader ? 6 : 1}>${member.name}</text>
      <text class="play-node-term" y=${isLeader ? 22 : 18}>term ${member.term}</text>
      <text class="play-node-role" y=${labelY}>${roleText(member)}</text>
      <text class="play-node-vote" y=${labelY + 16}>${voteText(member)}</text>
    </g>
  `;
}

export function Picture({ members }) {
  const dots = useDots(members);
  const placed = members.map((member, position) => ({ ...member, place: PLACES[position] }));
  const description = members
    .map((one) => {
      const isolated = one.is_isolated ? ", isolated" : "";
      return `${one.name}: ${roleText(one)} in term ${one.term}, ${voteText(one)}${isolated}.`;
    })
    .join(" ");
  return html`
    <svg class="play-picture" viewBox="0 10 400 350" role="img" aria-label=${description}>
      ${PAIRS.map(([a, b]) => html`<${Link} a=${placed[a]} b=${placed[b]} dots=${dots} />`)}
      ${placed.map((member) => html`<${Node} member=${member} />`)}
    </svg>
    <ul class="play-legend">
      <li class="play-moving"><span class="play-key-dot" />Heartbeat or entries</li>
      <li class="play-moving"><span class="play-key-dot response" />Response</li>
      <li><span class="play-key-ring" />Election timer</li>
    </ul>
  `;
}
