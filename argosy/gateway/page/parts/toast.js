// A short message that goes away by itself.

import { h } from "../core/dom.js";
import { redraw } from "../core/redraw.js";

const SHOWN_MS = 6000;
let message = "";
let timer;

export function toast(text) {
  message = text;
  clearTimeout(timer);
  if (text) timer = setTimeout(() => toast(""), SHOWN_MS);
  redraw();
}

export const toastArea = () => h("div", { class: "toast", role: "status" }, message && h("p", null, message));
