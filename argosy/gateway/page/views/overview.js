// The first page: what has failed, the applications, the state of everything else, and advice.

import { may } from "../core/api.js";
import { h } from "../core/dom.js";
import { count, plural, sentence } from "../core/format.js";
import { ask } from "../core/queries.js";
import { address } from "../core/route.js";
import { askCluster } from "../parts/connection.js";
import { icon } from "../parts/icons.js";
import { ago, appLink, at, heading, joined, link, loaded, machineLink, mono, notice, panel, unitLink } from "../parts/layout.js";
import { APP_COLUMNS, appName, byUrgency, machineTable } from "../parts/listings.js";
import { REQUEST_COLUMNS, siteLinks } from "../parts/sites.js";
import { badge, toneOf } from "../parts/states.js";
import { table } from "../parts/table.js";
import { advicePanel, askFindings, askProblems, askTroubles, pastTrouble, troubleList } from "../parts/troubles.js";

const ROWS = 8, SITES_SHOWN = 2;
const SUBJECT_LINKS = { release: appLink, rollout: unitLink, restart: unitLink, drain: machineLink, update: machineLink };
const LAST_DAY = { since: "24h", until: "" };
const sum = (numbers) => numbers.reduce((total, number) => total + number, 0);

/** What may be said if no problem is listed. Only a report of `doctor` shows that nothing has failed. */
function verdict(troubles, { report, advice }) {
  const calm = (text, note) => h("div", { class: "calm ok" }, icon("ok"), h("div", null, h("div", null, text), h("small", { class: "faint" }, note)));
  if (!report) return calm(troubles.isStale ? "This page saw no problem" : "This page sees no problem", "argosy doctor checks more");
  if (!report.value) return h("p", { class: "empty loading", "aria-busy": "true" }, "Checking the cluster…");
  const checked = ["Last full check: ", ago(report.answeredAt / 1000)];
  if (troubles.isStale || report.isStale) return calm("Nothing had failed when the cluster last responded", checked);
  return calm(advice.length ? "Nothing has failed" : "Nothing is wrong", checked);
}

function trouble(query, findings) {
  const problems = askProblems();
  const failure = findings.report?.error?.message;
  return panel("", loaded(query, ({ omitted, unchecked }) => {
    const reasons = [...new Set([...Object.values(unchecked), failure].filter(Boolean))];
    const more = sum(Object.values(omitted));
    return [
      !problems.length && !reasons.length && verdict(query, findings),
      troubleList(problems),
      more > 0 && notice("warn", `${count(more)} more of the same kinds are not listed.`),
      reasons.map((why) => notice("warn", `Not everything could be checked: ${why}`)),
    ];
  }));
}

/** A number, and a bar of the `counts` by state that make it up. */
function tile(section, title, query, describe) {
  const { figure, of, counts } = query.value === undefined ? { figure: "–", counts: {} } : describe(query.value);
  const states = Object.entries(counts).filter(([, number]) => number);
  const others = states.filter(([state]) => toneOf(state) !== "ok").map(([state, number]) => `${count(number)} ${state}`);
  return h("a", { class: query.isStale ? "tile stale" : "tile", href: address(section) },
    h("span", { class: "faint" }, title),
    h("span", null, h("b", null, figure), of && ` ${of}`),
    h("span", { class: "shares" }, states.map(([state, number]) => h("span", { key: state, class: toneOf(state), vars: { "--share": number } }))),
    h("small", null, others.join(", ")));
}

function share(counts, state, word = state) {
  if (counts.unknown && !counts[state]) return { figure: "Unknown", counts };
  return { figure: count(counts[state] ?? 0), of: `of ${count(sum(Object.values(counts)) - (counts.completed ?? 0))} ${word}`, counts };
}

/** The counts of machines, in which those that hold their lease but report a problem are not ready. */
function withProblems({ counts: { ready = 0, ...others }, rows }, troubles) {
  const unready = new Set(rows.filter(({ state }) => state !== "ready").map(({ name }) => name));
  const names = troubles.filter(({ kind }) => ["disk-full", "machine-problem"].includes(kind)).map(({ name }) => name);
  const failing = Math.min(ready, new Set(names).difference(unready).size);
  return { failing, ...others, ready: ready - failing };
}

function tally(states) {
  const counts = {};
  for (const state of states) counts[state] = (counts[state] ?? 0) + 1;
  return counts;
}

