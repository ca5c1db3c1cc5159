// The button of an action, and the dialog that asks for confirmation and shows the result. Only its form sends commands.

import { call, session } from "../core/api.js";
import { h } from "../core/dom.js";
import { refreshAll } from "../core/queries.js";
import { redraw } from "../core/redraw.js";
import { refusal } from "../core/rights.js";
import { command } from "./copy.js";
import { icon } from "./icons.js";
import { notice } from "./layout.js";

/** The codes of errors after which a command may have been executed all the same. */
const UNCERTAIN = ["disconnected", "no_answer", "timeout", "unreachable", "no_leader"];

let shown = null; // {action, input, isSending, result, error}

/** A button for one of actions.js, if the user's role allows it. */
export function actionButton(action, label = action.label) {
  if (refusal(action.verb, action.args(action.field?.value)) !== "") return null;
  const onclick = () => {
    shown = { action, input: action.field?.value };
    redraw();
  };
  return h("button", { type: "button", key: action.label, onclick }, label);
}

async function send(event, state) {
  event.preventDefault();
  if (state.isSending || state.result || state.error) return;
  state.isSending = true;
  redraw();
  try {
    state.result = state.action.done(await call(state.action.verb, state.action.args(state.input)));
  } catch (error) {
    state.error = error;
  }
  state.isSending = false;
  refreshAll();
  redraw();
}

function field(state) {
  const { label, value, ...attributes } = state.action.field;
  const oninput = ({ target }) => {
    state.input = target.value;
    redraw();
  };
  return h("label", null, label, h("input", { ...attributes, value, oninput, readonly: state.isSending }));
}

function question(state) {
  const { action } = state;
  return [
    h("p", null, action.effect),
    action.field && field(state),
    command(action.command(state.input)),
    h("p", { class: "faint" }, `The audit log records this${session.name ? ` under the name ${session.name}` : ""}.`),
  ];
}

function outcome({ result, error }) {
  if (result) return h("div", { class: "notice ok" }, icon("ok"), h("div", null, result));
  const doubt = UNCERTAIN.includes(error.code) && h("p", null, "The action may still have succeeded. Check the audit log or the events.");
  return notice("bad", error.message, doubt);
}

export function actionDialog() {
  if (!shown) return null;
  const state = shown, isOver = Boolean(state.result || state.error);
  const draw = (dialog) => {
    if (!dialog.open && !state.wasOpened) dialog.showModal();
    if (isOver && !dialog.contains(document.activeElement)) dialog.querySelector("footer button").focus();
    state.wasOpened = true;
  };
  const onclose = () => {
    shown = null;
    redraw();
  };
  const close = ({ target }) => target.closest("dialog").close();
  const oncancel = (event) => {
    if (state.isSending) event.preventDefault();
  };
  return h("dialog", { draw, onclose, oncancel, "aria-labelledby": "question" },
    h("form", { onsubmit: (event) => send(event, state) },
      h("h2", { id: "question" }, `${state.action.title}${isOver ? "" : "?"}`),
      !isOver && question(state),
      h("div", { role: "alert" }, isOver && outcome(state)),
      h("footer", null,
        h("button", { type: "button", onclick: close, disabled: state.isSending, autofocus: !state.action.field },
          isOver ? "Close" : "Cancel"),
        !isOver && h("button", { class: "primary", "aria-disabled": state.isSending && "true" },
          state.isSending ? "Working…" : state.action.label))));
}
