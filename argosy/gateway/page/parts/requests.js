// The requests that the ingresses have logged.

import { h } from "../core/dom.js";
import { count } from "../core/format.js";
import { askIfAllowed } from "../core/rights.js";
import { route } from "../core/route.js";
import { choices, searchField } from "./filters.js";
import { at, faint, loaded, machineLink, mono, NOTHING, notice, panel, toolbar } from "./layout.js";
import { badge } from "./states.js";
import { pagedTable } from "./table.js";

const EVERY_MS = 5000, LINES = 200;
const CLASSES = [["", "All"], ...["2xx", "3xx", "4xx", "5xx"].map((name) => [name, name]), ["0", "No response"]];

const toneOf = (status) => (!status || status >= 500 ? "bad" : status >= 400 ? "warn" : "ok");
const COLUMNS = [
  ["Time", (row) => at(row.time), "tight"],
  ["Status", (row) => badge(String(row.status || "none"), toneOf(row.status)), "tight"],
  ["Request", (row) => [mono(`${row.method} ${row.host}${row.path}`), row.reason && h("div", null, faint(row.reason))], "text"],
  ["Route", (row) => row.route || NOTHING, "wide"],
  ["Client", (row) => mono(row.client), "wide"],
  ["Duration", (row) => `${count(Math.round(row.seconds * 1000))} ms`, "wide number"],
  ["Ingress", (row) => machineLink(row.machine), "wide"],
];

export function requests() {
  const { search = "", state = "" } = route().query;
  const query = askIfAllowed("ingress.logs", { route: search.trim(), status: state, lines: LINES }, EVERY_MS);
  const keyOf = (row) => `${row.machine} ${row.time} ${row.client} ${row.path}`;
  return [
    toolbar(searchField("Exact route or host name"), choices("state", CLASSES)),
    query.value?.problems.map((problem) => notice("warn", problem)),
    panel("", loaded(query, (answer) => pagedTable([...answer.requests].reverse(), keyOf, COLUMNS, "No requests."))),
  ];
}
