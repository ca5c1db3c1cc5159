// The tables of routes, certificates and volumes, for the cluster and for one application.

import { h } from "../core/dom.js";
import { bytes, duration, plural, sentence } from "../core/format.js";
import { ask } from "../core/queries.js";
import { address } from "../core/route.js";
import { ago, due, facts, faint, joined, link, machineLink, NOTHING, panel, unitLink } from "./layout.js";
import { badge, toneOf } from "./states.js";

const INSTANCES_SHOWN = 4;
/** The arguments with which `ingress.list` returns only the instances that are shown. */
export const FEW_ENDPOINTS = { endpoints_max: INSTANCES_SHOWN };
/** Listing backups runs restic on the volume's machine. */
const BACKUPS_MS = 300000;

const problems = (texts) => texts.filter(Boolean).map((text) => h("p", { class: "problem" }, sentence(text)));

function unitLinks(units, omitted = 0) {
  const rest = units.length + omitted - INSTANCES_SHOWN;
  return units.length ? [joined(units.slice(0, INSTANCES_SHOWN).map((unit) => unitLink(unit))), rest > 0 && faint(` and ${rest} more`)] : NOTHING;
}

export const ROUTE_COLUMNS = [
  ["Route", (row) => [row.route, problems(row.problems)], "name"],
  ["State", (row) => badge(row.state, ["no instance", "no ingress"].includes(row.state) ? "bad" : toneOf(row.state))],
  ["Service", (row) => row.service, "wide"],
  ["TLS", (row) => row.tls, "wide"],
  ["Instances", (row) => unitLinks(row.endpoints.map(({ unit }) => unit), row.omitted), "wide"],
];

export const CERTIFICATE_COLUMNS = [
  ["Certificate", (row) => [row.name, problems([row.problem])], "name"],
  ["State", (row) => badge(row.state)],
  ["Source", (row) => row.source, "wide"],
  ["Serves", (row) => row.serves.join(", ") || NOTHING, "wide"],
  ["Renewal", (row) => due(row.next_attempt_at ?? row.renew_at), "number wide"],
  ["Expires", (row) => due(row.not_after), "number"],
];

export const askBackups = (volume) => ask("volume.backups", { volume }, BACKUPS_MS);

/** Empty for a backup of one instant. */
export const whyUnsafe = (backup) =>
  backup.is_complete === false ? "some files could not be read" : backup.unsafe;

export function lastBackup({ volume }) {
  const { value, error } = askBackups(volume);
  if (error) return error.code === "missing" ? faint("not set up") : link(address("volumes", volume), "unknown");
  if (!value) return faint("…");
  const last = value.at(-1);
  if (!last) return faint("none yet");
  return [link(address("volumes", volume), ago(last.time)), whyUnsafe(last) && h("p", { class: "problem" }, "Unsafe")];
}

const old = (age) => (age === null ? "none" : `${duration(age)} old`);

function reach({ count, newest_safe_age, oldest_age }) {
  if (!count) return { Backups: count === null ? "none is recorded yet" : "none is usable" };
  return { "Newest safe backup": old(newest_safe_age), "Oldest backup": old(oldest_age), Kept: plural(count, "backup") };
}

function standbyCopy({ machine, age, is_up_to_date, reason }) {
  const isFetching = !is_up_to_date && !reason;
  return [`Copy on the standby ${machine}`, [old(age), isFetching && faint(" · fetching the newest backup"), problems([reason])]];
}

/** How old an application's data would be after a restore, and after a takeover. */
export function backupPanel({ backups, standby_copies: copies = [] }) {
  if (!backups && !copies.length) return null;
  return panel("Backups", facts({ ...(backups && reach(backups)), ...Object.fromEntries(copies.map(standbyCopy)) }));
}

export const volumeKey = (row) => `${row.volume} ${row.machine}`;

/** A name that a narrow column breaks after a dot or a slash, rather than within a word. */
const breakable = (name) => name.split(/(?<=[./])/).map((part) => [part, h("wbr")]);

const room = ({ kind, size, used }) => size > 0 && faint(` · ${kind}, ${used === null ? "" : `${bytes(used)} of `}${bytes(size)}`);

export const VOLUME_COLUMNS = [
  ["Volume", (row) => [link(address("volumes", row.volume), breakable(row.volume)), room(row), problems([row.operation])], "name"],
  ["State", (row) => badge(row.state)],
  ["Machine", (row) => [row.machine ? machineLink(row.machine) : NOTHING, row.moving_to && [" → ", machineLink(row.moving_to)]]],
  ["Used by", (row) => unitLinks(row.units), "wide"],
];
