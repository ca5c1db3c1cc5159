// What the console can change. An action has the `verb` and its `args(input)`, the `command(input)` that does the same
// in a terminal, texts for its dialog, perhaps a `field` for the input, and `done(result)`, which describes the result.

import { plural, quoted } from "../core/format.js";
import { shortName } from "./layout.js";

export const isTemplate = (unit) => unit.includes("@.");
export const templateOf = (unit) => unit.replace(/@.*\./, "@.");

export function restartUnit(unit) {
  const isRolling = isTemplate(unit);
  return {
    label: "Restart",
    title: `Restart ${shortName(unit)}`,
    effect: isRolling
      ? "This is a rolling restart. It stops if an instance fails."
      : "The unit is unavailable while it restarts.",
    verb: isRolling ? "unit.restart-rolling" : "unit.restart",
    args: () => ({ units: [unit], no_block: true }),
    command: () => `argosy unit restart ${isRolling ? "--rolling " : ""}${quoted(unit)}`,
    done: () => "The restart has begun.",
  };
}

export const scale = (template, instances) => ({
  label: "Scale",
  title: `Scale ${shortName(template)}`,
  effect: "The instances from 1 to this number are started, and those with higher numbers are destroyed.",
  field: { label: "Instances", type: "number", min: "0", required: true, value: String(instances) },
  verb: "unit.scale",
  args: (count) => ({ unit: template, count: Number(count) }),
  command: (count) => `argosy unit scale ${quoted(template)} ${count}`,
  done: ({ running, destroyed }) => `It now has ${plural(running.length, "instance")}; ${destroyed.length} destroyed.`,
});

export const rollBackUnit = (unit, hash) => ({
  label: "Roll back",
  title: `Roll ${shortName(unit)} back to version ${hash.slice(0, 8)}`,
  effect: "That version of the unit file is deployed with a rolling update.",
  verb: "unit.rollback",
  args: () => ({ unit, to: hash }),
  command: () => `argosy unit rollback ${quoted(unit)} --to ${hash.slice(0, 8)}`,
  done: () => "The rollback has begun.",
});

export const restartApp = (name) => ({
  label: "Restart",
  title: `Restart ${name}`,
  effect: "Its services are restarted instance by instance. Jobs are not run again.",
  verb: "app.restart",
  args: () => ({ name, no_block: true }),
  command: () => `argosy app restart ${quoted(name)}`,
  done: (rows) => `The restart of ${plural(rows.length, "unit")} has begun.`,
});

/** Without `to`, the release that is being deployed is undone. */
export const rollBackApp = (name, to = 0) => ({
  label: "Roll back",
  title: to ? `Roll ${name} back to release ${to}` : `Roll back the deployment of ${name}`,
  effect: "The services return to their earlier files and images. Jobs are not run, and data stays as it is.",
  verb: "app.rollback",
  args: () => ({ name, to }),
  command: () => `argosy app rollback ${quoted(name)}${to ? ` --to ${to}` : ""}`,
  done: ({ release, rows, changes }) => {
    if (!rows.length) return `Release ${release} is being rolled back.`;
    return changes ? `Release ${release} has begun.` : "Nothing had to be changed.";
  },
});

/** `migration` is the release that may have changed the data in this window, if there is one. */
export const endMaintenance = (name, migration) => ({
  label: "End maintenance",
  title: `End the maintenance of ${name}`,
  effect: migration
    ? `Release ${migration} may have changed the data, and is not live. Restore the data first: a later restore discards what visitors write from now on.`
    : "Visitors reach the application again.",
  verb: "app.maintenance",
  args: () => ({ name, is_on: false }),
  command: () => `argosy app maintenance off ${quoted(name)}`,
  done: ({ warnings }) => ["The window is closed.", ...warnings.map((text) => `Warning: ${text}.`)].join(" "),
});

export const drain = (machine) => ({
  label: "Drain",
  title: `Drain ${machine}`,
  effect: "Its units move to other machines, and it gets no new ones. Those that cannot move are stopped after an hour.",
  field: { label: "Reason (optional)", type: "text", maxlength: "200", value: "" },
  verb: "machine.drain",
  args: (reason) => ({ machine, reason, no_block: true }),
  command: (reason) => `argosy machine drain ${quoted(machine)}${reason && ` --reason ${quoted(reason)}`}`,
  done: ({ left }) => (left.length ? `The drain has begun, with ${plural(left.length, "unit")} to move.` : "It has no units."),
});

export const undrain = (machine) => ({
  label: "End drain",
  title: `End the drain of ${machine}`,
  effect: "The machine accepts units again. Units that have moved away do not move back automatically.",
  verb: "machine.undrain",
  args: () => ({ machine }),
  command: () => `argosy machine undrain ${quoted(machine)}`,
  done: () => "The drain has ended.",
});
