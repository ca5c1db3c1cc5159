// Text that can be copied with one click.

import { h } from "../core/dom.js";
import { icon } from "./icons.js";
import { toast } from "./toast.js";

export async function copy(text, message = "Copied.") {
  try {
    await navigator.clipboard.writeText(text);
    toast(message);
  } catch {
    toast("The browser does not let this page copy. Select the text and copy it yourself.");
  }
}

export function command(text) {
  return h("span", { class: "command" }, h("code", null, text),
    h("button", { type: "button", class: "plain", "aria-label": `Copy ${text}`, onclick: () => copy(text) }, icon("copy")));
}
