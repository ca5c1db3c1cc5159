// What is wrong now, with its reason and its fix, and what was wrong recently.

import { may } from "../core/api.js";
import { h } from "../core/dom.js";
import { count, now, quoted, sentence } from "../core/format.js";
import { ask, SELDOM_MS } from "../core/queries.js";
import { askIfAllowed } from "../core/rights.js";
import { address } from "../core/route.js";
import { drain, restartApp, restartUnit, rollBackApp, templateOf, undrain } from "./actions.js";
import { command } from "./copy.js";
import { actionButton } from "./dialog.js";
import { askEvents, eventText, subjectLink } from "./events.js";
import { icon } from "./icons.js";
import { ago, at, faint, link, loaded, machineLink, panel } from "./layout.js";
import { table } from "./table.js";

const RECENT_EVENTS = 300, RECENT_ROWS = 8, ADVICE_MS = 60000;
/** Seconds after which a finding shows its age. */
const FRESH_S = 5;

export const askTroubles = () => ask("troubles");

const dated = (findings, query) => findings.map((finding) => ({ ...finding, checked: query.answeredAt / 1000 }));

/** A whole report is costly and seldom asked for, so only the checks that have failed are repeated as often as troubles. */
function rechecked(failures, app) {
  const byKind = Map.groupBy(failures, ({ id }) => id.split("/")[0]);
  return [...byKind].flatMap(([finding, reported]) => {
    const query = ask("doctor.recheck", { finding, app });
    return query.value ? dated(query.value, query) : reported;
  });
}

/** The `failures` and the `advice` among the findings in the answer to a query. Troubles have a query of their own. */
function sorted(findings, query, app = "") {
  const others = dated(findings.filter(({ is_trouble }) => !is_trouble), query);
  const hasFailed = ({ is_failure, severity }) => is_failure || severity === "critical";
  const troubles = new Set(askTroubles().value?.troubles.map(({ id }) => id));
  return {
    failures: rechecked(others.filter(hasFailed), app).filter(({ id }) => !troubles.has(id)),
    advice: others.filter((finding) => !hasFailed(finding)),
  };
}

/**
 * What `argosy doctor` finds besides the troubles: `failures`, and `advice`. Both are undefined while they are not known.
 * `report` is the query, which a host's own page lacks.
 */
export function askFindings() {
  if (!may("doctor")) return {};
  const report = ask("doctor", {}, ADVICE_MS);
  if (!report.value) return { report };
  const { problems, missing = [], order = [] } = report.value;
  const ranks = new Map(order.map((id, rank) => [id, rank]));
  const rankOf = ({ id }) => ranks.get(id) ?? 0;
  const findings = [...problems, ...missing].sort((first, second) => rankOf(first) - rankOf(second));
  return { report, ...sorted(findings, report) };
}

/** The same for one application, with the reasons why they may be incomplete. */
export function askFindingsFor(name) {
  const query = askIfAllowed("app.status", { name, findings: true }, SELDOM_MS);
  const { findings, unchecked = [] } = query.value ?? {};
  return { ...(findings && sorted(findings, query, name)), unchecked };
}

/** All that is known to have failed: what the overview lists, and the sidebar and the tab's title count. */
export const askProblems = () => [...(askTroubles().value?.troubles ?? []), ...(askFindings().failures ?? [])];

function labelOf({ id, severity, is_precaution }) {
  if (!is_precaution) return severity;
  return id.startsWith("obstacle/") ? "obstacle to failover" : "missing precaution";
}

function addressOf({ subject, name, unit }) {
  if (subject === "unit") return address("units", unit || name);
  if (subject === "app") return address("apps", name);
  if (subject === "machine") return address("machines", name);
  if (subject === "volume" && may("volume.list")) return address("volumes", name);
  if (subject === "route" && may("ingress.list")) return address("routes");
  if (subject === "certificate" && may("certificate.list")) return address("routes", "", { tab: "certificates" });
  return unit ? address("units", unit) : address("machines");
}

/** The action that does what the command of a trouble does. */
function fixOf({ fix, name, unit, app, machine }) {
  const actions = [restartUnit(unit), restartUnit(name), restartApp(app), rollBackApp(app), drain(machine), undrain(machine)];
  return actions.find((action) => action.command("") === fix);
}

