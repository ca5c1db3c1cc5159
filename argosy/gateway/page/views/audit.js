// Who changed what.

import { count } from "../core/format.js";
import { ask } from "../core/queries.js";
import { choices, searched, searchField } from "../parts/filters.js";
import { at, faint, heading, loaded, mono, panel, toolbar } from "../parts/layout.js";
import { badge } from "../parts/states.js";
import { pagedTable } from "../parts/table.js";

const ENTRIES = 1000, EVERY_MS = 5000;

const COLUMNS = [
  ["Time", (row) => at(row.time), "tight"],
  ["Who", (row) => row.who, "tight name"],
  ["Command", (row) => [mono(row.verb), " ", faint(row.about)], "text"],
  ["Result", (row) => badge(row.result, row.result === "done" ? "off" : "bad"), "tight"],
  ["From", (row) => faint([row.proof, row.address].filter(Boolean).join(", ")), "tight wide"],
];

export function audit({ query }) {
  const shown = (rows) => searched([...rows].reverse(), (row) => `${row.who} ${row.verb} ${row.about}`)
    .filter((row) => query.result !== "refused" || row.result !== "done");
  return [
    heading("Audit log", { about: `The last ${count(ENTRIES)} commands that changed something or were refused` }),
    toolbar(searchField("Find a name or command"), choices("result", [["", "All"], ["refused", "Refused or failed"]])),
    panel("", loaded(ask("access.log", { lines: ENTRIES }, EVERY_MS), ({ rows }) =>
      pagedTable(shown(rows), (row) => `${row.time} ${row.verb}`, COLUMNS, "No entries."))),
  ];
}
