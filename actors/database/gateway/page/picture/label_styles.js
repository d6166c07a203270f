// The colour, size and caption of each label. They hold in all views, and the browser keeps them.

import { catalog } from "../client/catalog.js";
import { shorten, text } from "../client/values.js";
import { h } from "../common/dom.js";
import { loadList, storeList } from "../common/storage.js";

// White text is legible on each of these colours, in both themes.
export const COLOURS = {
  indigo: "#5b5bd6",
  orange: "#c4531d",
  teal: "#1a7f73",
  pink: "#b8437f",
  blue: "#2f72b8",
  ochre: "#8a6d1f",
  green: "#457f34",
  red: "#c4353b",
  purple: "#8a45b5",
  grey: "#66728c",
};
// The line colours for a picture with few relationship types. They identify a type without text.
export const TYPE_COLOURS = ["#8489a1", "#d19a1f", "#3d9bd6", "#d970a8", "#5fae52", "#a67be0"];
// How a branch's changes are drawn. Signs and lines tell them apart without their colours.
export const CHANGE_STYLES = {
  created: { sign: "+", colour: "#2b8350", border: "solid", dashes: [] },
  changed: { sign: "~", colour: "#a06a00", border: "dotted", dashes: [2.5, 3] },
  deleted: { sign: "−", colour: "#d13d43", border: "dashed", dashes: [9, 6] },
  conflict: { sign: "!", colour: COLOURS.purple, border: "solid", dashes: [] },
  unchanged: { sign: "", colour: COLOURS.grey, border: "solid", dashes: [] },
};
// For each size option, a node's radius as a function of its degree in the picture.
export const SIZES = {
  small: () => 20,
  medium: () => 30,
  large: () => 44,
  "by relationships": (degree) => Math.min(18 + 5 * Math.log2(degree + 1), 60),
};
const CAPTION_KEYS = "name title label caption username email code id uuid key".split(" ");
const CAPTION_TRIES_MAX = 20;
const STORED_MAX = 1_000;

const isStyle = (style) => style?.colour in COLOURS && style.size in SIZES;
const styles = new Map(loadList("styles", isStyle).map((style) => [style.label, style]));
const store = () => storeList("styles", [...styles.values()].slice(-STORED_MAX));

/**
 * {colour, size, captionKey, chosenAt} of a label; "" stands for nodes without one. A new label
 * gets the colour that the fewest labels have. Without a `captionKey`, the page chooses captions.
 */
export function styleOf(label) {
  if (!styles.has(label)) {
    const taken = [...styles.values()].map((style) => style.colour);
    const uses = (colour) => taken.filter((other) => other === colour).length;
    const [colour] = label ? Object.keys(COLOURS).sort((a, b) => uses(a) - uses(b)) : ["grey"];
    styles.set(label, { label, colour, size: "medium" });
    store();
  }
  return styles.get(label);
}

/** Gives each [label, number] the colour of that number, unless another label has it. */
export function preferColours(numbered) {
  const names = Object.keys(COLOURS).filter((name) => name !== "grey");
  for (const [label, number] of numbered) {
    const colour = names[number % names.length];
    const isTaken = [...styles.values()].some((style) => style.colour === colour);
    if (!isTaken) styleOf(label).colour = colour;
  }
}

/** Changes a label's style. Each element of the class "styled" gets the event "restyle". */
export function setStyle(label, change) {
  Object.assign(styleOf(label), change, { chosenAt: Date.now() });
  store();
  for (const element of document.querySelectorAll(".styled")) {
    element.dispatchEvent(new Event("restyle"));
  }
}

/** Which of a node's labels decides its style: the one styled last, or else the rarest. */
export function decidingLabel(labels) {
  const chosenAt = (label) => styleOf(label).chosenAt ?? 0;
  const count = (label) => catalog.labels.get(label) ?? 0;
  return [...labels].sort((a, b) => chosenAt(b) - chosenAt(a) || count(a) - count(b))[0] ?? "";
}

/** A dot in the colour of a label. */
export function swatch(label) {
  const paint = () => (element.style.background = COLOURS[styleOf(label).colour]);
  const element = h("i", { class: "swatch styled", onrestyle: paint });
  paint();
  return element;
}

/**
 * The captions of nodes with one label. If the usual ones often repeat, as job titles do, a
 * property that tells the nodes apart is taken: a name before an id, and an id before others.
 */
export function captionsOf(nodes, captionKey) {
  const by = (key) => nodes.map((node) => captionOf(node, key));
  const areDistinct = (captions) => new Set(captions).size > 0.8 * nodes.length;
  const usual = by(captionKey);
  if (captionKey || areDistinct(usual)) return usual;
  const rank = (key) =>
    [/(name|title)$/i, /(id|key|code)$/i, /^/].findIndex((end) => end.test(key));
  const keys = Object.entries(nodes[0].properties)
    .filter(([, { $type }]) => $type !== "List" && $type !== "Vector")
    .map(([key]) => key)
    .sort((a, b) => rank(a) - rank(b));
  return by(keys.slice(0, CAPTION_TRIES_MAX).find((key) => areDistinct(by(key))));
}

/** The property `captionKey` of a node; else its name or title, a short text, or its label. */
export function captionOf({ labels, properties }, captionKey) {
  const entries = Object.entries(properties);
  const find = (test) => entries.find(([key, value]) => test(key, value))?.[1];
  const chosen =
    find((key) => key === captionKey) ??
    CAPTION_KEYS.map((name) => find((key) => key.toLowerCase() === name)).find(Boolean) ??
    find((key) => /(name|title)$/i.test(key)) ??
    find((_, { $type, _value }) => $type === "String" && _value.length < 30) ??
    find((_, { $type }) => $type !== "List" && $type !== "Vector");
  return shorten(chosen ? text(chosen) : (labels[0] ?? ""), 80);
}
