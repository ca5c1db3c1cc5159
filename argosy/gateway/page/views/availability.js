// What keeps visitors from an application now, and what would if a machine, a site or a provider failed.

import { h } from "../core/dom.js";
import { endMaintenance } from "../parts/actions.js";
import { command } from "../parts/copy.js";
import { actionButton } from "../parts/dialog.js";
import { icon } from "../parts/icons.js";
import { ago, faint, panel } from "../parts/layout.js";
import { advicePanel, askFindingsFor, troubleList } from "../parts/troubles.js";

/** A sentence in which each quoted command can be copied. */
const withCommands = (text) => text.split(/'(argosy [^']*)'/).map((part, at) => (at % 2 ? command(part) : part && h("span", null, part)));

const card = (tone, ...content) => h("div", { class: `trouble ${tone}` }, icon(tone), h("div", null, ...content));

/** The open window, with the steps that end it in their order. */
export function maintenanceWindow({ app, releases, maintenance, maintenance_steps }) {
  const hasFailed = maintenance.migration > 0 && releases.at(-1).state !== "deploying";
  const opener = maintenance.release ? `release ${maintenance.release}` : maintenance.who;
  return panel("", card(hasFailed ? "bad" : "warn",
    h("div", { class: "summary" }, h("h3", null, "Visitors get the maintenance page"), faint(`opened by ${opener} · `, ago(maintenance.since))),
    maintenance_steps.map((step) => h("div", { class: "fix" }, withCommands(step))),
    h("div", { class: "fix" }, actionButton(endMaintenance(app)))));
}

/** The failures of an application that only `argosy doctor` finds. */
export function otherFailures(name) {
  const { failures = [] } = askFindingsFor(name);
  return failures.length > 0 && panel("", troubleList(failures));
}

/** The advice for an application, with the obstacles that are no findings, because they are chosen or uncertain. */
export function safety(name, { obstacles = [], sites, providers }) {
  const { advice, unchecked } = askFindingsFor(name);
  const all = [...obstacles, ...(sites?.obstacles ?? []), ...(providers?.obstacles ?? [])];
  const unlisted = all.filter(({ is_certain, is_chosen }) => !advice || !is_certain || is_chosen);
  return advicePanel(advice, unchecked, unlisted.map(obstacleCard));
}

function obstacleCard({ reason, remedy, fix, is_certain }) {
  return card("warn",
    h("div", { class: "summary" }, h("h3", null, reason), faint(is_certain ? "obstacle to failover" : "Argosy cannot tell whether this matters")),
    h("div", { class: "fix" }, faint(`${remedy}${fix ? ":" : "."}`), fix && command(fix)));
}
