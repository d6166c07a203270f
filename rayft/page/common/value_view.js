// Displays a value as a Cypher literal, coloured by its type, so that the text "1" and the
// number 1 differ. A long value is abbreviated, says so, and has a button that shows all of it.
// Long values that are compared are abbreviated to the places where they differ.

import { quoted } from "../client/cypher.js";
import { counted } from "../client/values.js";
import { button, fill, h } from "./dom.js";

const ABBREVIATED = { items: 12, firstItems: 3 };
const WHOLE = { items: Infinity };
// The length, in characters, up to which a value stays on one line.
const SHORT_CHARACTERS = 28;
const LINES_MAX = 4; // of an abbreviated text
// Longer values are compared piece by piece, and so many pieces are shown around a difference.
const COMPARED_CHARACTERS_MIN = 60;
const CONTEXT = { character: 20, item: 2 };

/** The element for a typed value. It starts abbreviated if it is longer than `characters`. */
export function valueView(typed, characters = 300) {
  const parts = [];
  let [length, isCut] = [0, false];
  // A text of several lines is shown as it reads. Within a list or a map, it stays a literal.
  const lines = typed.$type === "String" ? typed._value.split(/\r?\n/, LINES_MAX + 1) : [];
  const asWritten = lines.length > 1 && `"${typed._value.replaceAll("\r\n", "\n")}"`;
  const firstLines = lines.length > LINES_MAX ? lines.slice(0, -1).join("\n").length + 1 : Infinity;
  for (const [kind, piece] of asWritten ? [["string", asWritten]] : tokens(typed, ABBREVIATED)) {
    const room = Math.min(characters, firstLines) - length;
    length += piece.length;
    isCut ||= kind === "omitted" || piece.length > room;
    if (piece.length > room) {
      if (kind === "string") parts.push(h("span", { class: kind }, piece.slice(0, room)));
      parts.push(h("span", { class: "omitted" }, "…"));
      break;
    }
    const isShort = !asWritten && piece.length <= SHORT_CHARACTERS;
    parts.push(kind ? h("span", { class: isShort ? `${kind} short` : kind }, piece) : piece);
  }
  return valueElement(typed, parts, { length, isCut, asWritten });
}

/** The element that shows `parts`, and the whole value on request if those are not all. */
function valueElement(typed, parts, { length, isCut, asWritten }) {
  const isLong = asWritten || length > SHORT_CHARACTERS;
  const element = h("div", { class: `value ${isLong ? "long" : "short"}` });
  element.style.setProperty("--length", `${length}ch`);
  const toggle = (title, action) => [" ", button(title, action, { class: "link short" })];
  const showPart = () => fill(element, parts, isCut && toggle("Show all", showAll));
  const showAll = () =>
    fill(
      element,
      h("div", { class: "all", tabindex: "0" }, asWritten || literal(typed)),
      toggle("Show less", showPart),
    );
  showPart();
  return element;
}

/** An element for each of some typed values. Long ones show where they differ from the others. */
export function differingViews(values) {
  const views = values.map((value) => valueView(value));
  const comparable = values.filter((value) => value.$type !== "Null");
  const isLong = (view) =>
    view.querySelector(".omitted") || view.textContent.length > COMPARED_CHARACTERS_MIN;
  if (!views.some(isLong) || new Set(comparable.map(literal)).size < 2) return views;
  const hasShortItems = ({ $type, _value }) =>
    $type === "List" && _value.every((item) => literal(item).length <= SHORT_CHARACTERS);
  const unit = comparable.every(hasShortItems) ? "item" : "character";
  const piecesOf = (value) => (unit === "item" ? value._value.map(literal) : [...literal(value)]);
  const pieces = new Map(comparable.map((value) => [value, piecesOf(value)]));
  return values.map((value, place) => {
    if (!pieces.has(value)) return views[place];
    const own = pieces.get(value);
    const spans = [...pieces.values()].map((other) => differingSpan(own, other)).filter(Boolean);
    const { parts, isCut } = excerpt(own, spans, unit);
    const kind = value.$type === "String" && "string";
    const text = h("span", { class: kind }, unit === "item" ? ["[", parts, "]"] : parts);
    return valueElement(value, text, { length: text.textContent.length, isCut, asWritten: "" });
  });
}

