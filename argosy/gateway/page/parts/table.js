// Tables, and their pages.

import { h } from "../core/dom.js";
import { count } from "../core/format.js";
import { changed, route } from "../core/route.js";
import { empty } from "./layout.js";

export const PAGE_ROWS = 50;

/**
 * `columns`: `[title, cell(row), classes]`, or false. The classes are `number`, `text` (it takes the spare width),
 * `tight` (no more width than it needs) and `wide` (not on a phone).
 */
export function table(rows, keyOf, columns, whenEmpty = "None.") {
  if (!rows.length) return empty(whenEmpty);
  const shown = columns.filter(Boolean);
  const cells = (row) => shown.map(([, cell, classes]) => h("td", { class: classes }, cell(row)));
  return h("div", { class: "table" }, h("table", null,
    h("thead", null, h("tr", null, shown.map(([title, , classes]) => h("th", { scope: "col", class: classes }, title)))),
    h("tbody", null, rows.map((row) => h("tr", { key: keyOf(row) }, cells(row))))));
}

function pageNumber() {
  const { page } = route().query;
  return /^[1-9]\d{0,5}$/.test(page ?? "") ? Number(page) : 1;
}

/** The rows that the address asks for. */
export const pageWanted = () => ({ offset: (pageNumber() - 1) * PAGE_ROWS, limit: PAGE_ROWS });

/** A link to another page; without a `target` it is disabled, and keeps the focus. */
export function pageLink(text, target) {
  return h("a", { class: "button", href: target || location.hash, "aria-disabled": !target && "true" }, text);
}

export function pager(total) {
  const page = pageNumber(), last = Math.max(1, Math.ceil(total / PAGE_ROWS)), { offset } = pageWanted();
  if (page === 1 && last === 1) return null;
  const shown = offset < total ? `${count(offset + 1)}–${count(Math.min(total, offset + PAGE_ROWS))}` : "None";
  return h("nav", { class: "pager", "aria-label": "Pages" },
    h("span", null, `${shown} of ${count(total)}`),
    pageLink("Previous", page > 1 && changed({ page: Math.min(page - 1, last) })),
    pageLink("Next", page < last && changed({ page: page + 1 })));
}

/** A table of rows that the server has sent all at once. */
export function pagedTable(rows, ...rest) {
  const { offset, limit } = pageWanted();
  return [table(rows.slice(offset, offset + limit), ...rest), pager(rows.length)];
}
