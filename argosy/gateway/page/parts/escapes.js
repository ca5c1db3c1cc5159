// Shows characters that the browser would draw as nothing, or as a plain space, as their bytes: \x00.

import { h } from "../core/dom.js";

const UTF8 = new TextEncoder();

const escaped = (text) => Array.from(UTF8.encode(text), (byte) => `\\x${byte.toString(16).padStart(2, "0")}`).join("");

/** The pieces of a text, with `found(piece)` for what the only group of a `pattern` matches and `other(piece)` for the rest. */
export function pieces(text, pattern, found, other = (piece) => piece) {
  return text.split(pattern).map((piece, index) => (index % 2 ? found(piece) : other(piece)));
}

/** A text in which what the group of a `pattern` matches is escaped, and looks unlike a backslash in the text. */
export const withEscapes = (text, pattern) => pieces(text, pattern, (piece) => h("span", { class: "escape" }, escaped(piece)));
