// The controls and reports for the steps of an exploration: expansions, paths, and their Cypher.

import { choose } from "../client/databases.js";
import { counted } from "../client/values.js";
import { inform } from "../common/dialogs.js";
import { button, fill, h } from "../common/dom.js";
import { queryFragment } from "../query/sharing.js";
import { script } from "./statements.js";

const TYPES_AT_FIRST = 12;
const DEPTHS = [1, 2, 3, 4, 5, 10, "any"];
export const DIRECTIONS = { out: "outgoing", in: "incoming" };

const entry = (name, total, action, label) =>
  button([h("span", {}, name), h("span", { class: "count" }, total.toLocaleString())], action, {
    class: "entry action",
    "aria-label": label,
  });

/** A button for each type and direction of a node's relationships, once `counts` has them. */
export function expandList(counts, expand) {
  const element = h(
    "div",
    { class: "section", "aria-busy": "true" },
    h("span", { class: "faint" }, "Counting the neighbours…"),
  );
  const depths = h(
    "select",
    {},
    DEPTHS.map((depth) => h("option", {}, depth)),
  );
  const depth = () => (depths.selectedIndex ? DEPTHS[depths.selectedIndex] : undefined);
  const offer = ({ type, direction, total }) =>
    entry(
      `${direction === "out" ? "→" : "←"} ${type}`,
      total,
      () => expand({ type, direction, depth: depth() }),
      `${type}, ${DIRECTIONS[direction]}: ${counted(total, "neighbour")}`,
    );
  const show = (rows, count = TYPES_AT_FIRST) =>
    fill(
      element,
      h("h4", {}, rows.length ? "Expand" : "No relationships"),
      rows.length > 0 && h("label", { class: "by" }, "Depth", depths),
      rows.slice(0, count).map(offer),
      rows.length > count &&
        button(`Show all ${rows.length}`, () => show(rows, Infinity), { class: "link" }),
    );
  counts
    .then(show, (error) => fill(element, h("p", { class: "error" }, error.message)))
    .finally(() => (element.ariaBusy = null));
  return element;
}

/** Asks along which of `types` to look for paths between two nodes. It changes `traversal`. */
export function pathForm(from, to, types, traversal, find) {
  const option = (type) =>
    h("option", { value: type, selected: type === traversal.type }, type || "(any type)");
  const select = h(
    "select",
    { onchange: () => (traversal.type = select.value) },
    [...new Set(["", traversal.type, ...types])].map(option),
  );
  const arrows = h("input", {
    type: "checkbox",
    checked: traversal.direction === "out",
    onchange: () => (traversal.direction = arrows.checked ? "out" : ""),
  });
  return h(
    "div",
    { class: "section boxed" },
    h("h4", {}, `From ${from.caption} to ${to.caption}`),
    h("label", { class: "by" }, "Along", select),
    h("label", { class: "switch" }, arrows, "Follow the arrows"),
    button("Shortest paths", find, { class: "primary" }),
  );
}

/** The paths that a step has found: their start, the stops of each in order, and their end. */
export function pathReport({ title, paths }, chooseNode) {
  const { from, to, hasMore, length, type, ignoresArrows, stopLists } = paths;
  const count = stopLists.length;
  const end = (name, node) =>
    button(h("span", {}, h("strong", {}, `${name}: `), node.caption), () => chooseNode(node), {
      class: "entry action",
    });
  const stop = ({ node, total }) =>
    h(
      "li",
      {},
      entry(node.caption, total, () => chooseNode(node)),
    );
  const stopList = (stops, index) => [
    count > 1 && h("h4", {}, `Path ${index + 1}`),
    h("ol", { class: "stops" }, stops.map(stop)),
  ];
  return h(
    "section",
    { class: "section boxed", "aria-label": "Paths" },
    h("h3", {}, title),
    h(
      "p",
      {},
      `${counted(count, "path")} of ${counted(length, "relationship")}.`,
      hasMore && " There are more, which are left out.",
    ),
    ignoresArrows &&
      h("p", { class: "warning" }, "No path follows the arrows, so their direction is ignored."),
    end("Start", from),
    length > 1 && stopLists.map(stopList),
    end("End", to),
    length > 1 &&
      h("p", { class: "faint" }, `The numbers count all ${type} relationships of a stop.`),
  );
}

/** Shows the steps that have built a picture, each with its statements. */
export function showSteps(steps, database) {
  const item = ({ title, statements }) => {
    if (!statements)
      return h("li", {}, title, h("p", { class: "faint" }, "This step needed no statement."));
    const edit = ({ target }) => {
      target.closest("dialog").close();
      location.hash = queryFragment(script(statements), {});
      choose(database);
    };
    return h(
      "li",
      {},
      title,
      button("Put into the editor", edit, { class: "link" }),
      h("pre", { class: "statement" }, script(statements)),
    );
  };
  inform("The steps of this picture", h("ol", { class: "steps" }, steps.map(item)));
}
