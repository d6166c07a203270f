// Helpers that create DOM elements. None of them parses markup, so values from the database cannot
// inject HTML.

/**
 * An element. `properties`: attributes by name, and functions for events ("onclick").
 * `children`: elements and texts; null and false are left out.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function h(tag, properties = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(properties)) {
    if (typeof value === "function") element.addEventListener(name.slice(2), value);
    else if (value === true) element.setAttribute(name, "");
    else if (value !== false && value != null) element.setAttribute(name, value);
  }
  fill(element, children);
  return element;
}

/** An element of a drawing, with attributes and children as for `h`. */
export function svg(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  fill(element, children);
  return element;
}

/** Replaces the children of an element. Lists are flattened; null and false are left out. */
export function fill(element, ...children) {
  element.replaceChildren(
    ...children.flat(Infinity).filter((child) => child != null && child !== false),
  );
}

export function button(text, onclick, properties = {}) {
  return h("button", { type: "button", onclick, ...properties }, text);
}

export const linkButton = (text, onclick) => button(text, onclick, { class: "link" });

/** A button that lets the element `target()` cover the window, until it or Escape is pressed. */
export function fullScreenButton(target) {
  const onKey = (event) => event.key === "Escape" && toggle();
  const toggle = () => {
    const isFull = target().classList.toggle("full-screen");
    element.textContent = isFull ? "Leave full screen" : "Full screen";
    if (isFull) addEventListener("keydown", onKey);
    else removeEventListener("keydown", onKey);
  };
  const element = button("Full screen", toggle);
  return element;
}

/** A row of tabs; `select(name)` shows the one that the user chose. */
export function tabs(names, select, label) {
  const row = h("div", { role: "tablist", "aria-label": label, class: "tabs" });
  const choose = (name) => {
    for (const tab of row.querySelectorAll("button")) {
      const chosen = tab.dataset.name === name;
      tab.setAttribute("aria-selected", String(chosen));
      tab.tabIndex = chosen ? 0 : -1;
    }
    select(name);
  };
  for (const name of names) {
    row.append(button(name, () => choose(name), { role: "tab", "data-name": name }));
  }
  row.addEventListener("keydown", (event) => {
    const step = { ArrowRight: 1, ArrowLeft: -1 }[event.key];
    if (!step) return;
    const list = [...row.querySelectorAll("button")];
    const next =
      list[(list.findIndex((tab) => tab.matches(":focus")) + step + list.length) % list.length];
    next.focus();
    choose(next.dataset.name);
  });
  return { element: row, choose };
}

/** Lets the browser save a file. */
export function download(name, blob) {
  const url = URL.createObjectURL(blob);
  h("a", { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), 10_000);
}
