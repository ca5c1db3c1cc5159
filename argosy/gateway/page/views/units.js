// The list of units, and one unit or template.

import { may } from "../core/api.js";
import { h } from "../core/dom.js";
import { duration, plural, sentence } from "../core/format.js";
import { ask, SELDOM_MS } from "../core/queries.js";
import { rangeOf } from "../core/range.js";
import { askIfAllowed, refusal } from "../core/rights.js";
import { address } from "../core/route.js";
import { isTemplate, restartUnit, rollBackUnit, scale, templateOf } from "../parts/actions.js";
import { actionButton } from "../parts/dialog.js";
import { eventBrowser } from "../parts/events.js";
import { graphs } from "../parts/graphs.js";
import { appLink, at, facts, heading, link, loaded, machineLink, mono, notice, panel, shortName, tabs, tags, unitLink } from "../parts/layout.js";
import { cores, memory, serverListing, unitTable } from "../parts/listings.js";
import { logViewer } from "../parts/logs.js";
import { badge } from "../parts/states.js";
import { pagedTable, table } from "../parts/table.js";
import { concernsUnit, pastTrouble, troublesOf } from "../parts/troubles.js";

export const units = () => [heading("Units"), serverListing("unit.page", {}, "Find a unit", unitTable)];

function instance(row) {
  const addresses = Object.entries(row.endpoints ?? {}), ports = addresses.length ? addresses : Object.entries(row.ports);
  const process = row.pid_or_container;
  return facts({
    State: [row.active, row.sub !== row.active && ` (${row.sub})`, row.since_s !== null && ` for ${duration(row.since_s)}`],
    Machine: machineLink(row.machine),
    Health: row.health === "none" ? "no check" : row.health,
    Restarts: row.restarts,
    "Last result": row.result !== "success" && row.result,
    CPU: typeof row.cpu === "number" && `${cores(row.cpu)} cores`,
    Memory: typeof row.memory_bytes === "number" && memory(row.memory_bytes, row.memory_limit_bytes),
    Version: row.hash && mono(row.hash.slice(0, 8)),
    [typeof process === "number" ? "Process" : "Container"]: process && mono(String(process).slice(0, 12)),
    Addresses: ports.length > 0 && tags(ports.map((pair) => pair.join(" "))),
  });
}

function placement({ reason, machines }) {
  const rows = Object.entries(machines).sort(([a], [b]) => a.localeCompare(b, "en", { numeric: true }));
  return pagedTable(rows, ([name]) => name, [
    ["Machine", ([name]) => machineLink(name), "tight name"],
    ["Whether it may run the unit", ([, why]) => why, "text"],
  ], sentence(reason));
}

function versions(rows, app) {
  const action = (row) => !app && row.state !== "current" && actionButton(rollBackUnit(row.unit, row.hash));
  return table([...rows].reverse(), (row) => row.hash, [
    ["Version", (row) => mono(row.hash.slice(0, 8)), "tight"],
    ["State", (row) => badge(row.state), "tight"],
    ["Stored", (row) => at(row.at), "text"],
    ["", action, "number"],
  ]);
}

function unitFile(text) {
  const kind = (line) => (/^\s*\[/.test(line) ? "section" : /^\s*[#;]/.test(line) ? "faint" : null);
  return h("pre", { tabindex: "0" }, text.split("\n").map((line) => h("span", { class: kind(line) }, `${line}\n`)));
}

export function unit({ name: given, query }) {
  const name = /\.\w+$/.test(given) ? given : `${given}.service`, range = rangeOf(query, "1h");
  const isGroup = isTemplate(name), template = templateOf(name);
  const page = ask("unit.page", { unit: name, limit: 1 }), rows = page.value?.rows ?? [], app = rows[0]?.app;
  const why = ask("unit.why", { unit: name, brief: true }, 3000), isGone = why.error?.code === "missing";
  const state = () => {
    if (isGroup || rows.length > 1) return serverListing("unit.page", { unit: name }, "Find an instance", (found) => unitTable(found, ["Application"]));
    const status = refusal("unit.status", { unit: name }) === "" && ask("unit.status", { unit: name, brief: true }, SELDOM_MS);
    const endpoints = status.value?.rows?.find(({ machine }) => machine === rows[0]?.machine)?.endpoints;
    return panel("", loaded(page, () => rows.map((row) => instance({ ...row, endpoints }))));
  };
  return [
    heading(shortName(name), {
      above: [app ? appLink(app) : link(address("units"), "Units"), template !== name && unitLink(template)],
      state: !isGroup && rows.length === 1 && badge(rows[0].state, page.isStale ? "off" : undefined),
      about: isGroup ? page.value && `A template with ${plural(page.value.total, "instance")}` : !isGone && why.value && sentence(why.value.reason),
      actions: !isGone && page.value && [
        isGroup && actionButton(scale(name, page.value.total)), rows.length > 0 && actionButton(restartUnit(name)),
      ],
    }),
    tabs({
      overview: () => [
        isGone && notice("off", `The cluster has no unit ${name} now. If it had one, its events and logs remain for some days.`),
        troublesOf(concernsUnit(name)),
        !isGone && state(),
        pastTrouble("Problems in this range", { unit: name }, range),
        !isGone && !name.endsWith(".timer") && graphs({ unit: name }, range),
      ],
      logs: may("unit.logs") && (() => logViewer({ units: [name] })),
      events: () => eventBrowser({ unit: name }),
      placement: !isGroup && !isGone && (() => panel("", loaded(ask("unit.why", { unit: name }, SELDOM_MS), placement))),
      file: may("unit.cat") && !isGone && (() => [
        panel("Unit file", loaded(askIfAllowed("unit.cat", { unit: name }, SELDOM_MS), unitFile)),
        panel("Versions", loaded(askIfAllowed("unit.versions", { unit: name }, 5000), (found) => versions(found, app))),
      ]),
    }),
  ];
}
