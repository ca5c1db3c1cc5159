// The tables of applications, units and machines, which several views show.

import { call, isConsole } from "../core/api.js";
import { h } from "../core/dom.js";
import { bytes, count, decimal, duration, percent } from "../core/format.js";
import { watch } from "../core/queries.js";
import { route } from "../core/route.js";
import { askCluster } from "./connection.js";
import { searchField, stateChoices } from "./filters.js";
import { appLink, faint, loaded, machineLink, meter, NOTHING, panel, toolbar, unitLink } from "./layout.js";
import { badge } from "./states.js";
import { pager, pageWanted, table } from "./table.js";

const isSeen = (figure) => typeof figure === "number";
const APP_ORDER = ["failed", "degraded", "rolling-back", "unknown", "deploying"];
const urgency = (app) => (APP_ORDER.includes(app.state) ? APP_ORDER.indexOf(app.state) : APP_ORDER.length + !app.detail);

/** The applications that need attention come first, and each is followed by its previews and clones. */
export function byUrgency(apps) {
  const sorted = [...apps].sort((a, b) => urgency(a) - urgency(b)), names = new Set(apps.map(({ app }) => app));
  const copies = new Map(apps.map(({ app }) => [app, []]));
  for (const row of sorted) copies.get(row.clone_of)?.push({ ...row, isNested: true });
  return sorted.filter((row) => !names.has(row.clone_of)).flatMap((row) => [row, ...copies.get(row.app)]);
}

export const appName = (row, ...below) =>
  h("div", { class: row.isNested ? "app-name nested" : "app-name", title: row.app }, appLink(row.app), ...below);
export const cores = (figure) => (isSeen(figure) ? figure.toFixed(3) : NOTHING);

export function memory(used, limit) {
  if (!isSeen(used)) return NOTHING;
  return limit ? meter([bytes(used), faint(` / ${bytes(limit)}`)], used / limit) : meter(bytes(used));
}

/** The cluster counts a unit that it cannot see as not healthy, which does not mean that it is down. */
export const healthyCount = (row) => (row.state === "unknown" ? "?" : count(row.healthy));
export const HEALTHY_COLUMN = ["Healthy", (row) => `${healthyCount(row)} / ${count(row.units)}`, "number"];

export const APP_COLUMNS = [
  ["Application", (row) => appName(row), "name"],
  ["State", (row) => badge(row.state), "tight"],
  HEALTHY_COLUMN,
  ["Release", (row) => row.release || NOTHING, "number wide"],
  isConsole && ["Detail", (row) => faint(row.detail), "text wide"],
];

/** `without`: titles of columns to leave out. */
export function unitTable(rows, without = []) {
  const columns = [
    ["Unit", (row) => [unitLink(row.unit), row.copies > 1 && faint(` on ${count(row.copies)} machines`)], "name"],
    ["State", (row) => badge(row.state)],
    ["Application", (row) => appLink(row.app), "wide"],
    ["Machine", (row) => machineLink(row.machine)],
    ["CPU", (row) => cores(row.cpu), "number wide"],
    ["Memory", (row) => memory(row.memory_bytes, row.memory_limit_bytes), "number wide"],
    ["Restarts", (row) => row.restarts || faint(0), "number wide"],
    ["For", (row) => (isSeen(row.since_s) ? duration(row.since_s) : NOTHING), "number wide"],
  ];
  return table(rows, (row) => `${row.unit} ${row.machine}`, columns.filter(([title]) => !without.includes(title)), "No units.");
}

export function machineBadge(row) {
  return row.state === "ready" && row.problems.length ? badge(row.problems[0].split(":")[0], "bad") : badge(row.state);
}

/** What a machine does now. Its own record only says whether it may get a vote. */
export function machineRole(row) {
  const role = askCluster().value?.members.find(({ id }) => id === row.id)?.role ?? row.role;
  return role === "learner" ? "standby" : role;
}

export function machineTable(rows) {
  const disk = (row) => (isSeen(row.disk_used) ? meter(percent(row.disk_used), row.disk_used) : NOTHING);
  return table(rows, (row) => row.id, [
    ["Machine", (row) => machineLink(row.name), "name"],
    ["State", (row) => h("span", { title: row.problems.join("\n") || null }, machineBadge(row))],
    ["Role", machineRole, "wide"],
    ["Address", (row) => faint(row.address), "wide"],
    ["Units", (row) => count(row.units), "number"],
    ["CPU", (row) => (isSeen(row.cpu) && row.cpus ? meter(percent(row.cpu / row.cpus), row.cpu / row.cpus) : NOTHING), "number wide"],
    ["Memory", (row) => memory(row.memory_bytes, row.memory_total_bytes), "number wide"],
    ["Disk", disk, "number"],
    ["Load", (row) => (isSeen(row.load) ? decimal(row.load) : NOTHING), "number wide"],
    ["Version", (row) => faint(row.version), "number wide"],
  ], "No machines.");
}

/** A listing that the cluster filters and pages as the address says. */
export function serverListing(verb, scope, label, render) {
  const { search = "", state = "" } = route().query, filters = { search, state, ...pageWanted() };
  const query = watch(`${verb} ${JSON.stringify(scope)}`, filters, () => call(verb, { ...scope, ...filters }));
  return [
    toolbar(searchField(label), h("div", { class: query.isStale ? "stale" : "" }, stateChoices(query.value?.counts))),
    panel("", loaded(query, ({ rows, total, pending }) => [
      render(rows), pager(total), pending > 0 && h("p", { class: "footnote" }, `Still counting: ${count(pending)} more are not listed yet.`),
    ])),
  ];
}
