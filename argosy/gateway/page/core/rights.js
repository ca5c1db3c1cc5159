// Asks the cluster what the user may do. The cluster enforces roles; this only keeps the page from offering, or
// polling, what would be refused and written to the audit log.

import { call, may, session } from "./api.js";
import { ask, watch } from "./queries.js";

const CHECK_MS = 60000;

/** Why the user may not send a command: "" if they may, and null until that is known. */
export function refusal(verb, args) {
  if (!may(verb)) return `${verb} is not available to you here`;
  if (session.role !== "operator") return ""; // only an operator's rights depend on the arguments
  const check = ask("access.check", { commands: [{ verb, arguments: args }] }, CHECK_MS);
  return check.value?.[0] ?? check.error?.message ?? null;
}

/** The query for what a command would do; it is repeated when `state` changes. */
export function askPlan(verb, args, state) {
  const command = { verb, arguments: args };
  return watch(JSON.stringify(["action.plan", command, state]), null, () => call("action.plan", command), CHECK_MS);
}

/** Whether the user may send an action. Whether an operator may deploy an earlier file depends on its content. */
export function isOffered({ verb, args, field, deploysFiles }) {
  const given = args(field?.value);
  if (refusal(verb, given) !== "") return false;
  if (session.role !== "operator" || !deploysFiles) return true;
  const plan = askPlan(verb, given);
  return plan.value ? !plan.value.refusal : plan.error !== null; // the dialog explains an error
}

/** The query that `start()` returns if the user may send the command; otherwise one that holds the refusal. */
export function guarded(verb, args, start) {
  const why = refusal(verb, args);
  return why === "" ? start() : { error: why && { code: "forbidden", message: why } };
}

export const askIfAllowed = (verb, args, everyMs) => guarded(verb, args, () => ask(verb, args, everyMs));
