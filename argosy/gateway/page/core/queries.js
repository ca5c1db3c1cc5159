// Keeps the answers that the present view needs, and asks for them again while it is shown.
// A view calls `ask` or `watch` whenever it is drawn; what it no longer asks for is forgotten.

import { call } from "./api.js";
import { redraw } from "./redraw.js";

/** Milliseconds between two requests for the same answer, and the delay beyond which the answer is stale. */
const OFTEN_MS = 2000;
export const SELDOM_MS = 15000;
const LATE_MS = 8000;

let queries = new Map();
let earlier = new Map(); // those of the previous drawing

class Query {
  value = undefined;
  error = null;
  answeredAt = 0; // by the wall clock, which also runs while the computer sleeps
  #dueAt = 0;
  #isAsking = false;
  #isOwn = false; // otherwise `value` is that of the previous filters

  constructor(load, everyMs, standIn) {
    Object.assign(this, { load, everyMs, value: standIn?.value, answeredAt: standIn?.answeredAt ?? 0 });
  }

  get isStale() {
    return this.value !== undefined && (this.error !== null || Date.now() - this.answeredAt > this.everyMs + LATE_MS);
  }

  async refresh(atOnce = false) {
    if (this.#isAsking || (!atOnce && performance.now() < this.#dueAt)) return;
    this.#isAsking = true;
    const began = performance.now();
    try {
      this.value = await this.load(this.#isOwn ? this.value : undefined);
      [this.error, this.answeredAt, this.#isOwn] = [null, Date.now(), true];
    } catch (error) {
      this.error = error;
      if (!this.#isOwn || error.code === "missing") this.value = undefined;
    }
    // A cluster that answers slowly is asked less often.
    const pause = Math.max(this.error ? Math.min(this.everyMs, SELDOM_MS) : this.everyMs, performance.now() - began);
    this.#dueAt = performance.now() + pause;
    this.#isAsking = false;
    redraw();
  }
}

/**
 * The query that `load(previous value)` answers. `subject` says what it is about, and `filters` which part of that:
 * when only they change, the old answer stays in view until the new one has come.
 */
export function watch(subject, filters, load, everyMs = OFTEN_MS) {
  const key = JSON.stringify([subject, filters]);
  if (!queries.has(key)) {
    const standIn = [...earlier.values()].find((query) => query.subject === subject);
    const query = earlier.get(key) ?? Object.assign(new Query(load, everyMs, standIn), { subject });
    queries.set(key, query);
    if (!document.hidden || !query.answeredAt) query.refresh();
  }
  return queries.get(key);
}

/** The query for the result of a verb. */
export function ask(verb, args = {}, everyMs = OFTEN_MS) {
  return watch(JSON.stringify([verb, args]), null, () => call(verb, args), everyMs);
}

/** Call this before each drawing. */
export function beginDrawing() {
  [earlier, queries] = [queries, new Map()];
}

/** Asks for everything at once, as after an action. */
export function refreshAll() {
  for (const query of queries.values()) query.refresh(true);
}
