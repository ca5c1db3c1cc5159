// The colour of each state. A state that is not listed is grey, so nothing is green by accident.

import { h } from "../core/dom.js";

const STATES = {
  ok: "active running ready healthy serving valid current done passing live verified",
  busy: "activating deactivating reloading starting updating deploying fetching removing rebooting moving converting restoring "
    + "rolling canary rehearsing",
  warn: "degraded draining drained quarantined waiting paused rolling-back rolled-back provisional ending withdrawn held inconclusive maintenance",
  bad: "failed failing lost unreachable unhealthy expired unreadable missing forbidden bad",
};
const TONES = new Map(Object.entries(STATES).flatMap(([tone, states]) => states.split(" ").map((one) => [one, tone])));

export const toneOf = (state) => TONES.get(state) ?? "off";

export const badge = (state, tone = toneOf(state)) => h("span", { class: `badge ${tone}` }, state);
