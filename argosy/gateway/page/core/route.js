// The address of a view: #/SECTION/NAME?FILTERS. Everything that a shared link must restore is in it.

/** The view that the address names: `{section, name, query}`. */
export function route() {
  const [, path = "", search] = location.hash.match(/^#\/([^?]*)\??(.*)$/) ?? [];
  const [section, ...rest] = path.split("/");
  return { section, name: decoded(rest.join("/")), query: Object.fromEntries(new URLSearchParams(search)) };
}

function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text; // a damaged link: the view says that it knows no such name
  }
}

/** The address of a view; empty filters are left out. */
export function address(section, name = "", query = {}) {
  const search = new URLSearchParams(Object.entries(query).filter(([, value]) => value)).toString();
  const path = name ? `${section}/${encodeURIComponent(name).replaceAll("%40", "@")}` : section;
  return `#/${path}${search && `?${search}`}`;
}

/** The address of the present view with other filters, from its first page. */
export function changed(filters) {
  const { section, name, query } = route();
  return address(section, name, { ...query, page: "", before: "", ...filters });
}

export function go(target) {
  location.hash = target;
}

/** Changes filters without an entry in the browser's history, as for each letter of a search. No event follows. */
export function refine(filters) {
  history.replaceState(null, "", changed(filters));
}
