// The list of applications, and one of them.

import { may } from "../core/api.js";
import { h } from "../core/dom.js";
import { bytes, count, plural, sentence, since } from "../core/format.js";
import { ask, SELDOM_MS } from "../core/queries.js";
import { rangeOf } from "../core/range.js";
import { askIfAllowed, askPlan, refusal } from "../core/rights.js";
import { address } from "../core/route.js";
import { isTemplate, restartApp, restartUnit, rollBackApp, scale, undoDeployment } from "../parts/actions.js";
import { actionButton } from "../parts/dialog.js";
import { eventBrowser } from "../parts/events.js";
import { searched, searchField } from "../parts/filters.js";
import { graphs } from "../parts/graphs.js";
import { appLink, faint, heading, link, loaded, panel, shortName, tabs, toolbar } from "../parts/layout.js";
import { APP_COLUMNS, appName, byUrgency, HEALTHY_COLUMN, healthyCount, serverListing, unitTable } from "../parts/listings.js";
import { logViewer } from "../parts/logs.js";
import { backupPanel, CERTIFICATE_COLUMNS, FEW_ENDPOINTS, lastBackup, ROUTE_COLUMNS, VOLUME_COLUMNS, volumeKey } from "../parts/resources.js";
import { siteLinks } from "../parts/sites.js";
import { badge } from "../parts/states.js";
import { pagedTable, table } from "../parts/table.js";
import { pastTrouble, troublesOf } from "../parts/troubles.js";
import { maintenanceWindow, otherFailures, safety } from "./availability.js";
import { failedRelease, releaseTable } from "./releases.js";

const SITES_SHOWN = 10;

export function apps() {
  return [
    heading("Applications"),
    toolbar(searchField("Find an application")),
    panel("", loaded(ask("app.list", { routes: true }), (rows) => pagedTable(byUrgency(searched(rows, (row) => row.app)), (row) => row.app, APP_COLUMNS,
      rows.length ? "No application has that name." : "No applications. 'argosy app deploy' deploys a Compose file."))),
  ];
}

/** Hosts before 0.12.0 tell only the unit. A schedule has a row of its own. */
function serviceName({ service, unit }) {
  if (!service) return shortName(unit);
  return unit.endsWith(".timer") ? `${service}.timer` : service;
}

function services({ services: rows }) {
  const serviceLink = (row) => h("a", { class: "service", href: address("units", row.unit) }, serviceName(row));
  const actions = ({ unit, units, state }) => h("div", { class: "actions" },
    isTemplate(unit) && state !== "missing" && actionButton(scale(unit, units)),
    units > 0 && !["completed", "missing"].includes(state) && !unit.endsWith(".timer") && actionButton(restartUnit(unit)));
  return panel("Services", table(rows, (row) => row.unit, [
    ["Service", serviceLink, "tight name"],
    ["State", (row) => badge(row.state), "tight"],
    HEALTHY_COLUMN,
    ["Detail", (row) => faint(row.detail), "text wide"],
    may("unit.restart") && ["Actions", actions, "number wide"],
  ]));
}

/** The routes, certificates and volumes of an application, as far as it has any. */
function resources({ app: name, instances }) {
  const units = new Set(instances.map(({ unit }) => unit));
  const ingress = ask("ingress.list", { app: name, ...FEW_ENDPOINTS }, SELDOM_MS);
  const [certificates, volumes] = ["certificate.list", "volume.list"].map((verb) => ask(verb, {}, SELDOM_MS));
  const routes = ingress.value?.routes.filter((row) => row.service.endsWith(`.${name}`) || row.endpoints.some(({ unit }) => units.has(unit)));
  const part = (title, query, rows, keyOf, columns) =>
    (rows?.length > 0 || query.error) && panel(title, loaded(query, () => table(rows, keyOf, columns)));
  return [
    part("Routes", ingress, routes, (row) => row.route, ROUTE_COLUMNS),
    part("Certificates", certificates, certificates.value?.filter((row) => routes?.some(({ host }) => row.serves.includes(host))),
      (row) => row.certificate + row.name, CERTIFICATE_COLUMNS),
    part("Volumes", volumes, volumes.value?.filter((row) => row.volume.startsWith(`${name}.`) || row.units.some((unit) => units.has(unit))),
      volumeKey, [...VOLUME_COLUMNS, may("volume.backups") && ["Last backup", lastBackup, "number"]]),
  ];
}

function copies(name) {
  const rows = ask("app.list", { routes: true }).value?.filter((row) => row.clone_of === name);
  const [[title], ...others] = APP_COLUMNS;
  const columns = [[title, (row) => appName(row, siteLinks(row.app, 1)), "name"], ...others];
  return rows?.length > 0 && panel("Previews and clones", table(rows, (row) => row.app, columns));
}

