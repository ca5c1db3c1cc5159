// Whether what the page shows is current.

import { isConsole } from "../core/api.js";
import { clock, moment, sentence } from "../core/format.js";
import { ask } from "../core/queries.js";

export const askCluster = () => ask("cluster.status");

/** `{isLive, word, tone, warning}`; only a recent answer of a cluster that has a leader is live. */
export function connection() {
  const { value, error, isStale, answeredAt } = askCluster();
  const since = answeredAt ? ` This page was last updated at ${clock(answeredAt / 1000)}.` : "";
  if (error?.code === "disconnected") {
    const remedy = isConsole ? " If the command has exited, start it again." : "";
    return { word: "Disconnected", tone: "bad", warning: `No connection: ${error.message}.${remedy}${since}` };
  }
  if (error) return { word: "No answer", tone: "bad", warning: `${sentence(error.message)}.${since}` };
  if (isStale) return { word: "No answer", tone: "warn", warning: `The cluster has not answered for some time.${since}` };
  if (!value) return { word: "Connecting", tone: "off" };
  if (!value.leader) {
    const asOf = value.last_seen_s ? `, as of ${moment(answeredAt / 1000 - value.last_seen_s, false)}` : "";
    return { word: "No leader", tone: "bad", warning: `The cluster has no leader. This is the last known state${asOf}.` };
  }
  return { isLive: true, word: "Live", tone: "ok" };
}
