// The keys of the store, as folders, and the value of one. Names are escaped, as kernel/util/escapes.py says.

import { call } from "../core/api.js";
import { h } from "../core/dom.js";
import { bytes, count } from "../core/format.js";
import { ask, watch } from "../core/queries.js";
import { address, changed } from "../core/route.js";
import { withEscapes } from "../parts/escapes.js";
import { searchField } from "../parts/filters.js";
import { icon } from "../parts/icons.js";
import { empty, facts, heading, link, loaded, panel, toolbar } from "../parts/layout.js";
import { PAGE_ROWS, pageLink, table } from "../parts/table.js";

const VALUE_CHARS_MAX = 100000;
/** Controls, unusual spaces and characters without a shape; blanks at the end of a line; newlines at the end. */
const UNSEEN = /((?:[^\P{C}\t\n]|[^\P{Z} ]|\p{DI})+|(?<![ \t])[ \t]+(?=\n|$)|(?<!\n)\n+$)/u;

const folderOf = (key) => key.slice(0, key.lastIndexOf("/") + 1);

function folders(key) {
  const parts = folderOf(key).match(/[^/]*\//g) ?? [];
  return [link(address("keys"), "Keys"), ...parts.map((part, index) =>
    part !== "/" && link(address("keys", "", { prefix: parts.slice(0, index + 1).join("") }), part.slice(0, -1)))];
}

export function keys({ query }) {
  const prefix = query.prefix ?? "", args = { prefix, after: query.before ?? "", limit: PAGE_ROWS, escaped: true };
  const name = (row) => {
    const text = h("span", { class: "mono verbatim" }, row.key.slice(folderOf(prefix).length) || row.key);
    return row.folder ? link(changed({ prefix: row.key }), icon("folder"), " ", text) : link(address("keys", row.key), text);
  };
  return [
    heading("Keys", { above: prefix ? folders(prefix) : [] }),
    toolbar(searchField("Keys that begin with", "prefix")),
    panel("", loaded(watch("keys", args, () => call("kv.browse", args)), ({ items, next }) => [
      table(items, (row) => row.key, [
        ["Key", name, "text"],
        ["Lease", (row) => !row.folder && Boolean(row.lease) && "expires", "number wide"],
        ["Revision", (row) => !row.folder && count(row.mod_revision), "number wide"],
        ["Size", (row) => !row.folder && bytes(row.bytes), "number"],
      ], "No keys."),
      (next || query.before) && h("nav", { class: "pager", "aria-label": "Pages" },
        pageLink("First", query.before && changed({})), pageLink("Next", next && changed({ before: next }))),
    ])),
  ];
}

function value(item) {
  if (item === null) return empty("The store has no such key.");
  const isText = typeof item.value === "string", text = isText ? item.value : item.value.base64;
  const shown = text.slice(0, VALUE_CHARS_MAX);
  const encoding = UNSEEN.test(shown) ? "UTF-8, with invisible bytes shown as \\xNN" : "UTF-8";
  return [
    facts({
      Version: item.version,
      "Created at revision": count(item.create_revision),
      "Changed at revision": count(item.mod_revision),
      Lease: item.lease ? "it expires" : "none",
      Encoding: isText ? encoding : "binary, shown as Base64",
    }),
    h("pre", { tabindex: "0" }, withEscapes(shown, UNSEEN)),
    text.length > VALUE_CHARS_MAX && h("p", { class: "footnote" }, `Only the first ${count(VALUE_CHARS_MAX)} characters are shown.`),
  ];
}

export const key = ({ name }) => [
  heading(h("span", { class: "verbatim" }, name), { above: folders(name) }),
  panel("", loaded(ask("kv.get", { key: name, escaped: true }), value)),
];
