// Sends requests to the member under api/, with the user's credentials.

import { Store } from "./store.js";
import { endSession, loginFor, session } from "./session.js";

// Longer than the member's own request timeout, so that its more specific error arrives first.
const TIMEOUT_MS = 15000;
const GRPC_PERMISSION_DENIED = 7;
export const GRPC_UNAUTHENTICATED = 16;
const STALE_TOKEN = /invalid auth token|revision of auth store is old/;
/** The v2 errors whose message is the same for every cause: unauthorized, and Raft's internal one. */
const V2_VAGUE_ERRORS = [110, 300];
const NO_QUORUM = /^etcdserver: (request timed out|no leader)/;
const MESSAGE_LENGTH_MAX = 500;
const TOO_MANY_REQUESTS = 429;
// The pause before repeating a rate-limited request doubles within these limits.
const RETRY_MS_MIN = 100;
const RETRY_MS_MAX = 800;
const MARKUP = /^\s*<|<\/(html|body|h1|p)>/i;
const NO_MEMBER = "A proxy cannot reach the member";
/** What a proxy's own page means, by its status. */
const PROXY_PROBLEMS = {
  200: "A proxy sent a page of its own, so it may need a new login. Reload the console",
  401: "A proxy in front of the member needs a login. Reload the console",
  404: "A proxy does not forward this path to the member",
  413: "The request is too large for a proxy in front of the member. In nginx, raise client_max_body_size",
  414: "The key is too long for a proxy in front of the member",
  429: "A proxy in front of the member limits the rate of requests",
  502: NO_MEMBER,
  503: `${NO_MEMBER}, or limits the rate of requests`,
  504: "The member did not respond to a proxy in time",
};

let throttledCount = 0;

/** Whether a request is waiting for a rate limit. Polling should then leave it the allowance. */
export function isThrottled() {
  return throttledCount > 0;
}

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

  /** Whether the same request may succeed later. */
  get isTransient() {
    const isProxyPage = this.status === 200 && this.body === null;
    return isProxyPage || [0, 408, TOO_MANY_REQUESTS].includes(this.status) || this.status >= 500;
  }

  /** Whether a write may have been applied in spite of this error. */
  get isResultUnknown() {
    return this.status === 0 || this.status >= 500;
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

/** Describes a response that is not JSON. The member sends plain text, and never markup. */
function describe(status, text) {
  if (status !== 200 && text.trim() && !MARKUP.test(text)) {
    return text.trim().slice(0, MESSAGE_LENGTH_MAX);
  }
  if (!text.trim() && status < 500 && status !== 413) return `HTTP ${status}`;
  const problem = PROXY_PROBLEMS[status] ?? "A proxy in front of the member rejected the request";
  return `${problem} (HTTP ${status})`;
}

/** Parses the body or a line of a successful response. An empty one is null. */
function parseResult(text) {
  const result = parseJson(text);
  if (result === null && text.trim()) throw new ApiError(describe(200, text), 200);
  return result;
}

/** Returns the message of a JSON error. */
function messageOf(body) {
  const cause = V2_VAGUE_ERRORS.includes(body?.errorCode) ? body.cause : null;
  const message = cause ?? body?.message ?? body?.error;
  if (!NO_QUORUM.test(message)) return message;
  return `The member cannot reach a quorum, or the cluster is overloaded. See Overview (${message})`;
}

/** Builds the error for a response, and ends the session if its v3 token was rejected. */
function rejection(status, text, login) {
  const parsed = parseJson(text);
  const body = parsed?.error?.message ? parsed.error : parsed;
  const message = messageOf(body) ?? describe(status, text);
  if (login && login === session.state.v3 && STALE_TOKEN.test(message)) {
    endSession({ isExpired: true });
  }
  return new ApiError(String(message), status, body);
}

/** Returns the text for a write that has thrown `error`. */
export function describeFailedWrite(error) {
  if (!error.isResultUnknown) return error.message;
  return `${error.message}. The change may have been applied, and it is safe to try again.`;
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
  if (path === "session" || path === "v3/auth/authenticate") return {};
  if (path.startsWith("report")) {
    const { v2, v3 } = session.state;
    return {
      ...(v3 && { Authorization: v3.token }),
      ...(v2 && { "X-Etcdpy-V2-Authorization": v2.authorization }),
    };
  }
  const login = loginFor(session.state, path.startsWith("v2/") ? "v2" : "v3");
  return login ? { Authorization: login.token ?? login.authorization } : {};
}

/**
 * Returns the successful Response for a path under api/. A `timeoutMs` of 0 waits forever.
 * A request that was rejected by a rate limit has not been applied, so it is repeated for a while.
 */
export async function send(path, options = {}) {
  const endMs = performance.now() + (options.timeoutMs || TIMEOUT_MS);
  let isWaiting = false;
  try {
    for (let pauseMs = RETRY_MS_MIN; ; pauseMs = Math.min(2 * pauseMs, RETRY_MS_MAX)) {
      try {
        return await sendOnce(path, options);
      } catch (error) {
        if (error.status !== TOO_MANY_REQUESTS || performance.now() > endMs) throw error;
      }
      if (!isWaiting) throttledCount++;
      isWaiting = true;
      await new Promise((resolve) => setTimeout(resolve, pauseMs * (0.5 + Math.random())));
    }
  } finally {
    if (isWaiting) throttledCount--;
  }
}

async function sendOnce(path, options) {
  const { method, json, form, headers, keepalive, signal, timeoutMs = TIMEOUT_MS } = options;
  const login = session.state.v3;
  const body = options.body ?? (form ? parameters(form) : JSON.stringify(json));
  const response = await overNetwork(
    fetch(`api/${path}`, {
      method: method ?? (body === undefined ? "GET" : "POST"),
      body,
      cache: "no-store",
      keepalive,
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
  return parseResult(await overNetwork(response.text()));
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
      for (const line of lines) if (line.trim()) yield parseResult(line);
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

/** Calls the v2 API. `path` must be percent-encoded. Returns the body and the indexes. */
export async function v2(path, { query, ...options } = {}) {
  const response = await send(`v2/${path}${query ? `?${parameters(query)}` : ""}`, options);
  const body = parseResult(await overNetwork(response.text()));
  const { headers } = response;
  return { body, index: headers.get("X-Etcd-Index"), logIndex: headers.get("X-Raft-Index") };
}
