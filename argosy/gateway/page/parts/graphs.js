// The graphs of a unit, an application or a machine, with deployments and restarts marked.

import { call, isConsole } from "../core/api.js";
import { h } from "../core/dom.js";
import { bytes, decimal, delay, moment, now, plural, sentence } from "../core/format.js";
import { watch } from "../core/queries.js";
import { bounds } from "../core/range.js";
import { redraw } from "../core/redraw.js";
import { changed, go } from "../core/route.js";
import { isTemplate, templateOf } from "./actions.js";
import { rangePicker } from "./filters.js";
import { empty, loaded, notice, panel, shortName } from "./layout.js";
import { COLOURS, plot } from "./plot.js";

const POINTS = 240, MARKS_MAX = 100, EVERY_MS = 10000, SAMPLED_S = 8;
const SPANS = ["15m", "1h", "6h", "24h"];
/** The mark of each kind of event. */
const MARKS = {
  release: "release", rollout: "release", updated: "release",
  restarted: "restart", failed: "restart", moved: "restart",
};
const LIMIT_COLOUR = "#8892a6", ERROR_COLOUR = "#e5534b";
const CORES = { format: (value) => String(Number(value.toFixed(3))), base: 10, least: 0.04 };
const BYTES = { format: bytes, base: 1024, least: 4096 };
const RATE = { format: (value) => `${bytes(value)}/s`, base: 1024, least: 4096 };
const REQUESTS = { format: (value) => `${Number(value.toPrecision(3))}/s`, base: 10, least: 0.04 };
const DELAY = { format: delay, base: 10, least: 0.01 };
const NUMBER = { format: decimal, base: 10, least: 1 };

let pointed = null; // the index of the time under the pointer, in all graphs
let failure = "";

const line = (name, values, isLimit = false) => ({ name, values: values ?? [], isLimit });

/** Nothing for an application that has had no requests in the range. */
function ofRequests(requests) {
  return requests.requests_per_s?.some(Boolean) ? [
    ["Requests", REQUESTS, line("all", requests.requests_per_s), { ...line("5xx", requests.errors_per_s), colour: ERROR_COLOUR }],
    ["Response time", DELAY, line("95% within", requests.p95_s), line("median", requests.median_s)],
  ] : [];
}

function ofUnits({ series, requests }, { unit }) {
  const isOne = unit && !isTemplate(unit); // peak and limit are those of a single instance
  const bounded = isOne ? [line("peak", series.memory_peak_bytes), line("limit", series.memory_limit_bytes, true)] : [];
  return [
    ...ofRequests(requests),
    ["CPU, in cores", CORES, line("used", series.cpu)],
    ["Memory", BYTES, line("used", series.memory_bytes), ...bounded],
    ["Network", RATE, line("in", series.network_in_bytes_per_s), line("out", series.network_out_bytes_per_s)],
  ];
}

function ofMachine({ series, disks }) {
  return [
    ["CPU, in cores", CORES, line("used", series.cpu), line("cores", series.cpus, true)],
    ["Memory", BYTES, line("used", series.memory_bytes), line("total", series.memory_total_bytes, true)],
    ["Load", NUMBER, line("load", series.load)],
    ...disks.map((disk) => [`Disk ${disk.path}`, BYTES, line("free", disk.free_bytes), line("size", disk.size_bytes, true)]),
  ];
}

/** A deployment has many events, of which only the first is marked. */
function isMarked({ kind, cause, time, unit, app }, index, rows) {
  if (kind === "release") return cause === "begun";
  if (MARKS[kind] !== "release") return kind in MARKS;
  const isPartOf = (row) => MARKS[row.kind] === "release" && (app ? row.app === app : templateOf(row.unit) === templateOf(unit));
  return !rows.slice(0, index).some((row) => isPartOf(row) && time - row.time < 60);
}

