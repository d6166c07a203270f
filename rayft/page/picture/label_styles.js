// The colour, size and caption of each label. They hold in all views, and the browser keeps those
// that the user has chosen.

import { catalog } from "../client/catalog.js";
import { atLogout, currentLogin } from "../client/login.js";
import { shorten, text } from "../client/values.js";
import { h } from "../common/dom.js";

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
const CAPTION_SAMPLE = 200; // how many nodes of a label decide on its caption
const CAPTION_TRIES_MAX = 40;
const STORED_MAX = 1_000;
const AUTOMATIC = Object.keys(COLOURS).filter((name) => name !== "grey");

// What the user has chosen for each label. Earlier releases also stored styles without a choice.
const isChoice = (style) =>
  style?.chosenAt && (style.colour ?? "grey") in COLOURS && (style.size ?? "medium") in SIZES;
let loaded = null;
const choices = () =>
  (loaded ??= new Map(
    currentLogin()
      .loadList("styles", isChoice)
      .map((style) => [style.label, style]),
  ));
const store = () => currentLogin().storeList("styles", [...choices().values()].slice(-STORED_MAX));
atLogout(() => {
  loaded = null;
});
let automatic = { labels: catalog.labels, colours: new Map() }; // for this version of the catalog

/**
 * {colour, size, captionKey, chosenAt} of a label; "" stands for nodes without one. Without a
 * `captionKey`, the page chooses captions.
 */
export function styleOf(label) {
  return { colour: label ? colourOf(label) : "grey", size: "medium", ...choices().get(label) };
}

/**
 * The colour of a label depends only on the database's labels, so all browsers show the same one.
 * A label gets the colour of its name's hash, or the next one that no earlier name has.
 */
function colourOf(label) {
  if (automatic.labels !== catalog.labels) {
    automatic = { labels: catalog.labels, colours: new Map() };
    for (const known of [...catalog.labels.keys()].sort()) assignColour(known, hashOf(known));
  }
  return automatic.colours.get(label) ?? assignColour(label, hashOf(label));
}

const hashOf = (label) =>
  [...label].reduce((hash, one) => (31 * hash + one.codePointAt(0)) % 65_521, 0);

function assignColour(label, number) {
  const { colours } = automatic;
  const taken = colours.size < AUTOMATIC.length ? [...colours.values()] : [];
  const inTurn = AUTOMATIC.map((_, step) => AUTOMATIC[(number + step) % AUTOMATIC.length]);
  return colours
    .set(
      label,
      inTurn.find((colour) => !taken.includes(colour)),
    )
    .get(label);
}

/** Gives each [label, number] the colour of that number, unless another label has it. */
export function preferColours(numbered) {
  for (const [label, number] of numbered) assignColour(label, number);
}

/** Changes a label's style. Each element of the class "styled" gets the event "restyle". */
export function setStyle(label, change) {
  choices().set(label, { ...choices().get(label), ...change, label, chosenAt: Date.now() });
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
 * The captions of nodes with one label, all by the same property: `captionKey`, or else the best
 * one. A node that lacks it shows its label. Nodes without a label have nothing in common.
 */
export function captionsOf(nodes, captionKey) {
  if (!nodes[0].labels.length) return nodes.map((node) => captionOf(node, captionKey));
  const isUsed = nodes.some((node) => Object.hasOwn(node.properties, captionKey));
  const key = isUsed ? captionKey : bestKey(nodes.slice(0, CAPTION_SAMPLE));
  return nodes.map((node) => captionBy(node, key));
}

/** The property `captionKey` of a node; else its best one, or its label. */
export function captionOf(node, captionKey) {
  return captionBy(node, Object.hasOwn(node.properties, captionKey) ? captionKey : bestKey([node]));
}

const captionBy = ({ labels, properties }, key) =>
  shorten(Object.hasOwn(properties, key) ? text(properties[key]) : (labels[0] ?? ""), 80);

// Numbers in a text, and UUIDs or hashes, are no words.
const isWords = ({ $type, _value }) =>
  $type === "String" && /\p{L}/u.test(_value) && !/^[\da-f-]{16,}$/i.test(_value);

/**
 * The key that names nodes best. Most of them should have it, and it should not be a category that
 * many share. Words come before numbers, distinct values before others, and then the usual keys.
 */
function bestKey(nodes) {
  const keys = [...new Set(nodes.flatMap((node) => Object.keys(node.properties)))];
  const usual = (key) => {
    const place = CAPTION_KEYS.indexOf(key.toLowerCase());
    return /.(name|title)$/i.test(key) && place < 0 ? 5.5 : place < 0 ? CAPTION_KEYS.length : place;
  };
  const flawsOf = (key) => {
    const values = nodes
      .filter((node) => Object.hasOwn(node.properties, key))
      .map((node) => node.properties[key]);
    if (values.some(({ $type }) => $type === "List" || $type === "Vector")) return null;
    const distinct = new Set(values.map(text)).size / values.length;
    const mostly = (test) => 2 * values.filter(test).length > values.length;
    return [
      2 * values.length < nodes.length,
      distinct <= 0.5,
      !mostly(isWords),
      distinct <= 0.8,
      usual(key),
      mostly((value) => text(value).length >= 30),
      !/(id|key|code)$/i.test(key),
    ].map(Number);
  };
  const ranked = keys
    .sort((a, b) => usual(a) - usual(b) || (a < b ? -1 : 1))
    .slice(0, CAPTION_TRIES_MAX)
    .map((key) => ({ key, flaws: flawsOf(key) }))
    .filter(({ flaws }) => flaws)
    .sort((a, b) => a.flaws.map((flaw, at) => flaw - b.flaws[at]).find(Boolean) ?? 0);
  return ranked[0]?.key;
}
