// Keeps the open key and the tree up to date at a limited cost to the member.
//
// Once a second the page reads the store's revision, and if that has changed, it reads again what
// is in view. A watch only makes this happen sooner, so a lost event never leaves the page wrong.
// There is at most one watch, because a browser allows six connections per member across tabs.

import { isThrottled } from "../lib/api.js";
import { spentMs } from "./transport.js";

const POLL_MS = 1000;
const BUSY_POLL_MS = 2000;
/** Each denied request is logged and audited, so one is repeated only rarely. */
export const DENIED_RETRY_MS = 60_000;
const EVENT_DELAY_MS = 100;
/** Refreshing the key and the tree may each use this share of one of the member's cores. */
const CORE_SHARE = 0.004;
/** The member's time that a quiet page can save up, so that single changes appear at once. */
const BURST_MS = 60;
/** Above any of these rates the cluster counts as busy, and nothing is watched for a while. */
const REVISIONS_PER_S_MAX = 200;
const EVENTS_PER_S_MAX = 20;
const EVENT_BYTES_PER_S_MAX = 256 << 10;
const BUSY_MS = 15_000;

/** Something to refresh, with a token bucket of the member's time. */
class Job {
  constructor({ run, needsRetry = () => false }) {
    Object.assign(this, { run, needsRetry });
    this.revision = null;
    this.creditMs = BURST_MS;
    this.creditedMs = performance.now();
  }

  async runIfDue(revision, signal) {
    const now = performance.now();
    this.creditMs = Math.min(BURST_MS, this.creditMs + (now - this.creditedMs) * CORE_SHARE);
    this.creditedMs = now;
    if (this.needsRetry()) this.revision = null;
    if (revision === this.revision || this.creditMs <= 0 || signal.aborted) return;
    const before = spentMs();
    await this.run(signal, revision);
    // What the user loads meanwhile is counted too, so the debt is limited.
    this.creditMs = Math.max(this.creditMs - (spentMs() - before), -4 * BURST_MS);
    if (!signal.aborted) this.revision = revision;
  }
}

export class LiveUpdates {
  /**
   * `refreshers` are {run, needsRetry}: the async function `run(signal, revision)`, and optionally
   * whether to call it although the revision is unchanged. `targets` returns what to watch as
   * {key, spans}.
   * `onMode` receives "live", "slow" or "offline" after each round, and with "offline" the error.
   */
  constructor(source, refreshers, targets, onMode) {
    Object.assign(this, { source, targets, onMode });
    this.jobs = refreshers.map((refresher) => new Job(refresher));
    this.busyUntilMs = 0;
    this.retryWatchMs = 0;
    this.hasPolled = false;
    this.hasEvents = false;
    this.running = null;
    this.watching = null;
    this.wake = () => {};
  }

  /** Run while the tab is visible. Return a function that stops. */
  start() {
    const follow = () => (document.hidden ? this.pause() : this.resume());
    document.addEventListener("visibilitychange", follow);
    follow();
    return () => {
      document.removeEventListener("visibilitychange", follow);
      this.pause();
    };
  }

  resume() {
    if (this.running) return;
    this.running = new AbortController();
    this.loop(this.running.signal);
  }

  pause() {
    this.running?.abort();
    this.running = null;
    this.unwatch();
    this.wake();
  }

  get isBusy() {
    return performance.now() < this.busyUntilMs;
  }

  setBusy() {
    this.busyUntilMs = performance.now() + BUSY_MS;
    this.unwatch();
  }

  async loop(signal) {
    let last = null;
    while (!signal.aborted) {
      this.hasEvents = false;
      if (isThrottled()) {
        // Under a low rate limit, polling alone would use up what the user's requests need.
        this.onMode("slow");
        await this.sleep(POLL_MS);
        continue;
      }
      let pauseMs = null;
      try {
        const now = { revision: await this.source.revision(), ms: performance.now() };
        if (last) {
          const seconds = Math.max(1, (now.ms - last.ms) / 1000);
          if (Number(now.revision - last.revision) / seconds > REVISIONS_PER_S_MAX) this.setBusy();
        }
        // The first watch waits for a measured rate, so that it is never opened into a flood.
        if (last && !signal.aborted) this.watch();
        last = now;
        // The page has just loaded what it shows, so the first round refreshes nothing.
        for (const job of this.hasPolled ? this.jobs : []) await job.runIfDue(now.revision, signal);
        const isBehind = this.hasPolled && this.jobs.some((job) => job.revision !== now.revision);
        this.hasPolled = true;
        if (!signal.aborted) this.onMode(this.isBusy || isBehind ? "slow" : "live");
      } catch (error) {
        if (error.isDenied) pauseMs = DENIED_RETRY_MS;
        if (!signal.aborted) this.onMode("offline", error);
        for (const job of this.jobs) job.revision = null;
      }
      if (!signal.aborted) await this.sleep(pauseMs ?? (this.isBusy ? BUSY_POLL_MS : POLL_MS));
    }
  }

  sleep(pollMs) {
    return new Promise((resolve) => {
      setTimeout(resolve, this.hasEvents ? EVENT_DELAY_MS : pollMs);
      this.wake = () => setTimeout(resolve, EVENT_DELAY_MS);
    });
  }

  watch() {
    const targets = this.targets();
    const name = JSON.stringify(targets);
    if (this.isBusy || name === this.watching?.name) return;
    this.unwatch();
    if (performance.now() < this.retryWatchMs || !(targets.key || targets.spans.length)) return;
    const watching = (this.watching = { name, stop: new AbortController() });
    let second = { startMs: 0 };
    const onEvents = (count, size) => {
      const now = performance.now();
      if (now - second.startMs > 1000) second = { startMs: now, count: 0, size: 0 };
      second.count += count;
      second.size += size;
      if (second.count > EVENTS_PER_S_MAX || second.size > EVENT_BYTES_PER_S_MAX) this.setBusy();
      this.hasEvents = true;
      this.wake();
    };
    // Polling continues after a failure, and reports it if the member is unreachable.
    const onEnd = () => {
      if (this.watching !== watching) return;
      this.watching = null;
      this.retryWatchMs = performance.now() + BUSY_MS;
    };
    this.source.watch(targets, onEvents, watching.stop.signal).then(onEnd, onEnd);
  }

  unwatch() {
    this.watching?.stop.abort();
    this.watching = null;
  }
}
