// The view "Schema": labels, relationship types, indexes and constraints, with the graph that the
// labels and types make.

import { ask, readAll } from "./api.js";
import { catalog, refreshCatalog } from "./catalog.js";
import { labelQuery, quoted, typeQuery } from "./cypher.js";
import { button, fill, fullScreenButton, h } from "./dom.js";
import { GraphPanel } from "./graph_panel.js";
import { swatch } from "./label_styles.js";
import { tableCard } from "./table.js";

const read = (statement) => ask(statement, {}, { read: true });

export class SchemaView {
  /** `open(query)` runs a query in the view for queries. */
  constructor(open) {
    this.open = open;
    this.element = h("div", { class: "view schema" });
  }

  async shown() {
    const [ofNodes, ofTypes, cards, picture] = await Promise.all([
      read("CALL db.schema.nodeTypeProperties()"),
      read("CALL db.schema.relTypeProperties()"),
      indexCards(),
      readAll("CALL db.schema.visualization()"),
      refreshCatalog(),
    ]);
    const panel = new GraphPanel({
      describeSchema: (entity) => this.#describe(entity),
      tools: [fullScreenButton(() => panel.element)],
    });
    panel.add(picture);
    panel.show();
    const labels = [...catalog.labels].map(([label, count]) => [
      this.#link([swatch(label), label], labelQuery(label)),
      count,
      keyList(ofNodes.filter((row) => row.nodeLabels.includes(label))),
    ]);
    const types = [...catalog.types].map(([type, count]) => [
      this.#link(type, typeQuery(type)),
      count,
      keyList(
        ofTypes.filter((row) =>
          [type, type.replaceAll("`", "``")].includes(row.relType.slice(2, -1)),
        ),
      ),
    ]);
    fill(
      this.element,
      panel.size ? panel.element : h("p", { class: "card" }, "There are no labels yet."),
      h(
        "div",
        { class: "columns" },
        tableCard("Labels", ["Label", "Nodes", "Properties"], labels),
        tableCard("Relationship types", ["Type", "Relationships", "Properties"], types),
      ),
      cards,
    );
  }

  #link(content, query) {
    return button(content, () => this.open(query), { class: "link" });
  }

  #describe({ labels, type }) {
    const query = labels ? labelQuery(labels[0]) : typeQuery(type);
    return [h("h3", {}, labels?.[0] ?? type), this.#link("Show some", query)];
  }
}

/** Two cards, with the indexes and with the constraints of the database. */
export async function indexCards() {
  const [indexes, constraints] = await Promise.all(["SHOW INDEXES", "SHOW CONSTRAINTS"].map(read));
  const cells = (row) => [row.name, row.type, h("code", {}, target(row))];
  return [
    tableCard(
      "Indexes",
      ["Name", "Type", "On", "State"],
      indexes.map((row) => [...cells(row), row.state]),
    ),
    tableCard("Constraints", ["Name", "Type", "On"], constraints.map(cells)),
  ];
}

/** The labels or types and the properties that an index or a constraint is on. */
export function target({ entityType, labelsOrTypes, properties }) {
  if (!labelsOrTypes?.length) return entityType === "NODE" ? "all labels" : "all types";
  return `${labelsOrTypes.map(quoted).join("|")}(${(properties ?? []).map(quoted).join(", ")})`;
}

function keyList(rows) {
  const keys = new Set(rows.map((row) => row.propertyName).filter(Boolean));
  return [...keys].sort().map((key) => h("span", { class: "kind" }, key));
}
