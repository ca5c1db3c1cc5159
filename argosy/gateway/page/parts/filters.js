// Controls that change the filters in the address.

import { h } from "../core/dom.js";
import { count, localTime, sentence } from "../core/format.js";
import { bounds } from "../core/range.js";
import { redraw } from "../core/redraw.js";
import { changed, go, refine, route } from "../core/route.js";
import { icon } from "./icons.js";
import { toneOf } from "./states.js";

const TYPING_MS = 250;
/** What was typed into search fields, by filter, until it is in the address. */
let typed = {};
let timer;

function forgetTyped() {
  clearTimeout(timer);
  typed = {};
}
addEventListener("hashchange", forgetTyped);

function applyTyped() {
  refine(typed);
  forgetTyped();
  redraw();
}

/** A field that shows what is being typed, and otherwise the filter of the address. */
export function searchField(label, name = "search") {
  const oninput = ({ target }) => {
    typed[name] = target.value;
    clearTimeout(timer);
    timer = setTimeout(applyTyped, TYPING_MS);
  };
  const draw = (field) => {
    const value = typed[name] ?? route().query[name] ?? "";
    if (field.value !== value) field.value = value;
  };
  return h("label", { class: "search" }, icon("search"),
    h("input", { type: "search", placeholder: label, "aria-label": label, spellcheck: "false", draw, oninput }));
}

/** Those of the rows of which `textOf` has the words of the search field. */
export function searched(rows, textOf) {
  const words = (route().query.search ?? "").trim().toLowerCase();
  return rows.filter((row) => textOf(row).toLowerCase().includes(words));
}

/** Links that set a filter; `options`: pairs of its value and a label. */
export function choices(name, options) {
  const chosen = route().query[name] ?? "";
  return h("nav", { class: "choices", "aria-label": sentence(name) }, options.map(([value, label]) =>
    h("a", { key: value, href: changed({ [name]: value }), "aria-current": value === chosen && "true" }, label)));
}

/** A filter by state, from the number of rows in each. */
export function stateChoices(counts = {}) {
  const states = Object.keys(counts).filter((state) => counts[state] || state === route().query.state);
  const all = Object.values(counts).reduce((sum, number) => sum + number, 0);
  const number = (value) => h("span", { class: "count" }, count(value));
  return choices("state", [
    ["", ["All", number(all)]],
    ...states.map((state) => [state, [h("span", { class: `dot ${toneOf(state)}` }), sentence(state), number(counts[state])]]),
  ]);
}

/** Links to the last `spans`, and a form for any other range. */
export function rangePicker(range, spans) {
  const isCustom = Boolean(range.until) || !spans.includes(range.since);
  const span = (since) =>
    h("a", { href: changed({ since, until: "" }), "aria-current": !isCustom && since === range.since && "true" }, since);
  return h("div", { class: "range" },
    h("nav", { class: "choices", "aria-label": "Time range" }, spans.map(span)),
    h("details", { class: isCustom ? "chosen" : "", ontoggle: ({ target }) => fill(target, range) },
      h("summary", { class: "button" }, isCustom ? described(range) : "Range…"),
      h("form", { onsubmit: apply },
        h("label", null, "From", h("input", { type: "datetime-local", name: "since", required: true })),
        h("label", null, "To (empty for now)", h("input", {
          type: "datetime-local", name: "until", oninput: ({ target }) => target.setCustomValidity(""),
        })),
        h("button", { class: "primary" }, "Show"))));
}

function described(range) {
  const [since, until] = bounds(range).map((time) => localTime(time).split("T"));
  const end = !range.until ? "now" : since[0] === until[0] ? until[1] : until.join(" ");
  return `${since.join(" ")} – ${end}`;
}

function fill(details, range) {
  const fields = details.querySelector("form").elements, [since, until] = bounds(range);
  fields.since.value = localTime(since);
  fields.until.value = range.until ? localTime(until) : "";
}

function apply(event) {
  event.preventDefault();
  const form = event.target, fields = form.elements;
  const [since, until] = [fields.since, fields.until].map(({ value }) => value && new Date(value) / 1000);
  if (until && until <= since) {
    fields.until.setCustomValidity("The end must be after the start.");
    form.reportValidity();
    return;
  }
  form.parentElement.open = false;
  form.previousElementSibling.focus();
  go(changed({ since, until }));
}
