// Sends requests to the member under api/, with the user's credentials.

import { Store } from "./store.js";
import { session, setCredentials } from "./session.js";

// Longer than the member's own request timeout, so that its more specific error arrives first.
const TIMEOUT_MS = 15000;
const GRPC_PERMISSION_DENIED = 7;
const GRPC_UNAUTHENTICATED = 16;
const STALE_TOKEN = /invalid auth token|revision of auth store is old/;

/** `member` selects the member that `etcdpy play` forwards requests to. */
export const target = new Store({ member: null });

export class ApiError extends Error {
  /** `status` is the HTTP status, or 0 if no response arrived. */
  constructor(message, status = 0, body = null) {
    super(message);
    this.name = "ApiError";
    this.status = status;
    this.body = body;
    this.code = body?.errorCode ?? body?.code ?? body?.grpc_code ?? null;
  }

  get isUnreachable() {
    return this.status === 0 || this.status === 502;
  }

  /** Whether the request needs a login or more permissions. */
  get isDenied() {
    return (
      this.status === 401 ||
      this.code === GRPC_PERMISSION_DENIED ||
      this.code === GRPC_UNAUTHENTICATED ||
      /user name is empty|permission denied/.test(this.message)
    );
  }
}

function parseJson(text) {
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}

/** Builds the error for a response, and ends the v3 login if its token was rejected. */
function rejection(status, text, login) {
  const parsed = parseJson(text);
  const body = parsed?.error?.message ? parsed.error : parsed;
  const message = body?.message ?? body?.error ?? (text.trim().slice(0, 200) || `HTTP ${status}`);
  if (login && login === session.state.v3 && STALE_TOKEN.test(message)) {
    setCredentials({ v3: null, isExpired: true });
  }
  return new ApiError(String(message), status, body);
}

/** Turns a network failure into an ApiError. The caller's own cancellation passes unchanged. */
async function overNetwork(promise) {
  try {
    return await promise;
  } catch (error) {
    if (error.name === "AbortError") throw error;
    const isLate = error.name === "TimeoutError";
    throw new ApiError(isLate ? "The member did not respond in time" : "The member is unreachable");
  }
}

function credentialHeaders(path) {
  const { v2, v3 } = session.state;
  if (path.startsWith("v2/")) return v2 ? { Authorization: v2.authorization } : {};
  if (path === "session" || path === "v3/auth/authenticate") return {};
  return {
    ...(v3 && { Authorization: v3.token }),
    ...(v2 && path.startsWith("report") && { "X-Etcdpy-V2-Authorization": v2.authorization }),
  };
}

/** Returns the successful Response for a path under api/. A `timeoutMs` of 0 waits forever. */
export async function send(path, options = {}) {
  const { method, json, form, headers, signal, timeoutMs = TIMEOUT_MS } = options;
  const login = session.state.v3;
  const body = options.body ?? (form ? parameters(form) : JSON.stringify(json));
  const response = await overNetwork(
    fetch(`api/${path}`, {
      method: method ?? (body === undefined ? "GET" : "POST"),
      body,
      cache: "no-store",
      signal: AbortSignal.any([signal, timeoutMs && AbortSignal.timeout(timeoutMs)].filter(Boolean)),
      headers: {
        "X-Etcdpy-Console": "1",
        ...(target.state.member && { "X-Etcdpy-Member": target.state.member }),
        ...(json !== undefined && { "Content-Type": "application/json" }),
        ...credentialHeaders(path),
        ...headers,
      },
    }),
  );
  if (!response.ok) throw rejection(response.status, await overNetwork(response.text()), login);
  return response;
}

function parameters(values) {
  return new URLSearchParams(Object.entries(values).filter(([, value]) => value != null));
}

/** Like `send`, but returns the parsed body. */
export async function request(path, options) {
  const response = await send(path, options);
  return parseJson(await overNetwork(response.text()));
}

/** Calls the JSON gateway, for example `v3("kv/range", {key})`. */
export function v3(path, json = {}, options = {}) {
  return request(`v3/${path}`, { ...options, json });
}

/** Yields each line of a streaming response, parsed as JSON. */
export async function* jsonLines(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let pending = "";
  try {
    for (;;) {
      const { value, done } = await overNetwork(reader.read());
      const lines = (done ? "\n" : value).split("\n");
      lines[0] = pending + lines[0];
      pending = lines.pop();
      for (const line of lines) if (line.trim()) yield JSON.parse(line);
      if (done) return;
    }
  } finally {
    reader.cancel().catch(() => {}); // It rejects if the stream has already failed.
  }
}

/** Yields each `result` of a streaming call, for example "watch". */
export async function* v3Stream(path, json, options = {}) {
  const login = session.state.v3;
  const response = await send(`v3/${path}`, { timeoutMs: 0, ...options, json });
  for await (const message of jsonLines(response)) {
    if (message.error) throw rejection(response.status, JSON.stringify(message), login);
    yield message.result;
  }
}

/** Calls the v2 API. `path` must be percent-encoded. Returns the body and X-Etcd-Index. */
export async function v2(path, { query, ...options } = {}) {
  const response = await send(`v2/${path}${query ? `?${parameters(query)}` : ""}`, options);
  const body = parseJson(await overNetwork(response.text()));
  return { body, index: response.headers.get("X-Etcd-Index") };
}
