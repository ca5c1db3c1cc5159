// Logs of units, merged by time. Without an end of the range, new lines are added as they come.

import { call } from "../core/api.js";
import { h } from "../core/dom.js";
import { count, moment, sentence } from "../core/format.js";
import { watch } from "../core/queries.js";
import { bounds, rangeOf } from "../core/range.js";
import { guarded } from "../core/rights.js";
import { route } from "../core/route.js";
import { pieces, withEscapes } from "./escapes.js";
import { rangePicker, searchField } from "./filters.js";
import { empty, loaded, panel, shortName, toolbar } from "./layout.js";

/** The most lines in view, and the most characters of a line. */
const LINES_MAX = 1000, CHARS_MAX = 4000;
/** Characters of new lines, and milliseconds without reading, from which a log may have more than one answer holds. */
const BURST_CHARS = 250000, PAUSE_MS = 30000;
const LIVE_MS = 1000, ENDED_MS = 60000;
/** Milliseconds after which the cluster is asked for logs that have appeared, as when a unit has moved. */
const SOURCES_MS = 10000;
const SPANS = ["15m", "1h", "24h", "7d"];
/** The same as in kernel/util/one_line.py, which removes them before a machine searches its log. */
const TERMINAL_CODES = /\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b\n]*(?:\x07|\x1b\\)|[()][0-~])/g;
const CONTROLS = /([^\P{Cc}\t\n]+)/u;

let lineNumber = 0;

const byTime = (a, b) => a.time - b.time;

/** A regular expression that matches a text, for both grep and the browser. */
const literally = (text) => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");

function shownText(printed) {
  const text = printed.replace(TERMINAL_CODES, "").replace(/\r$/, "");
  return text.length > CHARS_MAX ? `${text.slice(0, CHARS_MAX)}…` : text;
}

/** The service whose log a stream is; outside an application, its unit. */
export const nameOf = ({ service, unit }) => service || shortName(unit);

/** The lines of a stream, after a mark for each notice of lines that are missing. */
function markedLines(stream) {
  const { machine, lines, notices = [] } = stream;
  if (!lines.length) return [];
  const source = `${nameOf(stream)} ${machine}`;
  const marks = notices.map((notice) => ({ time: lines[0][0], text: sentence(notice), isGap: true }));
  const printed = lines.map(([time, text]) => ({ time, text: shownText(text) }));
  return [...marks, ...printed].map((line) => ({ ...line, source, key: ++lineNumber }));
}

/** The lines of the streams of `unit.logs`, by time. */
export const linesOf = (streams) => streams.flatMap(markedLines).sort(byTime);

/** The errors of streams, and the notices that have no line to stand before. */
export const problemsOf = (streams) => streams.flatMap(({ service, unit, machine, error, lines, notices = [] }) =>
  [error, ...(lines.length ? [] : notices)].filter(Boolean).map((text) => `${nameOf({ service, unit })} on ${machine}: ${text}`));

function isBurst({ lines }) {
  return lines.length >= LINES_MAX || lines.reduce((sum, [, text]) => sum + text.length, 0) >= BURST_CHARS;
}

/**
 * Each log is asked for more lines than the view holds, so none lacks a line from the first one in view on.
 * New lines come a page at a time, in which a busy log would fall behind the others; then all are read from their end again.
 */
async function load(subject, range, search, before) {
  const [since, until] = bounds(range);
  const args = {
    ...subject, since, notices: true, lines: LINES_MAX + 1,
    ...(range.until && { until }),
    ...(search && { grep: literally(search), ignore_case: true }),
  };
  const isResumed = before !== undefined && performance.now() - before.readAt < PAUSE_MS;
  const log = isResumed ? { ...before } : { lines: [], positions: {}, notices: [], searchedAt: -Infinity, isCut: false };
  let streams = [];
  if (performance.now() - log.searchedAt > SOURCES_MS) {
    const found = await call("unit.logs", { ...args, earlier: true, ...(isResumed && { lines: 0 }) });
    const readable = found.streams.filter(({ position }) => position);
    // An empty position asks for the last lines.
    if (isResumed) log.positions = { ...Object.fromEntries(readable.map(({ source }) => [source, ""])), ...log.positions };
    else streams = readable;
    log.searchedAt = performance.now();
    log.unsearched = [...found.notices, ...problemsOf(found.streams.filter(({ position }) => !position))]; // until the next search
  }
  if (isResumed && Object.keys(log.positions).length) {
    ({ streams } = await call("unit.logs", { ...args, after: log.positions }));
    if (streams.some(isBurst)) return load(subject, range, search);
  }
  return withStreams(log, streams);
}

function withStreams(log, streams) {
  const positions = streams.filter(({ position }) => position).map(({ source, position }) => [source, position]);
  const lines = [...log.lines, ...linesOf(streams)].sort(byTime);
  return {
    ...log,
    readAt: performance.now(),
    lines: lines.slice(-LINES_MAX),
    isCut: log.isCut || lines.length > LINES_MAX,
    positions: { ...log.positions, ...Object.fromEntries(positions) },
    notices: [...new Set([...log.notices, ...problemsOf(streams.filter(({ error }) => !error))])].slice(-10),
    errors: [...problemsOf(streams.filter(({ error }) => error)), ...log.unsearched].slice(0, 20),
  };
}

function marked(text, search) {
  const visible = (piece) => withEscapes(piece, CONTROLS);
  if (!search) return visible(text);
  return pieces(text, new RegExp(`(${literally(search)})`, "iu"), (piece) => h("mark", null, visible(piece)), visible);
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
    lines.map(({ key, time, source, text, isGap }) => h("div", { key, class: isGap && "gap" }, h("time", null, moment(time)),
      hasSources && h("span", { class: "source" }, source), h("span", null, isGap ? text : marked(text, search)))));
}

function extent(lines, isCut) {
  const shown = count(lines.filter(({ isGap }) => !isGap).length);
  return isCut ? `The last ${shown} lines; choose a range or search for earlier ones` : `Lines: ${shown}`;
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
        extent(lines, isCut),
        h("span", { class: "state" }, state)),
    ])),
  ];
}
