// The button of an action, and the dialog that asks for confirmation and shows the result. Only its form sends commands.

import { act, call, session } from "../core/api.js";
import { h } from "../core/dom.js";
import { sentence } from "../core/format.js";
import { refreshAll } from "../core/queries.js";
import { redraw } from "../core/redraw.js";
import { isOffered } from "../core/rights.js";
import { command } from "./copy.js";
import { icon } from "./icons.js";
import { notice } from "./layout.js";
import { toast } from "./toast.js";

/** The codes of errors after which a command may have been executed all the same. */
const UNCERTAIN = ["disconnected", "no_answer", "timeout", "unreachable", "no_leader"];
/** Milliseconds after which the dialog says that an answer is late. */
const SLOW_MS = 20000;

// {action, input, opener}; what the user agrees to: {answer, planned: {input, plan, error}}; {sentAt, result, warnings, error}
let shown = null;

/** A button for one of actions.js, if the user's role allows it. */
export function actionButton(action, label = action.label) {
  if (!isOffered(action)) return null;
  const onclick = ({ currentTarget }) => open({ action, input: action.field?.value, opener: currentTarget });
  return h("button", { type: "button", key: action.key ?? action.label, onclick }, label);
}

/** The view is read once, so that the question does not change while the user reads it. */
async function open(state) {
  shown = state;
  redraw();
  try {
    state.answer = await call(state.action.view.verb, state.action.view.arguments);
    await prepare(state);
  } catch (error) {
    state.error = error;
  }
  redraw();
}

const plannedInput = ({ action, input }) => (action.plansInput ? input : action.field?.value);
const commandOf = (state) => ({ verb: state.action.verb, arguments: state.action.args(plannedInput(state)) });
const viewOf = ({ action, answer }) => ({ ...action.view, facts: action.facts(answer) });

/** Asks what the action would do with the present input. */
async function prepare(state) {
  if (state.answer === undefined || isPlanned(state)) return;
  const planned = { input: plannedInput(state) };
  try {
    planned.plan = await call("action.plan", { ...commandOf(state), seen: [viewOf(state)] });
  } catch (error) {
    planned.error = error;
  }
  if (planned.input !== plannedInput(state)) return;
  state.planned = planned;
  if (state.awaitsPlan && !warningsOf(state).length) send(state);
  state.awaitsPlan = false;
  redraw();
}

const isPlanned = (state) => state.planned !== undefined && state.planned.input === plannedInput(state);
const warningsOf = ({ planned }) => planned?.plan?.warnings ?? [];
const isSending = (state) => state.sentAt !== undefined && !state.result && !state.error;

/** Why the action would be refused. A host that is too old to plan it can still execute it. */
function obstacleOf({ planned }) {
  return planned?.error && planned.error.code !== "too_old" ? planned.error.message : planned?.plan?.refusal;
}

/** The views that the user has agreed to. */
function seenOf(state) {
  const { plan } = state.planned;
  if (!plan) return [viewOf(state)];
  const facts = { release: plan.release, warnings: plan.warnings };
  return [viewOf(state), { verb: "action.plan", arguments: commandOf(state), facts }];
}

function submit(event, state) {
  event.preventDefault();
  if (isPlanned(state)) send(state);
  else state.awaitsPlan = Boolean(state.action.field); // Enter may follow the last key at once; a warning stops it
}

async function send(state) {
  if (shown !== state || state.sentAt !== undefined || obstacleOf(state)) return;
  state.sentAt = performance.now();
  redraw();
  try {
    const answer = await act(state.action.verb, { ...state.action.args(state.input), seen: seenOf(state) });
    state.result = state.action.done(answer);
    state.warnings = [...(answer.warnings ?? []), ...(answer.notes ?? []).filter((note) => !note.startsWith("note: "))];
  } catch (error) {
    state.error = error;
  }
  if (shown !== state) toast(`${state.action.title}: ${state.result ?? state.error.message}`);
  refreshAll();
  redraw();
}

function field(state) {
  const { label, value, ...attributes } = state.action.field;
  const oninput = ({ target }) => {
    state.input = target.value;
    state.awaitsPlan = false;
    if (state.action.plansInput) prepare(state);
    redraw();
  };
  return h("label", null, label, h("input", { ...attributes, value, oninput, readonly: isSending(state) }));
}

const warning = (text) => notice("warn", sentence(text.replace(/^warning: /, "")));

function consequences(state) {
  const { plan, error } = state.planned;
  if (obstacleOf(state)) return notice("bad", sentence(obstacleOf(state)));
  if (error) return notice("off", "This host is too old to show the action's warnings beforehand.");
  return [plan.changes.map((line) => h("p", { class: "faint" }, line)), plan.warnings.map(warning)];
}

function question(state) {
  const { action, answer, planned } = state;
  return [
    planned ? h("p", null, action.effect(answer, planned.plan)) : h("p", { class: "faint", "aria-busy": "true" }, "Checking…"),
    action.field && field(state),
    h("div", { class: "consequences", role: "status" }, planned && consequences(state)),
    command(action.command(state.input)),
    h("p", { class: "faint" }, `The audit log records this${session.name ? ` under the name ${session.name}` : ""}.`),
  ];
}

function outcome({ result, warnings, error, sentAt }) {
  if (result) return [h("div", { class: "notice ok" }, icon("ok"), h("div", null, result)), warnings.map(warning)];
  if (sentAt === undefined || !UNCERTAIN.includes(error.code)) return notice("bad", sentence(error.message));
  return notice("warn", sentence(error.message), h("p", null, "The action may still have succeeded. Check the audit log or the events."));
}

function lateness(state) {
  const isLate = isSending(state) && performance.now() - state.sentAt > SLOW_MS;
  return isLate && notice("off", "The cluster has not answered yet. Closing this does not cancel the action.");
}

export function actionDialog() {
  if (!shown) return null;
  const state = shown;
  const isOver = Boolean(state.result || state.error);
  const isBlocked = isSending(state) || !isPlanned(state) || Boolean(obstacleOf(state));
  const draw = (dialog) => {
    if (!dialog.open && !state.wasOpened) dialog.showModal();
    if (isOver && !dialog.contains(document.activeElement)) dialog.querySelector("footer button").focus();
    state.wasOpened = true;
  };
  const onclose = () => {
    shown = null;
    if (!state.opener.isConnected) document.querySelector("h1")?.focus();
    redraw();
  };
  const close = ({ target }) => target.closest("dialog").close();
  return h("dialog", { draw, onclose, "aria-labelledby": "question" },
    h("form", { onsubmit: (event) => submit(event, state) },
      h("h2", { id: "question" }, `${state.action.title}${isOver ? "" : "?"}`),
      !isOver && question(state),
      h("div", { class: "consequences", role: "alert" }, isOver ? outcome(state) : lateness(state)),
      h("footer", null,
        h("button", { type: "button", onclick: close, autofocus: !state.action.field },
          isOver || isSending(state) ? "Close" : "Cancel"),
        !isOver && h("button", { class: "primary", "aria-disabled": isBlocked && "true" },
          isSending(state) ? "Working…" : state.action.label))));
}
