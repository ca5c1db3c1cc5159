// Shortcuts: / selects the search field, and g followed by a letter opens a section.

import { address, go } from "./route.js";

/** `sectionOf(letter)`: the name of a section, or undefined. */
export function listenToKeys(sectionOf) {
  let previous = "";
  addEventListener("keydown", (event) => {
    if (event.key === "Escape") closeMenu();
    if (event.ctrlKey || event.metaKey || event.altKey || event.target.closest?.("input, dialog")) return;
    const search = document.querySelector("input[type=search]"), section = sectionOf(event.key);
    if (event.key === "/" && search) {
      event.preventDefault();
      search.focus();
    } else if (previous === "g" && section !== undefined) go(address(section));
    previous = event.key;
  });
}

function closeMenu() {
  const menu = document.querySelector("details[open]");
  menu?.removeAttribute("open");
  menu?.querySelector("summary").focus();
}
