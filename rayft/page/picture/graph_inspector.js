// The side panel of a graph: its labels and types, the style of a label, and the properties of
// the chosen node or relationship.

import { button, h } from "../common/dom.js";
import { valueView } from "../common/value_view.js";
import { coordinatesOf } from "./coordinate_layout.js";
import { COLOURS, SIZES, setStyle, styleOf, swatch } from "./label_styles.js";
import { numberOf, suitsScale } from "./property_styles.js";

const labelsOf = (node) => (node.labels.length ? node.labels : [""]);

/** The labels and types of the drawn graph with their counts. A label opens its style. */
export function overview(model, { counts, editStyle, restyle }) {
  const { drawnNodes, drawnLinks } = model;
  const count = (number) => counts && h("span", { class: "count" }, number.toLocaleString());
  const labels = tally(drawnNodes.flatMap(labelsOf)).map(([label, number]) =>
    button(
      [!model.colourKey && swatch(label), h("span", {}, label || "no label"), count(number)],
      () => editStyle(label),
      {
        class: "entry",
        "aria-label": `Style of ${label || "nodes without a label"}`,
      },
    ),
  );
  const types = tally(drawnLinks.map((link) => link.type)).map(([type, number]) => {
    const line = h("i", { class: "swatch line" });
    const colour = drawnLinks[0].colour && drawnLinks.find((link) => link.type === type).colour;
    line.style.background = colour;
    return h("div", { class: "entry" }, colour && line, h("span", {}, type), count(number));
  });
  return [
    counts && propertyChoices(model, restyle),
    h("h3", {}, counts ? "Nodes" : "Labels", count(drawnNodes.length)),
    labels,
    h("h3", {}, counts ? "Relationships" : "Types", count(drawnLinks.length)),
    types,
    drawnLinks.some((link) => link.isShortcut) &&
      h(
        "p",
        { class: "faint advice" },
        "An arrow is pale if a longer path also connects its nodes.",
      ),
    h("p", { class: "faint advice" }, "Click a label for its colour, size and caption."),
  ];
}

/** The choice of the layout, and of properties for colours and sizes, with a legend. */
function propertyChoices(model, restyle) {
  const nodes = model.drawnNodes;
  const onchange = ({ target }) => {
    const details = target.closest("aside");
    model[target.name] = target.type === "checkbox" ? target.checked : target.value;
    if (target.name === "colourKey") model.isScale = suitsScale(nodes, target.value);
    restyle();
    details.querySelector(`[name=${target.name}]`).focus();
  };
  const select = (title, name, values) => {
    const option = (value) =>
      h("option", { value, selected: value === model[name] }, value || "(label)");
    return h(
      "label",
      { class: "by" },
      title,
      h("select", { name, onchange }, [...new Set([...values, model[name]])].map(option)),
    );
  };
  const keys = [...new Set(nodes.flatMap((node) => Object.keys(node.properties)))].sort();
  const numeric = keys.filter((key) => nodes.some((node) => !Number.isNaN(numberOf(node, key))));
  const scale = h("input", { type: "checkbox", name: "isScale", checked: model.isScale, onchange });
  const legend = model.legend.map(({ name, colour, count }) => {
    const dot = h("i", { class: "swatch" });
    dot.style.background = colour;
    return h(
      "div",
      { class: "entry" },
      dot,
      h("span", {}, name),
      h("span", { class: "count" }, count),
    );
  });
  return [
    select("Layout", "layout", [
      "automatic",
      "network",
      "layers",
      ...(nodes.some(coordinatesOf) ? ["coordinates"] : []),
    ]),
    select("Size by", "sizeKey", ["", ...numeric]),
    select("Colour by", "colourKey", ["", ...keys]),
    numeric.includes(model.colourKey) && h("label", { class: "switch" }, scale, "As a scale"),
    legend,
  ];
}

function tally(names) {
  const counts = new Map();
  for (const name of names) counts.set(name, (counts.get(name) ?? 0) + 1);
  return [...counts].sort(([a], [b]) => a.localeCompare(b));
}

/** The choice of colour, size and caption for a label. `hide(nodes)` hides those that have it. */
export function styleEditor(label, nodes, { hide, close }) {
  const style = styleOf(label);
  const own = nodes.filter((node) => labelsOf(node).includes(label));
  const keys = new Set([style.captionKey, ...own.flatMap((node) => Object.keys(node.properties))]);
  const group = `colour-${Math.random()}`;
  const colours = Object.entries(COLOURS).map(([colour, code]) => {
    const choice = h("input", {
      type: "radio",
      name: group,
      "aria-label": colour,
      checked: colour === style.colour,
      onchange: () => setStyle(label, { colour }),
    });
    choice.style.background = code;
    return choice;
  });
  const select = (title, field, values) =>
    h(
      "label",
      { class: "field" },
      title,
      h(
        "select",
        { onchange: (event) => setStyle(label, { [field]: event.target.value || undefined }) },
        values.map((value) =>
          h("option", { value, selected: value === style[field] }, value || "(automatic)"),
        ),
      ),
    );
  return [
    h("h3", {}, h("span", {}, swatch(label), label || "no label")),
    h("div", { class: "colours", role: "radiogroup", "aria-label": "Colour" }, colours),
    select("Size", "size", Object.keys(SIZES)),
    select("Caption", "captionKey", ["", ...[...keys].filter(Boolean).sort()]),
    h(
      "div",
      { class: "bar" },
      button("Done", close),
      button("Hide these nodes", () => hide(own)),
    ),
  ];
}

/** The labels or the type of a node or relationship, `actions`, and its properties. */
export function entityDetails(entity, actions, editButton = (_key, _value) => null) {
  const kinds = entity.labels
    ? entity.labels.map((label) => h("span", { class: "kind" }, swatch(label), label))
    : [h("span", { class: "kind" }, entity.type)];
  const rows = Object.entries(entity.properties)
    .sort(([a], [b]) => a.localeCompare(b))
    .map(([key, value]) =>
      h("div", {}, h("dt", {}, key), h("dd", {}, valueView(value), editButton(key, value))),
    );
  return [
    h("h3", {}, entity.caption ?? `${entity.source.caption} → ${entity.target.caption}`),
    h("p", {}, kinds),
    actions,
    h("dl", { class: "properties" }, rows),
    h("p", { class: "faint advice" }, `Element id: ${entity.id}`),
  ];
}
