// Requests to the broker's API. A refusal is thrown with the broker's own words.

const TOKEN = "anabranch-token";

/** A request that has no response after this time is given up, and frees its connection. */
const TIMEOUT_MS = 30_000;

/** The statuses with which a proxy says that the broker's response has not reached it. */
const LOST_AT_PROXY = [502, 504];

const UNCONFIRMED = "no response came from the broker. The change may have been made: check that before you repeat it";

export class Refused extends Error {
  constructor(status, code, message, isPending = false) {
    super(message);
    this.status = status;
    this.code = code;
    /** Whether a node is still taking the group from Kafka, so that the request is to be repeated. */
    this.isPending = isPending;
    /** With the code `signs`: those that refuse the group. */
    this.signs = [];
  }
}

/** Returns why a name cannot be part of a path, or null. The request would be one about something else. */
export function nameProblem(name) {
  return name === "." || name === ".." ? `a browser drops the name "${name}" from an address; use the anabranch command for it` : null;
}

/** The path of the API with a query; what is null is left out. */
export function path(parts, query = {}) {
  const problem = parts.map(nameProblem).find(Boolean);
  if (problem) throw new Refused(400, "bad-name", problem);
  const wanted = Object.entries(query).filter(([, value]) => value != null && value !== "");
  const search = new URLSearchParams(wanted.map(([name, value]) => [name, String(value)]));
  const tail = search.size > 0 ? `?${search}` : "";
  return `/api/v1/${parts.map(encodeURIComponent).join("/")}${tail}`;
}

export async function get(parts, query = {}) {
  return answer(await reach(path(parts, query), {}));
}

/** Returns the requirements of the safety checklist. Each completes "the application ...". */
export async function checklist() {
  return answer(await reach("/console/checklist", {}));
}

/** Returns why the broker cannot serve clients, as `/readyz` says it; null if it can, or does not respond. */
export async function outage() {
  const response = await reach("/readyz", {}).catch(() => null);
  // A proxy's own page of an error is not plain text.
  return response?.status === 503 && response.headers.get("content-type")?.startsWith("text/plain") ? response.text.trim() : null;
}

/** The login to a broker whose HTTP port needs one. */
export const session = {
  /** The name of the user; null without a login. */
  async user() {
    return (await answer(await reach("/console/session", {}))).user;
  },
  /** What this node is for its shard; null on the embedded log, and without a login. */
  async role() {
    return (await answer(await reach("/console/session", {}))).role;
  },
  async logIn(user, password) {
    await answer(await reach("/console/login", { method: "POST", body: JSON.stringify({ user, password }) }));
  },
  async logOut() {
    await answer(await reach("/console/logout", { method: "POST" }));
    showLogin();
  },
};

function showLogin() {
  location.assign(`/console/login.html${location.hash}`);
}

/**
 * Asks for a change. If its response is lost, the error has the code `unconfirmed`.
 * `askToken(problem)` is called if the broker wants a token and this page has none that is right.
 */
export async function post(parts, body, askToken) {
  try {
    return await ask(parts, body, askToken, true);
  } catch (error) {
    throw ["unreachable", "repeated"].includes(error.code) ? new Refused(0, "unconfirmed", UNCONFIRMED) : error;
  }
}

/** Sends a POST. Without `isChange` it changes nothing, as a search or a dry run. */
export async function ask(parts, body, askToken, isChange = false) {
  const send = () => {
    const headers = { "content-type": "application/json" };
    // A browser may repeat a request by itself. The broker takes each id once.
    if (isChange) headers["anabranch-request-id"] = crypto.getRandomValues(new Uint32Array(4)).join("-");
    const token = sessionStorage.getItem(TOKEN);
    if (isToken(token)) headers.authorization = `Bearer ${token}`;
    return reach(path(parts), { method: "POST", headers, body: JSON.stringify(body ?? {}) });
  };
  let response = await send();
  while (response.status === 401 && response.headers.has("www-authenticate")) {
    const token = await askToken?.(tokenProblem(sessionStorage.getItem(TOKEN)));
    sessionStorage.removeItem(TOKEN);
    if (!token) break;
    sessionStorage.setItem(TOKEN, token);
    response = await send();
  }
  return answer(response);
}

function isToken(text) {
  return /^[!-~]{1,1024}$/.test(text ?? "");
}

function tokenProblem(rejected) {
  if (rejected == null) return undefined;
  if (isToken(rejected)) return "The broker has rejected that token.";
  return "That is not a token: one has up to 1,024 ASCII letters, digits and punctuation marks, and no spaces or curly quotes.";
}

/** Returns a response with its whole body. */
async function reach(url, options) {
  try {
    const response = await fetch(url, { ...options, signal: AbortSignal.timeout(TIMEOUT_MS) });
    return { ok: response.ok, status: response.status, headers: response.headers, text: await response.text() };
  } catch {
    throw new Refused(0, "unreachable", "the broker does not respond");
  }
}

function answer(response) {
  const body = parsed(response.text);
  if (response.ok && body) return body;
  const code = LOST_AT_PROXY.includes(response.status) ? "unreachable" : "unknown";
  const error = body?.error ?? { code, message: `the broker responded with status ${response.status}` };
  if (error.code === "no-session") showLogin();
  const refused = new Refused(response.status, error.code, error.message, response.headers.has("retry-after"));
  refused.signs = error.signs ?? [];
  throw refused;
}

function parsed(text) {
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}
