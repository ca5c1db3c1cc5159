// The list of volumes, and one of them with its backups.

import { may } from "../core/api.js";
import { h } from "../core/dom.js";
import { quoted } from "../core/format.js";
import { ask } from "../core/queries.js";
import { address } from "../core/route.js";
import { command } from "../parts/copy.js";
import { searched, searchField } from "../parts/filters.js";
import { ago, at, empty, heading, link, loaded, mono, panel, toolbar } from "../parts/layout.js";
import { askBackups, VOLUME_COLUMNS, volumeKey, whyUnsafe } from "../parts/resources.js";
import { pagedTable, table } from "../parts/table.js";
import { troublesOf } from "../parts/troubles.js";

const BACKUP_COLUMNS = [
  ["Backup", (row) => mono(row.id.slice(0, 8)), "tight"],
  ["Made", (row) => at(row.time), "tight"],
  ["Content", (row) => [row.dump ? `dump of ${row.dump}` : "files", whyUnsafe(row) && h("p", { class: "problem" }, `Unsafe: ${whyUnsafe(row)}`)], "text"],
  ["Age", (row) => ago(row.time), "number"],
];

export function volumes() {
  return [
    heading("Volumes"),
    troublesOf(({ subject, kind }) => subject === "volume" || kind === "storage"),
    toolbar(searchField("Find a volume")),
    panel("", loaded(ask("volume.list"), (rows) => pagedTable(searched(rows, volumeKey), volumeKey, VOLUME_COLUMNS, "No volumes."))),
  ];
}

function backups(name) {
  if (!may("volume.backups")) return empty("Administrators can see the backups in 'argosy console'.");
  const query = askBackups(name);
  if (query.error?.code === "missing") {
    return h("div", { class: "empty" }, h("p", null, "No backups of this volume are set up."), command(`argosy volume backup ${quoted(name)} REPOSITORY`));
  }
  return loaded(query, (rows) => [
    pagedTable([...rows].reverse(), (row) => row.id, BACKUP_COLUMNS, "The repository has no backup of this volume yet."),
    h("p", { class: "footnote" }, "The repository was read ", ago(query.answeredAt / 1000), "."),
  ]);
}

export function volume({ name }) {
  return [
    heading(name, { above: [link(address("volumes"), "Volumes")] }),
    troublesOf((trouble) => trouble.subject === "volume" && trouble.name === name),
    panel("", loaded(ask("volume.list"), (rows) =>
      table(rows.filter((row) => row.volume === name), volumeKey, VOLUME_COLUMNS, "No machine has this volume."))),
    panel("Backups", backups(name)),
  ];
}
