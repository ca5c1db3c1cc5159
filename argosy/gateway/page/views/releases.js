// The releases of an application, and why the newest has failed.

import { call } from "../core/api.js";
import { h } from "../core/dom.js";
import { duration } from "../core/format.js";
import { SELDOM_MS, watch } from "../core/queries.js";
import { around } from "../core/range.js";
import { address } from "../core/route.js";
import { rollBackApp } from "../parts/actions.js";
import { actionButton } from "../parts/dialog.js";
import { icon } from "../parts/icons.js";
import { ago, at, faint, link, loaded, NOTHING, panel, shortName, tags } from "../parts/layout.js";
import { linesOf, logLines, nameOf, problemsOf } from "../parts/logs.js";
import { badge } from "../parts/states.js";
import { table } from "../parts/table.js";

const CHANGES_SHOWN = 6;

const commitLine = ({ commit }) => commit && h("p", null,
  h("code", { title: commit.hash }, commit.hash.slice(0, 8) + (commit.is_dirty ? "-dirty" : "")), " ", commit.subject);

const logsLink = (app, release) => link(address("apps", app, { tab: "logs", ...around(release.ended ?? release.began) }), "All logs from that time");

export function failedRelease({ app, release: live, releases }) {
  const failed = releases.at(-1);
  const load = async () => {
    const streams = await call("app.failure-log", { name: app });
    const culprit = nameOf(streams[0] ?? { unit: failed.culprit });
    return { culprit, lines: linesOf(streams).map((line, key) => ({ ...line, key })), problems: problemsOf(streams) };
  };
  const log = ({ culprit, lines, problems }) => [
    lines.length > 0 && [h("p", { class: "faint" }, `The last log lines of ${culprit}:`), logLines(lines)],
    problems.map((text) => h("p", { class: "faint" }, text)),
  ];
  const then = !failed.ended ? "It is being rolled back." : live ? `It was rolled back, and release ${live} is live.` : "Its units were destroyed.";
  return panel("", h("div", { class: "trouble bad" }, icon("bad"), h("div", null,
    h("div", { class: "summary" }, h("h3", null, `Release ${failed.release} failed`), faint(`by ${failed.who} · `, ago(failed.began))),
    commitLine(failed),
    h("p", null, failed.reason),
    failed.culprit && loaded(watch(`failure of ${app} ${failed.release}`, failed.ended, load, SELDOM_MS), log),
    h("p", { class: "faint" }, `${then} `, logsLink(app, failed)))));
}

function changes(app, row) {
  const all = Object.entries(row.changes).map(([unit, change]) => `${change} ${shortName(unit)}`);
  return [
    commitLine(row),
    row.summary?.length ? row.summary.map((line) => h("p", null, line))
      : tags([...all.slice(0, CHANGES_SHOWN), ...(all.length > CHANGES_SHOWN ? [`${all.length - CHANGES_SHOWN} more`] : [])]),
    row.restores && h("p", { class: "faint" }, `Restores release ${row.restores}`),
    row.reason && h("p", { class: "problem" }, row.reason, " ", logsLink(app, row)),
  ];
}

export function releaseTable({ app, releases }) {
  return table([...releases].reverse(), (row) => row.release, [
    ["Release", (row) => row.release, "tight name"],
    ["State", (row) => badge(row.state), "tight"],
    ["Began", (row) => at(row.began), "tight"],
    ["Took", (row) => (row.ended ? duration(row.ended - row.began) : NOTHING), "number wide"],
    ["By", (row) => row.who, "tight"],
    ["Changes", (row) => changes(app, row), "text"],
    ["", (row) => row.state === "superseded" && actionButton(rollBackApp(app, row.release)), "number"],
  ]);
}
