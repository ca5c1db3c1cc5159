// Line icons on a grid of 20 by 20.

import { h } from "../core/dom.js";

const PATHS = {
  overview: "M2 10h4l2.5-6 3 12 2.5-6h4",
  apps: "M10 2.5l7.5 4-7.5 4-7.5-4zM2.5 10l7.5 4 7.5-4M2.5 13.5l7.5 4 7.5-4",
  units: "M3 3h5.5v5.5H3zM11.5 3H17v5.5h-5.5zM3 11.5h5.5V17H3zM11.5 11.5H17V17h-5.5z",
  machines: "M3 3.5h14V9H3zM3 11h14v5.5H3zM6 6.25h1M6 13.75h1",
  routes: "M10 2.5a7.5 7.5 0 100 15 7.5 7.5 0 000-15zM2.5 10h15M10 2.5c-4 4-4 11 0 15M10 2.5c4 4 4 11 0 15",
  volumes: "M3.5 5c0-3 13-3 13 0s-13 3-13 0v10c0 3 13 3 13 0V5M3.5 10c0 3 13 3 13 0",
  events: "M10 2.5a7.5 7.5 0 100 15 7.5 7.5 0 000-15zM10 6v4l3 2",
  keys: "M6.5 10a3.5 3.5 0 100 7 3.5 3.5 0 000-7zM9 11l8-8M14 6l2.5 2.5",
  audit: "M10 2.5l6.5 2.5v5c0 3.5-3 6.5-6.5 7.5C6.5 16.5 3.5 13.5 3.5 10V5zM7.5 10l2 2 3.5-4",
  link: "M8 12l4-4M9 5.5l1.5-1.5a3.8 3.8 0 015.5 5.5L14.5 11M11 14.5L9.5 16A3.8 3.8 0 014 10.5L5.5 9",
  theme: "M16.5 12A7 7 0 018 3.5a7 7 0 108.5 8.5z",
  copy: "M7 7h10v10H7zM13 4V3H3v10h1",
  search: "M9 3.5a5.5 5.5 0 100 11 5.5 5.5 0 000-11zM13 13l4 4",
  folder: "M2.5 4.5h5l2 2h8v9h-15z",
  ok: "M4.5 10.5l3.5 3.5 7.5-8",
  bad: "M10 3l8 14H2zM10 8.5v3.5M10 14.5v.1",
  warn: "M10 2.5a7.5 7.5 0 100 15 7.5 7.5 0 000-15zM10 6.5v4M10 13.5v.1",
};

export const icon = (name) =>
  h("svg", { class: "icon", viewBox: "0 0 20 20", "aria-hidden": "true" }, h("path", { d: PATHS[name] }));
