// How requests reach units: routes, certificates, and the addresses of services.

import { ask } from "../core/queries.js";
import { refusal } from "../core/rights.js";
import { searched, searchField } from "../parts/filters.js";
import { heading, loaded, machineLink, mono, NOTHING, notice, panel, tabs, toolbar } from "../parts/layout.js";
import { requests } from "../parts/requests.js";
import { CERTIFICATE_COLUMNS, FEW_ENDPOINTS, ROUTE_COLUMNS } from "../parts/resources.js";
import { badge } from "../parts/states.js";
import { pagedTable } from "../parts/table.js";
import { troublesOf } from "../parts/troubles.js";

const EVERY_MS = 5000;
const NO_ROUTES = { with_routes: false };

const SERVICE_COLUMNS = [
  ["Service", (row) => row.service, "name"],
  ["Address", (row) => (row.address ? mono(row.address) : NOTHING)],
  ["Healthy", (row) => `${row.healthy} / ${row.instances}`, "number"],
];
const PROXY_COLUMNS = [
  ["Machine", (row) => machineLink(row.machine), "tight name"],
  ["State", (row) => badge(row.state), "tight"],
  ["Floating address", (row) => row.floating || NOTHING, "tight"],
  ["Problem", (row) => row.problem, "text"],
];

const listing = (verb, label, rowsOf, keyOf, columns, args = {}) => () => [
  toolbar(searchField(`Find a ${label}`)),
  panel("", loaded(ask(verb, args, EVERY_MS), (answer) => pagedTable(searched(rowsOf(answer), keyOf), keyOf, columns, `No ${label}s.`))),
];

export function routes() {
  return [
    heading("Routes"),
    ask("ingress.list", NO_ROUTES, EVERY_MS).value?.enabled === false && notice("off", "The ingress is disabled. 'argosy ingress enable' starts it."),
    troublesOf(({ subject }) => ["route", "certificate"].includes(subject)),
    tabs({
      routes: listing("ingress.list", "route", (answer) => answer.routes, (row) => row.route, ROUTE_COLUMNS, FEW_ENDPOINTS),
      requests: refusal("ingress.logs", {}) === "" && requests,
      certificates: listing("certificate.list", "certificate", (rows) => rows, (row) => `${row.certificate} ${row.name}`, CERTIFICATE_COLUMNS),
      services: listing("service.list", "service", (rows) => rows, (row) => row.service, SERVICE_COLUMNS, { counts_only: true }),
      ingress: listing("ingress.list", "machine", (answer) => answer.machines, (row) => row.machine, PROXY_COLUMNS, NO_ROUTES),
    }),
  ];
}
