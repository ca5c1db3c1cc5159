// Describes elements, and changes the document to match a description. Nothing else creates elements from data:
// strings become text nodes, and a link can only lead to a view of this page, or with `site` to a web site.

/**
 * An element. Besides attributes it takes `key` (its identity among its siblings), handlers such as `onclick`,
 * `vars` (CSS properties), `value`, and `draw(element)` for an element whose content is made by other code.
 */
export const h = (tag, attributes, ...children) => ({ [ELEMENT]: true, tag, attributes: attributes ?? {}, children });

/** Whether a URL has the scheme of a web site, and a plain host name. */
export const isSite = (url) => /^https?:\/\/[\w.-]+(:\d+)?\//.test(url);

const ELEMENT = Symbol("element"); // no JSON can have it
const SVG = "http://www.w3.org/2000/svg";
const states = new WeakMap(); // by node: its key and its last attributes

/** Makes `children` the content of `parent`. What is unchanged keeps its nodes, focus, selection and scroll position. */
export function patch(parent, children) {
  const wanted = flatten(children, "", new Map());
  const kept = new Map();
  for (const node of [...parent.childNodes]) {
    const key = states.get(node)?.key;
    if (wanted.has(key)) kept.set(key, node);
    else node.remove();
  }
  let place = parent.firstChild;
  for (const [key, child] of wanted) {
    const node = kept.get(key) ?? create(parent, key, child);
    // Moving a node would end its focus or selection, so the others move around it.
    if (node === place || (kept.has(key) && isInUse(node))) place = node.nextSibling;
    else parent.insertBefore(node, place);
    update(node, child);
  }
}

/** The children by key. Without a key of its own, a child is known by its position, which absent ones keep. */
function flatten(children, path, found) {
  children.forEach((child, index) => {
    if (Array.isArray(child)) flatten(child, `${path}${index}.`, found);
    else if (child !== null && child !== undefined && child !== false && child !== "") {
      let key = `${path}${child.attributes?.key ?? index}<${isElement(child) ? child.tag : ""}`;
      if (found.has(key)) key += index;
      found.set(key, child);
    }
  });
  return found;
}

const isElement = (child) => child[ELEMENT] === true;

function isInUse(node) {
  const selection = getSelection();
  return node.contains(document.activeElement) || (!selection.isCollapsed && selection.containsNode(node, true));
}

function create(parent, key, child) {
  let node;
  if (!isElement(child)) node = document.createTextNode("");
  else if (child.tag === "svg" || parent.namespaceURI === SVG) node = document.createElementNS(SVG, child.tag);
  else node = document.createElement(child.tag);
  states.set(node, { key, attributes: {} });
  return node;
}

function update(node, child) {
  if (!isElement(child)) {
    if (node.data !== String(child)) node.data = String(child);
    return;
  }
  const state = states.get(node);
  const { key, draw, value, ...attributes } = child.attributes;
  for (const name of Object.keys({ ...state.attributes, ...attributes })) {
    if (attributes[name] !== state.attributes[name]) set(node, name, attributes[name]);
  }
  state.attributes = attributes;
  if (child.children.length || !draw) patch(node, child.children);
  if (value !== undefined && value !== state.value) {
    node.value = value;
    state.value = value;
  }
  draw?.(node);
}

function set(node, name, value) {
  if (name.startsWith("on")) node[name] = value ?? null;
  else if (name === "vars") for (const pair of Object.entries(value ?? {})) node.style.setProperty(...pair);
  else if (value === undefined || value === null || value === false) node.removeAttribute(name);
  else if (name === "site" && !isSite(value)) throw new Error(`not a link to a site: ${value}`);
  else if (name === "site") node.setAttribute("href", value);
  else if (name === "href" && !value.startsWith("#/")) throw new Error(`not a link to a view: ${value}`);
  else node.setAttribute(name, value === true ? "" : value);
}
