// The building blocks of views: headings, panels, tabs and lists of facts.

import { h } from "../core/dom.js";
import { moment, relative, sentence, since } from "../core/format.js";
import { address, changed, route } from "../core/route.js";
import { icon } from "./icons.js";

export const link = (target, ...content) => h("a", { href: target }, content);
export const faint = (...content) => h("span", { class: "faint" }, content);
export const mono = (text) => h("span", { class: "mono" }, text);
export const empty = (...content) => h("p", { class: "empty" }, content);
export const tags = (texts) => h("span", { class: "tags" }, texts.map((text) => h("span", { class: "tag" }, text)));
export const joined = (items) => items.map((item, index) => [index > 0 && ", ", item]);
export const NOTHING = faint("–");

export const shortName = (unit) => unit.replace(/\.service$/, "");
export const unitLink = (unit, query) => h("a", { class: "unit", href: address("units", unit, query) }, shortName(unit));
export const machineLink = (machine, query) => (machine ? link(address("machines", machine, query), machine) : NOTHING);
export const appLink = (app, query) => (app ? link(address("apps", app, query), app) : NOTHING);

function timeElement(time, text) {
  const date = new Date(time * 1000);
  return h("time", { datetime: date.toJSON(), title: date.toString() }, text);
}
export const at = (time) => (time ? timeElement(time, moment(time)) : NOTHING);
export const ago = (time) => (time ? timeElement(time, since(time)) : NOTHING);
export const due = (time) => (time ? timeElement(time, relative(time)) : NOTHING);

/** The head of a view; `above`: links to what contains it. */
export function heading(title, { above = [], state, about, actions } = {}) {
  return h("header", { class: "heading" },
    h("div", null,
      above.length > 0 && h("nav", { class: "above", "aria-label": "Breadcrumb" }, above.map((one) => one && [one, " / "])),
      h("div", { class: "title" }, h("h1", { tabindex: "-1" }, title), state),
      about && h("p", { class: "about" }, about)),
    h("div", { class: "actions" }, actions));
}

export function panel(title, content, tools) {
  return h("section", { class: "panel", key: title },
    (title || tools) && h("header", null, title && h("h2", null, title), tools), content);
}

export const toolbar = (...tools) => h("div", { class: "toolbar" }, tools);

export function notice(tone, ...content) {
  return h("div", { class: `notice ${tone}` }, icon(tone === "bad" ? "bad" : "warn"), h("div", null, content));
}

/** `render(value)` once a query has one; it is marked as stale when newer answers fail or are late. */
export function loaded(query, render) {
  const { value, error, isStale } = query;
  if (value === undefined && !error) return h("p", { class: "empty loading", "aria-busy": "true" }, "Loading…");
  if (value === undefined) return notice(error.code === "forbidden" ? "off" : "warn", sentence(error.message));
  const why = error?.message ?? "waiting for the cluster";
  return h("div", { class: isStale ? "loaded stale" : "loaded" },
    isStale && h("p", { class: "as-of" }, `As of ${moment(query.answeredAt / 1000)}: ${why}`),
    render(value));
}

/** Pairs of a name and a value; those without a value are left out. */
export function facts(pairs) {
  return h("dl", { class: "facts" }, Object.entries(pairs).map(([name, value]) =>
    (value || value === 0) && h("div", null, h("dt", null, name), h("dd", null, value))));
}

/** Links to the parts of a view, and the chosen part; `parts`: a function by name, or false to leave it out. */
export function tabs(parts) {
  const names = Object.keys(parts).filter((name) => parts[name]);
  const chosen = names.find((name) => name === route().query.tab) ?? names[0];
  const tab = (name) => h("a", {
    key: name,
    href: changed({ tab: name === names[0] ? "" : name, search: "", state: "" }),
    "aria-current": name === chosen && "page",
  }, sentence(name));
  return [
    h("nav", { class: "tabs", "aria-label": "Parts of this view" }, names.map(tab)),
    h("div", { class: "stack", key: chosen }, parts[chosen]()),
  ];
}

/** A figure with a bar for its `share` of a limit; without a share there is no bar. */
export function meter(text, share) {
  const tone = share >= 0.95 ? "bad" : share >= 0.85 ? "warn" : "";
  const bar = Number.isFinite(share) && h("span", { class: `bar ${tone}`, vars: { "--share": Math.min(1, share) } });
  return h("span", { class: "meter" }, h("span", null, text), bar);
}