async function load(subject, range) {
  const [since, until] = bounds(range);
  const kinds = Object.keys(MARKS);
  const [figures, events] = await Promise.all([
    call("figures.series", { ...subject, since, until, points: POINTS }),
    call("events", { ...subject, since_time: since, until_time: until, kinds, lines: MARKS_MAX }).catch((error) => ({ error })),
  ]);
  const notices = [...figures.notices, ...(events.notices ?? []).map(({ text }) => text)];
  if (events.error) notices.push(`deployments and restarts are not marked: ${events.error.message}`);
  else if (events.older) notices.push(`only the last ${MARKS_MAX} deployments and restarts are marked`);
  const marks = (events.rows ?? []).filter(isMarked).map((row) => ({ ...row, kind: MARKS[row.kind] }));
  // The newest step may lack some machines yet, and would show a fall that has not happened.
  const times = figures.times.filter((time) => time < now() - SAMPLED_S);
  const cut = (values) => values.slice(0, times.length);
  const cutAll = (columns = {}) => Object.fromEntries(Object.entries(columns).map(([name, values]) => [name, cut(values)]));
  const disks = figures.disks.map((disk) => ({ ...disk, free_bytes: cut(disk.free_bytes), size_bytes: cut(disk.size_bytes) }));
  return { times, series: cutAll(figures.series), requests: cutAll(figures.requests), disks, span: [since, until], marks, notices };
}

const handlers = {
  onPoint(index) {
    pointed = index;
    redraw();
  },
  onZoom(since, until) {
    pointed = null;
    go(changed({ since: Math.floor(since), until: Math.ceil(Math.max(until, since + 60)) }));
  },
};

function failed(error) {
  if (!failure) redraw();
  failure = `The graphs cannot be drawn: ${error.message}`;
}

function graph([title, scale, ...all], { times, span, marks }) {
  const lines = all.filter(({ values }) => values.some((value) => value !== null))
    .map((one, index) => ({ colour: one.isLimit ? LIMIT_COLOUR : COLOURS[index], ...one }));
  if (!lines.length) return null;
  const reading = ({ values }) => {
    const value = (pointed === null ? values.slice(-3).findLast((one) => one !== null) : values[pointed]) ?? null;
    return value === null ? "–" : scale.format(value);
  };
  const data = { ...scale, times, span, lines, marks: marks.map(({ time, kind }) => ({ time, kind })) };
  const highest = `${title}: at most ${scale.format(Math.max(...lines[0].values))} in this range`;
  return h("figure", { key: title },
    h("figcaption", null, h("h3", null, title), lines.map((one) =>
      h("span", { class: one.isLimit ? "key limit" : "key", vars: { "--colour": one.colour } }, `${one.name} `, h("b", null, reading(one))))),
    h("div", { class: "plot", role: "img", "aria-label": highest, draw: (element) => plot(element, data, handlers).catch(failed) }));
}

/** What the marks mean; under the pointer, its time and the nearest mark. */
function legend({ times, span, marks }) {
  const time = times[pointed ?? -1];
  if (time === undefined) {
    const restarts = marks.filter((mark) => mark.kind === "restart").length;
    return [
      h("span", { class: "mark release" }, "deployment"),
      h("span", { class: "mark restart" }, restarts ? `${plural(restarts, "restart")} or failure${restarts > 1 ? "s" : ""}` : "restart"),
      h("span", { class: "hint" }, "Drag over a graph to zoom"),
    ];
  }
  const distance = (mark) => Math.abs(mark.time - time);
  const [near] = marks.filter((mark) => distance(mark) < (span[1] - span[0]) / 40).sort((a, b) => distance(a) - distance(b));
  return [h("b", null, moment(time)), near && h("span", { class: `mark ${near.kind}` }, `${shortName(near.unit) || near.app}: ${near.text}`)];
}

/** `subject`: `{unit}`, `{app}` or `{machine}`. */
export function graphs(subject, range) {
  if (!isConsole) return null;
  const query = watch(`figures ${JSON.stringify(subject)}`, range, () => load(subject, range), EVERY_MS);
  return panel("Usage", loaded(query, (answer) => {
    const figures = (subject.machine ? ofMachine : ofUnits)(answer, subject).map((one) => graph(one, answer)).filter(Boolean);
    return [
      failure && notice("warn", failure),
      figures.length ? [h("div", { class: "graphs" }, figures), h("p", { class: "legend" }, legend(answer))]
        : empty("No usage data is available for this range."),
      answer.notices.map((text) => h("p", { class: "footnote" }, sentence(text))),
    ];
  }), rangePicker(range, SPANS));
}