function card(trouble, more) {
  const tone = trouble.severity === "critical" ? "bad" : "warn", action = trouble.subject && fixOf(trouble);
  const log = trouble.unit && trouble.subject !== "app" && may("unit.logs")
    && h("a", { class: "button", href: address("units", trouble.unit, { tab: "logs" }) }, "Log");
  const beginsWithName = trouble.summary.startsWith(`${trouble.name} `) || (trouble.app && trouble.summary.startsWith(trouble.app));
  const title = beginsWithName ? trouble.summary : sentence(trouble.summary);
  const isOld = trouble.checked < now() - FRESH_S;
  return h("li", { class: `trouble ${tone}`, key: trouble.id },
    icon(tone),
    h("div", null,
      h("div", { class: "summary" },
        h("h3", null, trouble.subject ? link(addressOf(trouble), title) : title),
        faint(labelOf(trouble), trouble.since && [" · ", ago(trouble.since)], isOld && [" · checked ", ago(trouble.checked)])),
      trouble.reason && h("p", null, sentence(trouble.reason)),
      h("div", { class: "fix" }, faint(`${trouble.remedy}${trouble.fix ? ":" : "."}`),
        trouble.fix && command(trouble.fix), trouble.fix_on && faint(`as root on ${trouble.fix_on}`), action && actionButton(action), log),
      more));
}

/** It is folded, so that it does not bury the status. `others`: further cards that count as advice. */
export function advicePanel(advice = [], unchecked = [], others = []) {
  const total = advice.length + others.length;
  const size = [total && `${count(total)} ${total === 1 ? "piece" : "pieces"}`, unchecked.length && "not everything was checked"];
  return total + unchecked.length > 0 && h("details", { class: "panel folded", key: "advice" },
    h("summary", null, h("h2", null, "Advice"), faint(size.filter(Boolean).join("; "))),
    h("ul", { class: "troubles advice" }, advice.map((finding) => card(finding, acceptance(finding)))),
    others,
    unchecked.map((why) => h("p", { class: "footnote" }, `Not checked: ${why}`)),
    h("p", { class: "footnote" }, "In a terminal, argosy doctor also suggests health checks and memory limits, and tests the network."));
}

const acceptance = ({ id }) => h("div", { class: "fix" }, faint("Or accept the risk:"), command(`argosy doctor --accept ${quoted(id)}`));

/** The consequence of an incident names that, and has its remedy. Only a unit without a machine keeps its own. */
function withCommonRemedy(trouble) {
  const cause = askTroubles().value?.incidents?.find(({ consequences }) => consequences.includes(trouble.id));
  if (!cause || trouble.kind === "unit-unplaced") return trouble;
  const summary = cause.summary[0].toUpperCase() + cause.summary.slice(1);
  return { ...trouble, remedy: `${summary}. ${cause.remedy}`, fix: cause.fix, fix_on: "" };
}

export const troubleList = (troubles) => troubles.length > 0
  && h("ul", { class: "troubles" }, troubles.map((trouble) => card(withCommonRemedy(trouble))));

/** The troubles of which `concerns(trouble)` is true, for the head of a view. */
export function troublesOf(concerns) {
  const query = askTroubles(), own = query.value?.troubles.filter(concerns) ?? [];
  return own.length > 0 && panel("", loaded(query, () => troubleList(own)));
}

export const concernsUnit = (unit) => (trouble) =>
  trouble.unit === unit || (trouble.subject === "unit" && [unit, templateOf(unit)].includes(trouble.name));

/** The newest of the events with the same subject and cause, and how many `times` there were such. */
function grouped(rows) {
  const groups = new Map();
  for (const row of [...rows].reverse()) {
    const key = JSON.stringify([row.unit || row.app || row.machine, row.cause || row.text]);
    if (!groups.has(key)) groups.set(key, { ...row, key, times: 0 });
    groups.get(key).times += 1;
  }
  return [...groups.values()];
}

/** The trouble of a subject in a range; `isShown(event)` selects among it. Without any, the panel needs `whenEmpty`. */
export function pastTrouble(title, subject, range, { isShown = () => true, whenEmpty = "" } = {}) {
  const query = askEvents(subject, range, { trouble: true, lines: RECENT_EVENTS });
  const rows = grouped(query.value?.rows.filter((row) => row.level === "trouble" && isShown(row)) ?? []);
  if (!rows.length && !whenEmpty) return null;
  const more = rows.length > RECENT_ROWS ? `${count(rows.length - RECENT_ROWS)} more` : "All events";
  return panel(title, loaded(query, ({ older, notices = [] }) => [table(rows.slice(0, RECENT_ROWS), (row) => row.key, [
    ["When", (row) => [h("span", { class: "dot warn" }), whenEmpty ? ago(row.time) : at(row.time)], "tight"],
    ["Subject", subjectLink, "tight"],
    ["What happened", (row) => [eventText(row), row.times > 1 && faint(` · ${row.times} times`)], "text"],
    ["Machine", (row) => machineLink(row.machine), "tight wide"],
  ], older ? `None among the last ${RECENT_EVENTS} problem events.` : whenEmpty),
  notices.map(({ text }) => h("p", { class: "footnote" }, sentence(text)))]),
  link(address("events", "", { ...subject, ...range, level: "trouble" }), more));
}
