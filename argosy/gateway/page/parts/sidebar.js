// The links to the sections, who the user is, and whether the page is live.

import { isConsole, may, session } from "../core/api.js";
import { h } from "../core/dom.js";
import { ask } from "../core/queries.js";
import { address } from "../core/route.js";
import { toggleTheme } from "../core/theme.js";
import { copy } from "./copy.js";
import { icon } from "./icons.js";
import { askProblems } from "./troubles.js";

const NAME_MS = 60000;

function troubleCount() {
  const troubles = askProblems();
  const tone = troubles.some(({ severity }) => severity === "critical") ? "bad" : "warn";
  return troubles.length > 0 && h("span", { class: `count ${tone}`, title: "Problems" }, troubles.length);
}

/** The cluster's own name, or else that of the context, unless its file has none of its own. */
function clusterName() {
  const given = may("cluster.name") && ask("cluster.name", {}, NAME_MS).value?.name;
  if (given) return given;
  const name = session.context?.split("/").at(-1).replace(/\.toml$/, "");
  return name && !["context", "default"].includes(name) ? name : session.cluster && `cluster ${session.cluster.slice(0, 8)}`;
}

function copyLink() {
  copy(location.href, isConsole ? "Link copied. Others open it with: argosy console 'LINK'" : "Link copied.");
}

/** `sections`: pairs of a name and what sections.js has for it. */
export function sidebar(sections, current, { word, tone }) {
  const tool = (name, label, onclick) => h("button", { type: "button", class: "plain", title: label, "aria-label": label, onclick }, icon(name));
  return h("aside", { class: "sidebar" },
    h("a", { class: "brand", href: address("") },
      h("img", { src: "/ui/icon.svg", alt: "", width: "26", height: "26" }),
      h("span", null, h("b", null, "Argosy"), h("small", null, clusterName()))),
    h("nav", { "aria-label": "Sections" }, sections.map(([name, { title, shortcut }]) =>
      h("a", { key: name, href: address(name), "aria-current": name === current && "page", title: `${title} (g, then ${shortcut})` },
        icon(name || "overview"), title, !name && troubleCount()))),
    h("p", { class: "user" }, isConsole ? [h("b", null, session.name), session.role !== session.name && session.role] : ["This page is read-only. For logs, graphs and actions:", h("code", null, "argosy console")]),
    h("div", { class: "tools" },
      h("span", { class: "connection", role: "status" }, h("span", { class: `dot ${tone}` }), word),
      tool("link", "Copy the link to this view", copyLink),
      tool("theme", "Switch between light and dark", toggleTheme)));
}
