// What happened in the cluster, by time.

import { eventBrowser } from "../parts/events.js";
import { searchField } from "../parts/filters.js";
import { heading } from "../parts/layout.js";

const SUBJECTS = { app: "Application", unit: "Unit", machine: "Machine" };

export function events({ query }) {
  const subject = Object.fromEntries(Object.keys(SUBJECTS).filter((name) => query[name]).map((name) => [name, query[name].trim()]));
  return [heading("Events"), eventBrowser(subject, Object.entries(SUBJECTS).map(([name, label]) => searchField(label, name)))];
}