/** The start and the end of what `own` has between its common ends with `other`; null if equal. */
function differingSpan(own, other) {
  const shorter = Math.min(own.length, other.length);
  let start = 0;
  while (start < shorter && own[start] === other[start]) start += 1;
  if (start === own.length && start === other.length) return null;
  let common = 0;
  while (common < shorter - start && own.at(-1 - common) === other.at(-1 - common)) common += 1;
  return [start, own.length - common];
}

/** The pieces near the ends of `spans`, with the spans marked, and a count for each omission. */
function excerpt(pieces, spans, unit) {
  const edges = spans.flat();
  const context = CONTEXT[unit];
  const roleOf = (place) => {
    if (!edges.some((edge) => edge - context <= place && place < edge + context)) return "omitted";
    return spans.some(([start, end]) => start <= place && place < end) ? "marked" : "plain";
  };
  const runs = [];
  for (const [place, piece] of pieces.entries()) {
    const role = roleOf(place);
    if (runs.at(-1)?.role !== role) runs.push({ role, own: [] });
    runs.at(-1).own.push(piece);
  }
  const separator = unit === "item" ? ", " : "";
  const isOmitted = ({ role, own }) => role === "omitted" && own.length > context;
  const parts = runs.map((run, place) => [
    place > 0 && separator,
    isOmitted(run)
      ? h("span", { class: "omitted" }, `…${counted(run.own.length, unit)}…`)
      : h(run.role === "marked" ? "mark" : "span", {}, run.own.join(separator)),
  ]);
  return { parts, isCut: runs.some(isOmitted) };
}

/** The whole value as Cypher writes it. */
function literal(typed) {
  return Array.from(tokens(typed, WHOLE), ([, piece]) => piece).join("");
}

/** The text of a value in pieces, each as [its class in the style sheet or "", its text]. */
function* tokens({ $type: type, _value: value }, limits) {
  if (type === "Null") yield ["null", "null"];
  else if (type === "String") yield ["string", JSON.stringify(value)];
  else if (type === "Integer" || type === "Float") yield ["number", value];
  else if (type === "Boolean") yield ["keyword", String(value)];
  else if (type === "List") yield* listTokens(value, limits);
  else if (type === "Map") yield* mapTokens(value, limits);
  else if (type === "Path") yield* pathTokens(value, limits);
  else if (type === "Node") yield* entityTokens("()", value._labels, value._properties, limits);
  else if (type === "Relationship")
    yield* entityTokens("[]", [value._type], value._properties, limits);
  else if (type === "Vector") {
    yield* listTokens(
      value.coordinates.map((_value) => ({ $type: "Float", _value })),
      limits,
    );
  } else yield ["function", String(value)]; // times, durations, points, bytes
}

function* listTokens(items, limits) {
  const shown = items.length > limits.items ? items.slice(0, limits.firstItems) : items;
  yield ["", "["];
  for (const [index, item] of shown.entries()) {
    if (index) yield ["", ", "];
    yield* tokens(item, limits);
  }
  if (shown !== items) {
    yield ["", ", "];
    yield ["omitted", `… ${(items.length - shown.length).toLocaleString()} more`];
  }
  yield ["", "]"];
}

function* mapTokens(map, limits) {
  yield ["", "{"];
  for (const [index, [key, item]] of Object.entries(map).entries()) {
    yield ["", `${index ? ", " : ""}${quoted(key)}: `];
    yield* tokens(item, limits);
  }
  yield ["", "}"];
}

function* entityTokens(brackets, names, properties, limits) {
  const [open, close] = brackets;
  yield ["", open];
  for (const name of names) yield ["label", `:${quoted(name)}`];
  if (Object.keys(properties).length) {
    if (names.length) yield ["", " "];
    yield* mapTokens(properties, limits);
  }
  yield ["", close];
}

function* pathTokens(steps, limits) {
  for (const [index, step] of steps.entries()) {
    const isLink = step.$type === "Relationship";
    const isForward =
      isLink && step._value._start_node_element_id === steps[index - 1]._value._element_id;
    if (isLink) yield ["", isForward ? "-" : "<-"];
    yield* tokens(step, limits);
    if (isLink) yield ["", isForward ? "->" : "-"];
  }
}
