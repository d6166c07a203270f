// The side panel for a branch's changes: a legend, and an entity's old and new values.

import { h } from "../common/dom.js";
import { differingViews, valueView } from "../common/value_view.js";
import { CHANGE_STYLES } from "../picture/label_styles.js";

/** A legend entry: the ring and sign that mark this kind of change, followed by its name. */
export function changeName(change) {
  const { sign, colour, border } = CHANGE_STYLES[change];
  const ring = h("i", { class: "ring", "aria-hidden": "true" }, sign);
  ring.style.border = `2px ${border} ${colour}`;
  return h("span", { class: "short" }, ring, change);
}

/** The kinds of change in the drawn graph, with their counts. */
export function changeOverview({ drawnNodes, drawnLinks }) {
  const entries = (entities) =>
    Object.keys(CHANGE_STYLES).map((change) => {
      const { length } = entities.filter((entity) => entity.change === change);
      const count = h("span", { class: "count" }, length.toLocaleString());
      return length > 0 && h("div", { class: "entry" }, changeName(change), count);
    });
  return [
    h("h3", {}, "Nodes"),
    entries(drawnNodes),
    drawnLinks.length > 0 && [h("h3", {}, "Relationships"), entries(drawnLinks)],
    h("p", { class: "faint advice" }, "Click a node or a relationship for its old and new values."),
  ];
}

/** The change, the labels or the type, and the values of a node or relationship. */
export function changeDetails(entity) {
  const kinds = (entity.labels ?? [entity.type]).map((name) => h("span", { class: "kind" }, name));
  return [
    h("h3", {}, entity.caption ?? `${entity.source.caption} → ${entity.target.caption}`),
    h("p", {}, changeName(entity.ownChange), " ", kinds),
    entity.conflicts?.map(({ reason }) => h("p", { class: "warning" }, `Conflict: ${reason}`)),
    differences({ ...entity, change: entity.ownChange }),
    h("p", { class: "faint advice" }, `Element id: ${entity.id}`),
  ];
}

/** The labels and properties that differ if the entity was changed, and else all its properties. */
export function differences({ change, before, labels, properties }) {
  const row = (key, ...values) => h("div", {}, h("dt", {}, key), h("dd", {}, values));
  const list = (rows) => h("dl", { class: "properties" }, rows);
  const now = new Map(Object.entries(properties));
  if (change !== "changed") {
    return list([...now.keys()].sort().map((key) => row(key, valueView(now.get(key)))));
  }
  const old = new Map(Object.entries(before.properties));
  const changed = (key) => {
    const values = [old.get(key), now.get(key)];
    const views = differingViews(values.filter(Boolean));
    const none = h("span", { class: "faint" }, "none");
    return row(key, values[0] ? views[0] : none, " → ", values[1] ? views.at(-1) : none);
  };
  const only = (these = [], those = []) => these.filter((label) => !those.includes(label));
  return list([
    only(labels, before.labels).map((label) => row(`:${label}`, "label added")),
    only(before.labels, labels).map((label) => row(`:${label}`, "label removed")),
    [...new Set([...old.keys(), ...now.keys()])]
      .sort()
      .filter((key) => JSON.stringify(old.get(key)) !== JSON.stringify(now.get(key)))
      .map(changed),
  ]);
}
