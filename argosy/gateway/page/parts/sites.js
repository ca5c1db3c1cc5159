// The sites of an application, and a summary of its requests.

import { call } from "../core/api.js";
import { h, isSite } from "../core/dom.js";
import { count, delay, now, percent, rate } from "../core/format.js";
import { SELDOM_MS, watch } from "../core/queries.js";
import { askIfAllowed } from "../core/rights.js";
import { faint, NOTHING } from "./layout.js";

const SITES_MS = 60000, PERIOD_S = 900, POINTS = 45, HEIGHT = 20;

const askSites = (name) => askIfAllowed("app.status", { name, sites: true }, SITES_MS).value?.sites ?? [];

/** Links to the first sites of an application. One with a wildcard has no address to link to. */
export function siteLinks(name, most) {
  const sites = askSites(name);
  const one = ({ url }) => {
    const text = url.replace(/^https?:\/\//, "").replace(/\/$/, "");
    return isSite(url) ? h("a", { key: url, site: url, target: "_blank", rel: "noopener noreferrer" }, text) : h("span", { key: url }, text);
  };
  return sites.length > 0 && h("span", { class: "sites" }, sites.slice(0, most).map(one), sites.length > most && faint(`and ${count(sites.length - most)} more`));
}

/** The requests of the last 15 minutes; undefined for an application without sites, and while they are not known. */
function askRequests(app) {
  if (!askSites(app).length) return undefined;
  const load = () => call("figures.series", { app, since: now() - PERIOD_S, points: POINTS, only_requests: true });
  const { value, isStale } = watch(`requests ${app}`, null, load, SELDOM_MS);
  return value?.average_requests && !isStale ? value : undefined;
}

/** A bar for each step, whose errors are red. It is drawn by hand, so that the first page need not load plotly.js. */
function bars({ requests: { requests_per_s: all, errors_per_s: errors } }) {
  const top = Math.max(...all) || 1;
  const path = (values) => values.map((value, at) => (value ? `M${at + 0.5} ${HEIGHT}v${-Math.max(0.6, (HEIGHT * value) / top)}` : "")).join("");
  return h("svg", { class: "bars", viewBox: `0 0 ${all.length} ${HEIGHT}`, preserveAspectRatio: "none", role: "img", "aria-label": `At most ${rate(Math.max(...all))}` },
    h("path", { d: path(all) }), h("path", { class: "errors", d: path(errors) }));
}

function column(title, classes, cell) {
  return [title, ({ app }) => {
    const answer = askRequests(app);
    return (answer && cell(answer.average_requests, answer)) || NOTHING;
  }, classes];
}

export const REQUEST_COLUMNS = [
  column("Requests, 15 min", "requests", (average, answer) => h("span", { class: "traffic" }, bars(answer), h("span", null,
    rate(average.requests_per_s), answer.notices.length > 0 && h("span", { class: "faint", title: answer.notices.join("\n") }, " or more")))),
  column("Errors", "number wide", ({ requests_per_s: all, errors_per_s: errors }) => all > 0 && (errors > 0 && errors < all / 1000 ? "< 0.1%" : percent(errors / all))),
  column("95% within", "number wide", ({ p95_s }) => p95_s !== null && delay(p95_s)),
];
