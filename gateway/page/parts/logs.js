// Logs of units, merged by time. Without an end of the range, new lines are added as they come.

import { call } from "../core/api.js";
import { h } from "../core/dom.js";
import { count, moment, sentence } from "../core/format.js";
import { watch } from "../core/queries.js";
import { bounds, rangeOf } from "../core/range.js";
import { guarded } from "../core/rights.js";
import { route } from "../core/route.js";
import { rangePicker, searchField } from "./filters.js";
import { empty, loaded, panel, shortName, toolbar } from "./layout.js";

/** The most lines in view, the most of each log in the first answer, and the most characters of a line. */
const LINES_MAX = 1000, FIRST_LINES = 300, CHARS_MAX = 4000;
const LIVE_MS = 1000, ENDED_MS = 60000;
/** Milliseconds after which the cluster is asked for logs that have appeared, as when a unit has moved. */
const SOURCES_MS = 10000;
const SPANS = ["15m", "1h", "24h", "7d"];
const TERMINAL_CODES = /\x1b\[[0-9;?]*[A-Za-z]/g;

let lineNumber = 0;

/** The lines of the streams of `unit.logs`, by time. */
export function linesOf(streams) {
  return streams.flatMap(({ unit, machine, lines }) => lines.map(([time, text]) => ({
    key: ++lineNumber, time, source: `${shortName(unit)} ${machine}`,
    text: text.slice(0, CHARS_MAX).replace(TERMINAL_CODES, "") + (text.length > CHARS_MAX ? "…" : ""),
  }))).sort((a, b) => a.time - b.time);
}

export const problemsOf = (streams) => streams.flatMap(({ unit, machine, error, notices = [] }) =>
  [error, ...notices].filter(Boolean).map((text) => `${shortName(unit)} on ${machine}: ${text}`));

async function load(subject, range, search, before) {
  const [since, until] = bounds(range);
  const args = {
    ...subject, since, notices: true, lines: FIRST_LINES,
    ...(range.until && { until }),
    ...(search && { grep: search.replace(/[^\w\s\u0080-\uffff]/g, "\\$&"), ignore_case: true }),
  };
  const log = { lines: [], positions: {}, notices: [], unsearched: [], searchedAt: -Infinity, isCut: false, ...before };
  const streams = [];
  if (Object.keys(log.positions).length) streams.push(...(await call("unit.logs", { ...args, after: log.positions })).streams);
  if (performance.now() - log.searchedAt > SOURCES_MS) {
    const found = await call("unit.logs", { ...args, earlier: true });
    const added = found.streams.filter(({ source }) => !(source in log.positions));
    streams.push(...added);
    log.isCut ||= added.some(({ lines }) => lines.length >= FIRST_LINES);
    log.searchedAt = performance.now();
    log.unsearched = [...found.notices, ...problemsOf(found.streams.filter(({ position }) => !position))]; // until the next search
  }
  const positions = streams.filter(({ position }) => position).map(({ source, position }) => [source, position]);
  const lines = [...log.lines, ...linesOf(streams)].sort((a, b) => a.time - b.time);
  return {
    ...log,
    lines: lines.slice(-LINES_MAX),
    isCut: log.isCut || lines.length > LINES_MAX,
    positions: { ...log.positions, ...Object.fromEntries(positions) },
    notices: [...new Set([...log.notices, ...problemsOf(streams.filter(({ error, position }) => position && !error))])].slice(-10),
    errors: [...problemsOf(streams.filter(({ error }) => error)), ...log.unsearched].slice(0, 20),
  };
}

function marked(text, search) {
  const start = search ? text.toLowerCase().indexOf(search.toLowerCase()) : -1, end = start + search.length;
  return start < 0 ? text : [text.slice(0, start), h("mark", null, text.slice(start, end)), text.slice(end)];
}

/** The boxes whose reader has scrolled away from the last line. */
const scrolledUp = new WeakSet();

function onscroll({ target }) {
  if (target.scrollHeight - target.scrollTop - target.clientHeight > 8) scrolledUp.add(target);
  else scrolledUp.delete(target);
}

const isBeingRead = (box) => scrolledUp.has(box) || (!getSelection().isCollapsed && box.contains(getSelection().anchorNode));

function follow(box) {
  if (!isBeingRead(box)) box.scrollTop = box.scrollHeight;
}

export function logLines(lines, { search = "", isTall = false } = {}) {
  const hasSources = lines.some(({ source }) => source !== lines[0].source);
  return h("div", { class: isTall ? "log tall" : "log", tabindex: "0", role: "region", "aria-label": "Log", onscroll, draw: follow },
    lines.map(({ key, time, source, text }) => h("div", { key }, h("time", null, moment(time)),
      hasSources && h("span", { class: "source" }, source), h("span", null, marked(text, search)))));
}

/** `subject`: `{units}` or `{app}`. */
export function logViewer(subject) {
  const { query } = route(), range = rangeOf(query, "24h"), search = query.search ?? "";
  const box = document.querySelector(".log.tall"), isPaused = box !== null && isBeingRead(box);
  // While somebody reads, no lines are added: they would push those in view out of it.
  const next = (before) => (before && isBeingRead(document.querySelector(".log.tall") ?? document.head) ? before : load(subject, range, search, before));
  const log = guarded("unit.logs", subject, () =>
    watch(`logs ${JSON.stringify(subject)}`, [range, search], next, range.until ? ENDED_MS : LIVE_MS));
  const state = range.until ? "" : isPaused ? "Paused while you read; scroll to the end to follow" : "Following";
  return [
    toolbar(searchField("Search the log"), rangePicker(range, SPANS)),
    panel("", loaded(log, ({ lines, isCut, notices, errors }) => [
      lines.length ? logLines(lines, { search, isTall: true }) : empty(search ? "No line in this range has that text." : "No lines in this range."),
      [...new Set([...errors, ...notices])].map((text) => h("p", { class: "footnote" }, sentence(text))),
      h("p", { class: "legend" },
        isCut ? `The last ${count(lines.length)} lines; choose a range or search for earlier ones` : `Lines: ${count(lines.length)}`,
        h("span", { class: "state" }, state)),
    ])),
  ];
}
