// What the console can change. An action has the `verb` and its `args(input)`, the `command(input)` that does the same
// in a terminal, texts for its dialog, perhaps a `field` for the input, and `done(result)`, which describes the result.
// Its `view` is the verb and the arguments of what the dialog reads first. `effect(answer)` describes that answer, and
// `facts(answer)` picks what the user agrees to: the cluster refuses the action if that changes (argosy/control/seen.py).

import { plural, quoted } from "../core/format.js";
import { shortName } from "./layout.js";

export const isTemplate = (unit) => unit.includes("@.");
export const templateOf = (unit) => unit.replace(/@.*\./, "@.");

const releasesOf = (name) => ({ verb: "app.releases", arguments: { name } });
const isLive = ({ state }) => state === "current";
const liveRelease = (rows) => rows.find(isLive)?.release;
const instancesOf = (unit) => ({ verb: "unit.page", arguments: { unit, limit: 0 } });
const instanceCount = ({ total }) => ({ total });
const machineState = (machine) => ({ verb: "machine.show", arguments: { machine } });
const drainOf = ({ id, drain_deadline = null }) => ({ id, drain_deadline });

export function restartUnit(unit) {
  const isRolling = isTemplate(unit);
  return {
    label: "Restart",
    title: `Restart ${shortName(unit)}`,
    view: instancesOf(unit),
    facts: instanceCount,
    effect: ({ total }) => (isRolling
      ? `This is a rolling restart of ${plural(total, "instance")}. It stops if one fails.`
      : "The unit is unavailable while it restarts."),
    verb: isRolling ? "unit.restart-rolling" : "unit.restart",
    args: () => ({ units: [unit], no_block: true }),
    command: () => `argosy unit restart ${isRolling ? "--rolling " : ""}${quoted(unit)}`,
    done: () => "The restart has begun.",
  };
}

export const scale = (template, instances) => ({
  label: "Scale",
  title: `Scale ${shortName(template)}`,
  view: instancesOf(template),
  facts: instanceCount,
  effect: ({ total }) =>
    `It has ${plural(total, "instance")}. Those from 1 to this number are started, and those with higher numbers are destroyed.`,
  field: { label: "Instances", type: "number", min: "0", required: true, value: String(instances) },
  plansInput: true, // its warnings depend on the number
  verb: "unit.scale",
  args: (count) => ({ unit: template, count: Number(count) }),
  command: (count) => `argosy unit scale ${quoted(template)} ${count}`,
  done: ({ running, destroyed }) => `It now has ${plural(running.length, "instance")}; ${destroyed.length} destroyed.`,
});

export const rollBackUnit = (unit, hash) => ({
  label: "Roll back",
  title: `Roll ${shortName(unit)} back to version ${hash.slice(0, 8)}`,
  view: { verb: "unit.versions", arguments: { unit } },
  facts: (rows) => rows.map((row) => ({ hash: row.hash })), // each update puts its version last
  effect: () => "That version of the unit file is deployed with a rolling update.",
  deploysFiles: true,
  verb: "unit.rollback",
  args: () => ({ unit, to: hash }),
  command: () => `argosy unit rollback ${quoted(unit)} --to ${hash.slice(0, 8)}`,
  done: () => "The rollback has begun.",
});

export const restartApp = (name) => ({
  label: "Restart",
  title: `Restart ${name}`,
  view: { ...releasesOf(name), among: { state: "current" } },
  facts: (rows) => rows.filter(isLive).map(({ release }) => ({ release })),
  effect: (rows) => `The services of release ${liveRelease(rows)} are restarted instance by instance. Jobs are not run again.`,
  verb: "app.restart",
  args: () => ({ name, no_block: true }),
  command: () => `argosy app restart ${quoted(name)}`,
  done: (rows) => `The restart of ${plural(rows.length, "unit")} has begun.`,
});

/** Without `to`, the cluster chooses the release, as it does for the command. */
export const rollBackApp = (name, to = 0) => ({
  label: "Roll back",
  title: to ? `Roll ${name} back to release ${to}` : `Roll ${name} back`,
  view: releasesOf(name),
  facts: (rows) => rows.map(({ release, state }) => ({ release, state })),
  effect: (rows, plan) => {
    const newest = rows.at(-1);
    const undone = newest.ended ? liveRelease(rows) : newest.release;
    const target = plan?.release ? `release ${plan.release}` : "their earlier files and images";
    return `Release ${undone} is undone, and the services return to ${target}. Jobs are not run, and data stays as it is.`;
  },
  deploysFiles: true,
  verb: "app.rollback",
  args: () => ({ name, to }),
  command: () => `argosy app rollback ${quoted(name)}${to ? ` --to ${to}` : ""}`,
  done: ({ release, rows, changes }) => {
    if (!rows.length) return `Release ${release} is being rolled back.`;
    return changes ? `Release ${release} has begun.` : "Nothing had to be changed.";
  },
});

/** Cancels a release, and only while that is being deployed. */
export const undoDeployment = (name, release) => ({
  ...rollBackApp(name),
  title: `Roll back the deployment of ${name}`,
  view: { ...releasesOf(name), among: { release: String(release) } },
  facts: () => [{ state: "deploying" }],
  effect: () => `Release ${release} is canceled, and the services return to their earlier files and images. Data stays as it is.`,
  deploysFiles: false,
});

export const endMaintenance = (name) => ({
  label: "End maintenance",
  title: `End the maintenance of ${name}`,
  view: { verb: "app.status", arguments: { name } },
  facts: ({ maintenance }) => ({ maintenance }),
  effect: ({ maintenance }) => (maintenance?.migration
    ? `Release ${maintenance.migration} may have changed the data, and is not live. Restore the data first: a later restore discards what visitors write from now on.`
    : "Visitors reach the application again."),
  verb: "app.maintenance",
  args: () => ({ name, is_on: false }),
  command: () => `argosy app maintenance off ${quoted(name)}`,
  done: () => "The window is closed.",
});

export const drain = (machine) => ({
  label: "Drain",
  title: `Drain ${machine}`,
  key: "drain", // the focus stays on the button when it changes
  view: machineState(machine),
  facts: drainOf,
  effect: () => "Its units move to other machines, and it gets no new ones. Those that cannot move are stopped after an hour.",
  field: { label: "Reason (optional)", type: "text", maxlength: "200", value: "" },
  verb: "machine.drain",
  args: (reason) => ({ machine, reason, no_block: true }),
  command: (reason) => `argosy machine drain ${quoted(machine)}${reason && ` --reason ${quoted(reason)}`}`,
  done: ({ left }) => (left.length ? `The drain has begun, with ${plural(left.length, "unit")} to move.` : "It has no units."),
});

export const undrain = (machine) => ({
  label: "End drain",
  title: `End the drain of ${machine}`,
  key: "drain",
  view: machineState(machine),
  facts: drainOf,
  effect: () => "The machine accepts units again. Units that have moved away do not move back automatically.",
  verb: "machine.undrain",
  args: () => ({ machine }),
  command: () => `argosy machine undrain ${quoted(machine)}`,
  done: () => "The drain has ended.",
});
