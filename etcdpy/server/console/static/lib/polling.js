// Loads data once or repeatedly. Nothing is polled while the tab is hidden.

import { useCallback, useEffect, useState } from "./preact.js";

const RETRY_MS = 3000;

/**
 * Calls the async function `step(signal)` every `intervalMs` while the tab is visible.
 * Calls never overlap. Returns a function that stops polling and cancels the current call.
 */
export function poll(step, intervalMs) {
  const controller = new AbortController();
  const { signal } = controller;
  let timer = null;
  let isRunning = false;
  async function run() {
    clearTimeout(timer);
    if (isRunning || document.hidden || signal.aborted) return;
    isRunning = true;
    const startMs = performance.now();
    try {
      await step(signal);
    } finally {
      isRunning = false;
      timer = setTimeout(run, intervalMs - (performance.now() - startMs));
    }
  }
  document.addEventListener("visibilitychange", run, { signal });
  run();
  return () => controller.abort();
}

/**
 * Returns {data, error, isLoading, reload} for the async function `load(signal)`.
 * It loads again when `dependencies` change, and every `intervalMs` if that is given.
 * The last data is kept during a reload and after an error. A transient error is retried.
 */
export function useLoad(load, dependencies, intervalMs = 0) {
  const [state, setState] = useState({ data: null, error: null, isLoading: true });
  const [attempt, setAttempt] = useState(0);
  useEffect(() => {
    async function step(signal) {
      const result = await load(signal).then(
        (data) => ({ data, error: null }),
        (error) => ({ error }),
      );
      if (!signal.aborted) setState((old) => ({ ...old, ...result, isLoading: false }));
    }
    setState((old) => ({ ...old, isLoading: true }));
    if (intervalMs) return poll(step, intervalMs);
    const controller = new AbortController();
    step(controller.signal);
    return () => controller.abort();
  }, [...dependencies, attempt]);
  const reload = useCallback(() => setAttempt((count) => count + 1), []);
  const isVisible = useIsVisible();
  useEffect(() => {
    if (intervalMs || !isVisible || state.isLoading || !state.error?.isTransient) return;
    const timer = setTimeout(reload, RETRY_MS);
    return () => clearTimeout(timer);
  }, [state, isVisible]);
  return { ...state, reload };
}

/** Returns whether the tab is visible. */
export function useIsVisible() {
  const [isVisible, setIsVisible] = useState(!document.hidden);
  useEffect(() => {
    const update = () => setIsVisible(!document.hidden);
    document.addEventListener("visibilitychange", update);
    return () => document.removeEventListener("visibilitychange", update);
  }, []);
  return isVisible;
}