function quorum({ members, quorum_margin: margin }) {
  const voters = members.filter(({ role }) => role !== "learner");
  const counts = tally(voters.map((member) => (member.cannot_write ? "failing" : member.state)));
  return margin < 0 ? { figure: "Lost", counts } : { figure: count(margin), of: `more ${margin === 1 ? "voter" : "voters"} may fail`, counts };
}

function underWay() {
  const operations = (ask("cluster.operations", {}, 5000).value?.operations ?? []).map((row, index) => ({
    key: index, what: [sentence(`${row.kind.replaceAll("-", " ")}: `), (SUBJECT_LINKS[row.kind] ?? String)(row.subject)], state: badge(row.phase),
    detail: joined([row.progress, row.reason, row.deadline && ["deadline ", at(row.deadline)], row.cancel && ["to cancel: ", mono(row.cancel)]].filter(Boolean)),
  }));
  const locks = (ask("lock.status", {}, 5000).value ?? []).flatMap(({ group, holders, queue }) => holders.map((holder) => ({
    key: `${group} ${holder.machine}`, what: [`Lock ${group}, held by `, machineLink(holder.machine)],
    state: holder.overdue ? badge("overdue", "bad") : badge("held", "busy"),
    detail: [holder.reason, queue.length && `${count(queue.length)} waiting`].filter(Boolean).join("; "),
  })));
  const rows = [...operations, ...locks];
  return rows.length > 0 && panel("Under way", table(rows.slice(0, 50), (row) => row.key, [
    ["What", (row) => row.what, "tight"], ["State", (row) => row.state, "tight"], ["Detail", (row) => row.detail, "text"],
  ]));
}

/** Previews and clones get only the rows that the applications leave free. */
function firstApplications(rows) {
  const first = new Set([...rows].sort((a, b) => Boolean(a.isNested) - Boolean(b.isNested)).slice(0, ROWS));
  return rows.filter((row) => first.has(row));
}

/** The first applications, with their sites and requests. A host's own page may show neither. */
function applications(rows) {
  const [[title], [stateTitle, state], healthy, release] = APP_COLUMNS, shown = firstApplications(byUrgency(rows));
  const columns = may("app.status") ? [
    [title, (row) => appName(row, siteLinks(row.app, SITES_SHOWN)), "name"],
    [stateTitle, (row) => [state(row), row.detail && h("div", { class: "faint wide" }, row.detail)], "state"],
    [healthy[0], healthy[1], "number wide"], release, ...REQUEST_COLUMNS,
  ] : APP_COLUMNS;
  return table(shown, (row) => row.app, columns);
}

export function overview() {
  const troubles = askTroubles(), cluster = askCluster(), findings = askFindings();
  const apps = ask("app.list", { routes: true }, 5000), machines = ask("machine.page", { limit: ROWS }), units = ask("unit.page", { limit: 1 }, 5000);
  const current = troubles.value?.troubles ?? [];
  const isPast = (event) => !current.some(({ unit, name, since, reason }) =>
    [unit, name].includes(event.unit || event.app || event.machine)
    && (event.time >= (since ?? 0) - 60 || (reason && event.text.includes(reason))));
  const failed = askProblems().length;
  return [
    heading("Overview", { about: failed > 0 && `${plural(failed, "problem")} ${failed > 1 ? "need" : "needs"} attention` }),
    trouble(troubles, findings),
    apps.value?.length > 0 && panel("Applications", loaded(apps, applications), link(address("apps"), "All applications")),
    underWay(),
    h("div", { class: "tiles" },
      tile("apps", "Applications", apps, (rows) => share(tally(rows.map(({ state }) => state)), "running")),
      tile("units", "Units", units, ({ counts, pending }) => (pending ? { figure: "…", of: "counting", counts: {} } : share(counts, "active"))),
      tile("machines", "Machines", machines, (page) => share(withProblems(page, current), "ready", "healthy")),
      tile("machines", "Quorum", cluster, quorum)),
    panel("Machines", loaded(machines, ({ rows }) => machineTable(rows)), link(address("machines"), "All machines")),
    pastTrouble("Earlier problems", {}, LAST_DAY, { isShown: isPast, whenEmpty: "No other problems in the last 24 hours." }),
    advicePanel(findings.advice),
  ];
}
