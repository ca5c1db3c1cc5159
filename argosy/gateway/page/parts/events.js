// Lists of events, the newest first.

import { call } from "../core/api.js";
import { h } from "../core/dom.js";
import { sentence } from "../core/format.js";
import { watch } from "../core/queries.js";
import { around, bounds, rangeOf } from "../core/range.js";
import { changed, route } from "../core/route.js";
import { choices, rangePicker } from "./filters.js";
import { appLink, at, faint, loaded, machineLink, panel, toolbar, unitLink } from "./layout.js";
import { PAGE_ROWS, pageLink, table } from "./table.js";

const EVERY_MS = 3000;
const SPANS = ["1h", "6h", "24h", "7d"];
const TONES = { trouble: "bad", change: "busy" };

/** The query for the events of a `subject` in a range; `filters` are further arguments of the verb. */
export function askEvents(subject, range, filters) {
  const load = () => {
    const [since, until] = bounds(range);
    return call("events", { ...subject, ...filters, since_time: since, ...(range.until && { until_time: until }) });
  };
  return watch(`events ${JSON.stringify([subject, filters.lines])}`, [range, filters], load, EVERY_MS);
}

/** A link to what an event is about, at its time. */
export function subjectLink(row) {
  if (row.unit && row.kind !== "release") return unitLink(row.unit, around(row.time));
  if (row.app) return appLink(row.app, { tab: row.kind === "release" ? "releases" : "" });
  return row.machine ? machineLink(row.machine, around(row.time)) : "cluster";
}

export const eventText = (row) => row.kind === "command" ? [sentence(row.by), faint(` · ${row.text.replace(/^command: /, "")}`)] : [
  sentence(row.text),
  row.reason && !row.text.includes(row.reason) && `: ${row.reason}`,
  row.by && faint(` · ${row.by}`),
];

function eventTable({ rows, notices = [] }, whenEmpty = "Nothing happened in this range.") {
  const dot = (row) => h("span", { class: `dot ${TONES[row.level] ?? "off"}`, role: "img", "aria-label": row.level });
  return [
    table([...rows].reverse(), (row) => `${row.revision}.${row.number}`, [
      ["Time", (row) => [dot(row), at(row.time)], "tight"],
      ["Subject", subjectLink, "tight"],
      ["Event", eventText, "text"],
      ["Machine", (row) => machineLink(row.machine), "tight wide"],
    ], whenEmpty),
    notices.map(({ text }) => h("p", { class: "footnote" }, sentence(text))),
  ];
}

/** All events of a subject, in pages, with the filters of the address. */
export function eventBrowser(subject, ...tools) {
  const { query } = route(), range = rangeOf(query, "24h");
  const filters = { lines: PAGE_ROWS, trouble: query.level === "trouble", ...(query.before && { before: query.before }) };
  const pages = ({ older }) => (older || query.before) && h("nav", { class: "pager", "aria-label": "Pages" },
    pageLink("Newest", query.before && changed({})), pageLink("Older", older && changed({ before: older })));
  return [
    toolbar(choices("level", [["", "All"], ["trouble", "Problems"]]), tools, rangePicker(range, SPANS)),
    panel("", loaded(askEvents(subject, range, filters), (answer) => [eventTable(answer), pages(answer)])),
  ];
}
