// Sends verbs to the server of this page: `argosy console`, or a host's open HTTP port, which only shows.

const ANSWER_MS = 20000, SECRET = "argosy-secret";

/** Who the user is, and the `verbs` that the server accepts from them; empty until `openSession` has succeeded. */
export const session = { verbs: [] };
export const isConsole = document.documentElement.dataset.page === "console";

export const may = (verb) => session.verbs.includes(verb);

/** A refusal or failure; `code` is that of kernel/errors.py, or "disconnected" if the server has not answered. */
class CallError extends Error {
  constructor(code, message) {
    super(message);
    this.code = code;
  }
}

async function request(path, options = {}) {
  let answer, text;
  try {
    const secret = isConsole && storedSecret(), headers = { ...options.headers, ...(secret && { "Argosy-Secret": secret }) };
    answer = await fetch(path, { cache: "no-store", signal: AbortSignal.timeout(ANSWER_MS), ...options, headers });
    text = await answer.text();
  } catch {
    throw new CallError("disconnected", isConsole ? "argosy console does not answer" : "the host does not answer");
  }
  const isJson = answer.headers.get("Content-Type")?.includes("json");
  const body = isJson ? JSON.parse(text) : null;
  if (answer.ok && isJson) return body;
  throw new CallError(body?.error?.code ?? "failed", body?.error?.message ?? text.trim());
}

// Not a cookie, which the browser would send to every port of 127.0.0.1.
function storedSecret() {
  try {
    return localStorage.getItem(SECRET);
  } catch {
    return null; // the browser allows no storage
  }
}

/** Exchanges the token of `argosy console --token`, which works once, and removes it from the address. */
async function redeemToken() {
  const token = new URLSearchParams(location.search).get("token");
  if (!isConsole || !token) return;
  history.replaceState(null, "", location.pathname + location.hash);
  const { secret } = await request("/ui/v1/redeem", { method: "POST", headers: { "Argosy-Token": token } });
  localStorage.setItem(SECRET, secret);
}

const admission = redeemToken().catch(() => {}); // the refusal of the next request explains a failure

export async function openSession() {
  await admission;
  return Object.assign(session, await request("/ui/v1/session"));
}

/** The result of an action, however long it takes: `argosy console` answers when the cluster has, or has failed to. */
export const act = (verb, args) => call(verb, args, { signal: null });

/** The result of a verb; throws a CallError. */
export async function call(verb, args = {}, options = {}) {
  await admission;
  if (!isConsole) return request(`/ui/v1/call?${new URLSearchParams({ verb, arguments: JSON.stringify(args) })}`);
  const body = JSON.stringify({ verb, arguments: args });
  return request("/ui/v1/call", { method: "POST", headers: { "Content-Type": "application/json" }, body, ...options });
}
