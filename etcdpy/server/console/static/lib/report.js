// Polls the activity report once a second for the whole page, and accumulates its history.

import { ApiError, request, target } from "./api.js";
import { expireSession } from "./login.js";
import { poll, useLoad } from "./polling.js";
import { hasIdentity, needsLogin, session, setCredentials } from "./session.js";
import { Store, useStore } from "./store.js";

const INTERVAL_MS = 1000;
// A paused member accepts connections but never responds, so only a timeout detects it.
const TIMEOUT_MS = 4000;
// How soon the page notices that authentication was enabled or disabled, if nothing fails first.
const SESSION_INTERVAL_MS = 15000;
const HISTORY_POINTS_MAX = 300;
// The newest points are requested again, because another member's share can arrive late.
const OVERLAP_POINTS = 3;
// The finest step of a past period.
const PERIOD_INTERVAL_MS = 10000;
const EMPTY = { report: null, history: [], error: null, updatedMs: 0 };

const reports = new Store(EMPTY);
let sessionLoadedMs = 0;

/** The member sorts clients and prefixes by `sort`, and returns the first `limit` of each. */
export const DEFAULT_ROWS = { sort: "requests", limit: 20 };
export const rowQuery = new Store(DEFAULT_ROWS);

/** Returns {report, history, error, updatedMs}. After an error, `report` is the last good one. */
export function useReport() {
  return useStore(reports);
}

/** Returns the member that has made a report. In `etcdpy play`, it changes while the page is open. */
export function findReporter(report) {
  return report?.members.find(({ id }) => id === report.member_id);
}

export function isLeaderless(report) {
  const member = findReporter(report);
  return Boolean(member) && !member.leader;
}

/**
 * Returns {report, error, reload} for a past period, or no report without `since`.
 * `since` and `until` are Unix times in milliseconds; a negative one is relative to now.
 */
export function usePeriod({ since, until, sort = DEFAULT_ROWS.sort, limit = 1 }) {
  const { epoch } = useStore(session);
  const { member } = useStore(target);
  const key = JSON.stringify([since, until, epoch, member]);
  async function load(signal) {
    if (!since) return null;
    const query = new URLSearchParams({ since, until: until || 0, sort, limit });
    const report = await request(`report?${query}`, { signal, timeoutMs: TIMEOUT_MS });
    if (!report.period) throw new ApiError("This member's release keeps no past periods", 501);
    return { key, report };
  }
  const intervalMs = since && !until ? PERIOD_INTERVAL_MS : 0;
  const { data, error, isLoading, reload } = useLoad(load, [key, sort, limit], intervalMs);
  return { report: data?.key === key ? data.report : null, error: isLoading ? null : error, reload };
}

function mergeHistory(old, recent) {
  const startMs = recent[0]?.time_ms ?? Infinity;
  const merged = [...old.filter((point) => point.time_ms < startMs), ...recent];
  return merged.slice(-HISTORY_POINTS_MAX);
}

async function loadSession(options) {
  const info = await request("session", options);
  sessionLoadedMs = Date.now();
  if (JSON.stringify(info) === JSON.stringify(session.state.info)) return;
  session.update({ info });
  const { v3, isExpired } = session.state;
  if (!info.v3.has_auth && (v3 || isExpired)) setCredentials({ v3: null });
}

async function refresh(signal) {
  const options = { signal, timeoutMs: TIMEOUT_MS };
  const { report: last, history, error: lastError, updatedMs } = reports.state;
  try {
    const isSessionOld = Date.now() - sessionLoadedMs > SESSION_INTERVAL_MS;
    if (!last || lastError || isSessionOld) await loadSession(options);
    if (needsLogin(session.state)) {
      if (lastError) reports.update({ error: null });
      return;
    }
    if (session.state.info.v3.has_auth && !hasIdentity(session.state)) {
      // The member would reject the request, and record that in its audit log every second.
      throw new ApiError("Log in to see the report", 401);
    }
    const missed = Math.max(0, Math.ceil((Date.now() - updatedMs) / INTERVAL_MS));
    const count = Math.min(HISTORY_POINTS_MAX, missed + OVERLAP_POINTS);
    const query = new URLSearchParams({ history: count, ...rowQuery.state });
    const report = await request(`report?${query}`, options);
    report.advice.push(...report.other_problems);
    if (signal.aborted) return;
    // The password has changed. Sending it again would cost the member a hash each time.
    if (session.state.v2 && report.v2_user === "") return void expireSession();
    const merged = mergeHistory(history, report.history ?? []);
    reports.update({ report, history: merged, error: null, updatedMs: Date.now() });
  } catch (error) {
    if (signal.aborted) return;
    if (error.status === 401 && session.state.v2 && !session.state.v3) return void expireSession();
    reports.update(error.isDenied ? { ...EMPTY, error } : { error });
  }
}

/** Starts polling. Polling starts again without the old data when the user or member changes. */
export function startReports() {
  let stop = poll(refresh, INTERVAL_MS);
  let { epoch } = session.state;
  function pollAgain() {
    stop();
    stop = poll(refresh, INTERVAL_MS);
  }
  function restart() {
    reports.update(EMPTY);
    pollAgain();
  }
  rowQuery.subscribe(pollAgain);
  target.subscribe(restart);
  session.subscribe((state) => {
    if (state.epoch === epoch) return;
    epoch = state.epoch;
    restart();
  });
}
