// Sends verbs to the server of this page: `argosy console`, or a host's open HTTP port, which only shows.

const ANSWER_MS = 20000;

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

async function request(path, options) {
  let answer, text;
  try {
    answer = await fetch(path, { cache: "no-store", signal: AbortSignal.timeout(ANSWER_MS), ...options });
    text = await answer.text();
  } catch {
    throw new CallError("disconnected", isConsole ? "argosy console does not answer" : "the host does not answer");
  }
  const isJson = answer.headers.get("Content-Type")?.includes("json");
  const body = isJson ? JSON.parse(text) : null;
  if (answer.ok && isJson) return body;
  throw new CallError(body?.error?.code ?? "failed", body?.error?.message ?? text.trim());
}

export async function openSession() {
  return Object.assign(session, await request("/ui/v1/session"));
}

/** The result of a verb; throws a CallError. */
export function call(verb, args = {}) {
  if (!isConsole) return request(`/ui/v1/call?${new URLSearchParams({ verb, arguments: JSON.stringify(args) })}`);
  const body = JSON.stringify({ verb, arguments: args });
  return request("/ui/v1/call", { method: "POST", headers: { "Content-Type": "application/json" }, body });
}
