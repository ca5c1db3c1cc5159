// The sections of the page, by the first part of their address. `list` is the view without a name, `one` that with a
// name. A section is offered if the server accepts its `verb`.

import { app, apps } from "./views/apps.js";
import { audit } from "./views/audit.js";
import { events } from "./views/events.js";
import { key, keys } from "./views/keys.js";
import { machine, machines } from "./views/machines.js";
import { overview } from "./views/overview.js";
import { routes } from "./views/routes.js";
import { unit, units } from "./views/units.js";
import { volume, volumes } from "./views/volumes.js";

export const SECTIONS = new Map([
  ["", { title: "Overview", shortcut: "o", verb: "cluster.status", list: overview }],
  ["apps", { title: "Applications", shortcut: "a", verb: "app.list", list: apps, one: app }],
  ["units", { title: "Units", shortcut: "u", verb: "unit.page", list: units, one: unit }],
  ["machines", { title: "Machines", shortcut: "m", verb: "machine.page", list: machines, one: machine }],
  ["routes", { title: "Routes", shortcut: "r", verb: "ingress.list", list: routes }],
  ["volumes", { title: "Volumes", shortcut: "v", verb: "volume.list", list: volumes, one: volume }],
  ["events", { title: "Events", shortcut: "e", verb: "events", list: events }],
  ["keys", { title: "Keys", shortcut: "k", verb: "kv.browse", list: keys, one: key }],
  ["audit", { title: "Audit log", shortcut: "l", verb: "access.log", list: audit }],
]);
