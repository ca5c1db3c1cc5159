// Draws lines with plotly.js, which is loaded with the first graph. Plotly interprets tags in strings, so it gets only
// numbers and labels made of them; names and legends are drawn by graphs.js.

import { clock, day } from "../core/format.js";

export const COLOURS = ["#4f83ee", "#19a896", "#a373e8", "#d9822b", "#d95c9a"];
const MARK_COLOURS = { release: "#8b7cf6", restart: "#e5534b" };
const GRID = "rgba(128, 140, 160, 0.16)";
const TIME_STEPS_S = [10, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10800, 21600, 43200, 86400, 7 * 86400];
/** Plotly adds style elements with these ids, which the content security policy forbids, unless they exist. */
const STYLE_IDS = ["plotly.js-style-global", "17ae9e42e4fa3e7c06fe95ec91b1119e5a4c05dc79afabe050bbaba88da47580"];

let library;
const drawn = new Map(); // by element: what it shows

function load() {
  library ??= (async () => {
    for (const id of STYLE_IDS) document.head.append(Object.assign(document.createElement("meta"), { id, className: "no-inline-styles" }));
    await import("/ui/vendor/plotly.js");
    return window.Plotly;
  })();
  return library;
}

function timeAxis([since, until], width) {
  const step = TIME_STEPS_S.find((one) => (until - since) / one <= width / 80) ?? until - since;
  const offset = new Date(since * 1000).getTimezoneOffset() * 60;
  const tickvals = [];
  for (let time = Math.ceil((since - offset) / step) * step + offset; time <= until; time += step) tickvals.push(time);
  const ticktext = tickvals.map((time) => (clock(time) === "00:00:00" ? day(time) : clock(time, step < 60)));
  return { type: "linear", range: [since, until], tickvals, ticktext, showgrid: false, zeroline: false, ticklabelstandoff: 6,
    showspikes: true, spikemode: "across", spikethickness: -1, spikedash: "solid", spikecolor: "#8892a6" };
}

function valueAxis({ lines, format, base, least }) {
  const top = Math.max(least, ...lines.flatMap((line) => line.values));
  const unit = base ** Math.floor(Math.log(top / 3) / Math.log(base));
  const step = unit * [1, 2, 5, 10, 20, 50, 100, 200, 512, 1024].find((factor) => unit * factor * 4 >= top);
  const tickvals = [0, 1, 2, 3, 4].map((index) => index * step);
  return { range: [0, top * 1.12], tickvals, ticktext: tickvals.map(format), gridcolor: GRID, zerolinecolor: GRID,
    fixedrange: true, ticklabelstandoff: 6 };
}

function trace({ name, values, colour, isLimit }, times, isFilled) {
  const isAlone = (index) => (values[index - 1] ?? null) === null && (values[index + 1] ?? null) === null;
  return {
    x: times, y: values, type: "scatter", mode: "lines+markers", hoverinfo: "none",
    line: { color: colour, width: isLimit || name === "peak" ? 1 : 1.75, dash: isLimit ? "3px,3px" : "solid" },
    marker: { color: colour, line: { width: 0 }, size: values.map((_, index) => (isAlone(index) ? 4 : 0)) },
    ...(isFilled && { fill: "tozeroy", fillcolor: `${colour}1f` }),
  };
}

/** An area would bridge a gap in the figures, so only a line without gaps gets one. */
const hasGaps = (values) => /x-+x/.test(values.map((value) => (value === null ? "-" : "x")).join(""));

function shape({ time, kind }) {
  const line = { color: MARK_COLOURS[kind], width: 1.25, dash: kind === "release" ? "solid" : "2px,3px" };
  return { type: "line", x0: time, x1: time, yref: "paper", y0: 0, y1: 1, line };
}

/**
 * Draws `graph` ({times, lines, marks, span, format, base, least}) into an element, unless that shows it already.
 * `onPoint(index or null)` follows the pointer, and `onZoom(since, until)` gets the range that was dragged over.
 */
export async function plot(element, graph, { onPoint, onZoom }) {
  const Plotly = await load();
  for (const old of drawn.keys()) {
    if (!old.isConnected && drawn.delete(old)) Plotly.purge(old);
  }
  const width = element.clientWidth, content = JSON.stringify([graph, width]), isNew = !drawn.has(element);
  if (!width || drawn.get(element) === content || element.matches(":active")) return;
  drawn.set(element, content);
  const traces = graph.lines.map((line, index) => trace(line, graph.times, index === 0 && !hasGaps(line.values)));
  const layout = {
    width, height: element.clientHeight, margin: { l: 66, r: 16, t: 6, b: 26 }, showlegend: false, hovermode: "x",
    paper_bgcolor: "rgba(0,0,0,0)", plot_bgcolor: "rgba(0,0,0,0)", font: { family: "inherit", size: 11 },
    dragmode: matchMedia("(pointer: coarse)").matches ? false : "zoom", // a finger scrolls the page
    xaxis: timeAxis(graph.span, width), yaxis: valueAxis(graph), shapes: graph.marks.map(shape),
  };
  await Plotly.react(element, traces, layout, { displayModeBar: false, doubleClick: false, showTips: false, showAxisDragHandles: false });
  if (!isNew) return;
  element.on("plotly_hover", ({ points }) => onPoint(points[0].pointIndex));
  element.on("plotly_unhover", () => onPoint(null));
  element.on("plotly_relayout", (axes) => "xaxis.range[0]" in axes && onZoom(axes["xaxis.range[0]"], axes["xaxis.range[1]"]));
}
