// Helpers for creating elements, shared by all the course's pages.

function byId(id) { return document.getElementById(id); }

/** Creates an element with the given properties and children. */
function make(tag, properties = {}, ...inside) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(properties)) {
    if (name.startsWith("aria") || name === "role") element.setAttribute(name.replace("aria", "aria-"), value);
    else element[name] = value;
  }
  return fill(element, ...inside);
}

/** Replaces the children of an element, ignoring null and undefined. */
function fill(element, ...inside) {
  element.replaceChildren(...inside.filter((one) => one !== null && one !== undefined));
  return element;
}

function plural(n, noun) { return `${number(n)} ${noun}${n === 1 ? "" : "s"}`; }
function number(n) { return n.toLocaleString("en"); }
