// What the parts of the page derive from the playground's state.

const TERM_COLOURS = 6;

export const ICONS = {
  power: "M8 1.8v6M4.6 3.9a5.4 5.4 0 1 0 6.8 0",
  cut: "M6.5 11.5l-1 1a2.1 2.1 0 0 1-3-3l2-2m5-3 1-1a2.1 2.1 0 0 1 3 3l-2 2M5.5 2v2M2 5.5h2m6.5 8.5v-2m3.5-1.5h-2",
  link: "M7 9a2.5 2.5 0 0 0 3.6 0l2.4-2.4A2.5 2.5 0 0 0 9.4 3l-.7.7M9 7a2.5 2.5 0 0 0-3.6 0L3 9.4A2.5 2.5 0 0 0 6.6 13l.7-.7",
  wipe: "M2.5 4h11M6 4V2.2h4V4M4 4l.6 9.8h6.8L12 4M6.7 6.8v4.4m2.6-4.4v4.4",
  damage: "M9 1.5 3.5 9h4l-.5 5.5L12.5 7h-4z",
  write: "m2.5 13.5.7-3.2 7.8-7.8 2.5 2.5-7.8 7.8zM9.5 4l2.5 2.5",
};

/** Returns the CSS class that sets the colour of a term. */
export function termClass(term) {
  return `play-term-${term % TERM_COLOURS}`;
}

export function isRunning(member) {
  return member.state === "running";
}

/** Returns whether a member takes part in Raft, or would if it were not paused. */
export function isLoaded(member) {
  return member.state !== "stopped" && member.state !== "waiting";
}

/** Returns "up", "connecting", "paused", "down" or "cut" for the link between two members. */
export function linkState(a, b) {
  if (a.is_isolated || b.is_isolated) return "cut";
  if (!isLoaded(a) || !isLoaded(b)) return "down";
  if (a.state === "paused" || b.state === "paused") return "paused";
  return a.name in b.received && b.name in a.received ? "up" : "connecting";
}

/** Returns whether `member` is receiving the heartbeats of `leader`. */
export function follows(member, leader) {
  return (
    leader.role === "leader" &&
    member.leader === leader.name &&
    member.term === leader.term &&
    linkState(member, leader) === "up"
  );
}

/** Returns a member's role, or its state if it is not running. */
export function roleText(member) {
  return isRunning(member) ? member.role : member.state;
}

/** Returns the tone and the sentence that say whether the cluster can commit writes. */
export function summarize(members) {
  const able = members.filter((one) => isRunning(one) && !one.is_isolated && !one.repair);
  const leader = able.find((one) => able.some((other) => other !== one && follows(other, one)));
  if (able.length < 2) {
    return { tone: "bad", text: "No majority: writes fail" };
  }
  if (!leader) return { tone: "warn", text: "Waiting for an election" };
  return { tone: "ok", text: `${leader.name} leads term ${leader.term} with ${able.length} of 3` };
}