/** Rehearsed deployments, updates and drills, the newest first; nothing if the application has had none. */
function rehearsals(name) {
  const query = ask("app.rehearsals", { name }), { runs = [], proof } = query.value ?? {};
  const verified = proof ? `Backup ${proof.backup.slice(0, 8)} was verified ${since(proof.time)}` : "No backup has been verified";
  return runs.length > 0 && panel(`Rehearsals · ${verified}`, loaded(query, () => table([...runs].reverse(), (run) => run.number, [
    ["Number", (run) => count(run.number), "tight"],
    ["For", (run) => run.purpose, "tight"],
    ["Outcome", (run) => badge(run.outcome ?? "rehearsing"), "tight"],
    ["Detail", (run) => faint((run.outcome ? run.reason : run.step) ?? ""), "text"],
    ["Began", (run) => since(run.began), "number"],
  ])));
}

function survival({ answer, reasons, is_capacity_checked, is_memory_checked }) {
  const room = is_memory_checked ? "the other machines have enough capacity" : "reservations fit on the other machines; memory in use was not checked";
  const capacity = is_capacity_checked ? room : "spare capacity is not checked";
  return `Survives the loss of any one machine: ${answer} (${reasons.join("; ") || capacity})`;
}

function widerSurvival(level, verdict) {
  return verdict && `Survives the loss of any one ${level}: ${verdict.answer}${verdict.reasons.length ? ` (${verdict.reasons.join("; ")})` : ""}`;
}

function summary(status) {
  const commit = status.releases?.find(({ release }) => release === status.release)?.commit;
  return [
    status.release ? `Release ${status.release}` : "No release is live",
    commit && `Commit ${commit.hash.slice(0, 8)}${commit.is_dirty ? "-dirty" : ""} ${commit.subject}`,
    `${healthyCount(status)} of ${plural(status.units, "unit")} healthy`,
    typeof status.memory_bytes === "number" && `${(status.cpu ?? 0).toFixed(3)} cores, ${bytes(status.memory_bytes)}`,
    status.detail && (status.clone_of || ["degraded", "stopped", "unknown"].includes(status.state)) && sentence(status.detail),
    status.release > 0 && status.survival && survival(status.survival),
    status.release > 0 && widerSurvival("site", status.survival?.sites),
    status.release > 0 && widerSurvival("provider", status.survival?.providers),
  ].filter(Boolean).join(" · ");
}

/** Offers what `argosy app rollback` would do. */
function rollbackButton(name, releases) {
  const newest = releases.at(-1);
  if (newest.state === "deploying") return actionButton(undoDeployment(name, newest.release));
  if (!newest.ended || !may("app.rollback")) return null;
  const { value: plan, error } = askPlan("app.rollback", { name }, newest.release);
  if (plan) return plan.release > 0 && actionButton(rollBackApp(name, plan.release));
  return error && error.code !== "missing" && actionButton(rollBackApp(name));
}

export function app({ name, query }) {
  const mayRead = refusal("app.status", { name }) === "", range = rangeOf(query, "1h");
  const asked = mayRead ? askIfAllowed("app.status", { name, routes: true }) : ask("app.list", { routes: true });
  const status = mayRead ? asked.value : asked.value?.find((row) => row.app === name);
  const newest = status?.releases?.at(-1);
  const units = () => serverListing("unit.page", { app: name }, "Find a unit", (rows) => unitTable(rows, ["Application"]));
  const overview = () => [
    status?.maintenance && maintenanceWindow(status),
    mayRead && status && newest.reason && failedRelease(status),
    troublesOf((trouble) => trouble.app === name && !(mayRead && trouble.kind === "release-failed")),
    status?.release > 0 && mayRead && otherFailures(name),
    mayRead ? loaded(asked, services) : units(),
    mayRead && status && !status.clone_of && copies(name),
    status && graphs({ app: name }, range),
    pastTrouble("Problems in this range", { app: name }, range),
    mayRead && status && resources(status),
    mayRead && status && backupPanel(status),
    mayRead && status && may("app.rehearsals") && rehearsals(name),
    status?.release > 0 && status.survival && safety(name, status.survival),
  ];
  return [
    heading(name, {
      above: [link(address("apps"), "Applications"), status?.clone_of && appLink(status.clone_of)],
      state: status && badge(status.state, asked.isStale ? "off" : undefined),
      about: status && [mayRead && siteLinks(name, SITES_SHOWN), summary(status)],
      actions: newest && [
        rollbackButton(name, status.releases),
        status.release > 0 && actionButton(restartApp(name)),
      ],
    }),
    tabs({
      overview,
      units,
      releases: mayRead && (() => [newest?.reason && failedRelease(status), panel("", loaded(asked, releaseTable))]),
      logs: may("unit.logs") && (() => logViewer({ app: name })),
      events: () => eventBrowser({ app: name }),
    }),
  ];
}
