// The start of both pages: the console, and the read-only page of a host. Draws the view that the address names,
// whenever an answer or the address changes, and once a second, which also starts the requests that are due.

import { isConsole, may, openSession, session } from "./core/api.js";
import { h, patch } from "./core/dom.js";
import { listenToKeys } from "./core/keyboard.js";
import { beginDrawing, watch } from "./core/queries.js";
import { onRedraw, redraw } from "./core/redraw.js";
import { route } from "./core/route.js";
import { restoreTheme } from "./core/theme.js";
import { connection } from "./parts/connection.js";
import { actionDialog } from "./parts/dialog.js";
import { heading, loaded, notice } from "./parts/layout.js";
import { sidebar } from "./parts/sidebar.js";
import { toastArea } from "./parts/toast.js";
import { askProblems } from "./parts/troubles.js";
import { SECTIONS } from "./sections.js";

const TICK_MS = 1000, SESSION_MS = 60000;
const root = document.getElementById("page");
let shownPath = null;

const offered = () => [...SECTIONS].filter(([, { verb }]) => may(verb));

function view(place) {
  const section = SECTIONS.get(place.section), render = place.name ? section?.one : section?.list;
  if (!render) return [heading("Not found"), notice("off", "This page does not exist in this version of Argosy.")];
  if (!may(section.verb)) {
    return [heading(section.title), notice("off", isConsole ? `The role ${session.role} may not see this.` : "This page is available only in 'argosy console'.")];
  }
  try {
    return render(place);
  } catch (error) {
    reportError(error);
    return [heading(section.title), notice("bad", `This view cannot be shown: ${error.message}`)];
  }
}

function draw() {
  beginDrawing();
  const place = route(), path = `${place.section}/${place.name}`;
  const opened = watch("session", null, openSession, SESSION_MS), state = connection();
  const focused = document.activeElement;
  patch(root, [
    h("button", { class: "skip", type: "button", onclick: focusHeading }, "Skip to the content"),
    sidebar(offered(), place.section, state),
    h("div", { class: "content" },
      h("div", { class: "banner", role: "alert" }, state.warning && notice(state.tone, state.warning)),
      h("main", { key: path, class: state.isLive ? "stack" : "stack stale" }, opened.value ? view(place) : loaded(opened))),
    actionDialog(),
    toastArea(),
  ]);
  const problems = askProblems().length;
  const sign = state.warning ? "⚠ " : problems ? `(${problems}) ` : "";
  document.title = `${sign}${place.name || SECTIONS.get(place.section)?.title || "Not found"} · Argosy`;
  if (shownPath !== null && shownPath !== path) {
    scrollTo(0, 0);
    focusHeading();
  }
  if (!focused.isConnected && focused.closest(".actions, .fix, table")) focusHeading(); // an action has removed its own button
  shownPath = path;
}

function focusHeading() {
  document.querySelector("h1")?.focus({ preventScroll: true });
}

restoreTheme();
onRedraw(draw);
listenToKeys((letter) => offered().find(([, { shortcut }]) => shortcut === letter)?.[0]);
for (const event of ["hashchange", "resize", "visibilitychange"]) addEventListener(event, redraw);
setInterval(() => document.hidden || redraw(), TICK_MS);
draw();
