// The list of machines, and one of them.

import { bytes, decimal, percent, plural, sentence } from "../core/format.js";
import { ask } from "../core/queries.js";
import { rangeOf } from "../core/range.js";
import { address } from "../core/route.js";
import { drain, undrain } from "../parts/actions.js";
import { askCluster } from "../parts/connection.js";
import { actionButton } from "../parts/dialog.js";
import { eventBrowser } from "../parts/events.js";
import { graphs } from "../parts/graphs.js";
import { due, facts, faint, heading, link, loaded, meter, mono, notice, panel, tabs, tags } from "../parts/layout.js";
import { machineBadge, machineRole, machineTable, serverListing, unitTable } from "../parts/listings.js";
import { badge } from "../parts/states.js";
import { table } from "../parts/table.js";
import { askTroubles, pastTrouble, troublesOf } from "../parts/troubles.js";

export function machines() {
  const cluster = askCluster().value;
  return [
    heading("Machines", { about: cluster?.leader && `${cluster.leader} is the leader in term ${cluster.term}` }),
    serverListing("machine.page", {}, "Find a machine", machineTable),
  ];
}

function details(row) {
  const metadata = Object.entries(row.metadata).map((pair) => pair.join("="));
  return facts({
    Address: row.address,
    Role: machineRole(row),
    Version: [row.version, row.slot && `, slot ${row.slot}`],
    System: [row.system, row.architecture].filter(Boolean).join(", "),
    Supervisor: row.supervisor,
    "Container engine": row.engine,
    "CPU reserved": `${decimal(row.reserved_cpus)} of ${plural(row.cpus, "core")}`,
    "Memory reserved": `${bytes(row.reserved_memory)} of ${bytes(row.memory)}`,
    Id: mono(row.id.slice(0, 12)),
    Metadata: metadata.length > 0 && tags(metadata),
  });
}

function disks(row) {
  return table(row.disks ?? [], (disk) => disk.path, [
    ["Path", (disk) => mono(disk.path), "text"],
    ["Holds", (disk) => faint(disk.uses.join(", ")), "tight wide"],
    ["Used", (disk) => meter(percent(disk.used), disk.used), "number"],
    ["Free", (disk) => bytes(disk.free_bytes), "number"],
    ["Size", (disk) => bytes(disk.size_bytes), "number wide"],
  ], "The machine has not reported its disks.");
}

export function machine({ name, query }) {
  const asked = ask("machine.show", { machine: name }, 3000), row = asked.value, range = rangeOf(query, "1h");
  const isDraining = row?.drain_deadline !== undefined;
  const concerns = (trouble) => trouble.subject === "machine" && trouble.name === name;
  const isExplained = askTroubles().value?.troubles.some(concerns);
  return [
    heading(name, {
      above: [link(address("machines"), "Machines")],
      state: row && (asked.isStale ? badge(row.state, "off") : machineBadge(row)),
      about: row && `${plural(row.units, "unit")}${askCluster().value?.leader === name ? " · cluster leader" : ""}`,
      actions: row && actionButton(isDraining ? undrain(name) : drain(name)),
    }),
    tabs({
      overview: () => [
        troublesOf(concerns),
        !isExplained && row?.problems.map((text) => notice("bad", sentence(text))),
        isDraining && notice("warn", `It is ${row.state}${row.drain_reason && ` (${row.drain_reason})`}. `,
          row.leaving.length > 0 && [`Left: ${plural(row.leaving.length, "unit")}; deadline: `, due(row.drain_deadline)]),
        panel("", loaded(asked, details)),
        row && [panel("Disks", loaded(asked, disks)), graphs({ machine: name }, range)],
        pastTrouble("Problems in this range", { machine: name }, range),
      ],
      units: () => serverListing("unit.page", { machine: name }, "Find a unit", (rows) => unitTable(rows, ["Machine"])),
      events: () => eventBrowser({ machine: name }),
    }),
  ];
}
