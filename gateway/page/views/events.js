// What happened in the cluster, by time.

import { h } from "../core/dom.js";
import { changed } from "../core/route.js";
import { eventBrowser } from "../parts/events.js";
import { heading } from "../parts/layout.js";

const SUBJECTS = { app: "Application", unit: "Unit", machine: "Machine" };

export function events({ query }) {
  const names = Object.keys(SUBJECTS).filter((name) => query[name]);
  const remove = (name) => h("a", { key: name, class: "button", href: changed({ [name]: "" }), title: "Remove this filter" },
    `${SUBJECTS[name]}: ${query[name]} ×`);
  return [heading("Events"), eventBrowser(Object.fromEntries(names.map((name) => [name, query[name]])), names.map(remove))];
}
