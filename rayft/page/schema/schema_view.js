// The view "Schema": labels, relationship types, indexes and constraints, with the graph that the
// labels and types make.

import { ask, QueryFailed } from "../client/api.js";
import { catalog, OWN_LABELS, refreshCatalog } from "../client/catalog.js";
import { labelQuery, quoted, typeQuery } from "../client/cypher.js";
import { button, fill, h } from "../common/dom.js";
import { tableCard } from "../common/table.js";
import { swatch } from "../picture/label_styles.js";
import { frequentSchemaPanel } from "./schema_picture.js";

// The most frequent names are shown, and the others are found by the filter.
const ROWS_MAX = 50;
const KEYS_MAX = 30;

const read = (statement, database = undefined) => ask(statement, {}, { read: true, database });

/** The message of an error that says that the user lacks a privilege. Raises any other error. */
function refusalOf(error) {
  if (error instanceof QueryFailed && error.code.endsWith(".Security.Forbidden"))
    return error.message;
  throw error;
}

export class SchemaView {
  /** `open(query)` runs a query in the view for queries. */
  constructor(open) {
    this.open = open;
    this.element = h("div", { class: "view schema" });
  }

  async shown() {
    const refusals = new Set();
    const noteRefusal = (error) => {
      refusals.add(refusalOf(error));
      return [];
    };
    const unlessRefused = (statement) => read(statement).catch(noteRefusal);
    const [ofNodes, ofTypes, cards, [picture = { nodes: [], relationships: [] }]] =
      await Promise.all([
        unlessRefused("CALL db.schema.nodeTypeProperties()"),
        unlessRefused("CALL db.schema.relTypeProperties()"),
        indexCards(),
        unlessRefused("CALL db.schema.visualization()"),
        refreshCatalog().catch(noteRefusal),
      ]);
    const byLabel = Map.groupBy(
      ofNodes.flatMap((row) => row.nodeLabels.map((label) => ({ ...row, label }))),
      (row) => row.label,
    );
    const byType = Map.groupBy(ofTypes, (row) => row.relType.slice(2, -1));
    const labelRow = ([label, count]) => [
      this.#link([swatch(label), label], labelQuery(label)),
      count,
      keyList(byLabel.get(label)),
    ];
    const typeRow = ([type, count]) => [
      this.#link(type, typeQuery(type)),
      count,
      keyList(byType.get(type) ?? byType.get(type.replaceAll("`", "``"))),
    ];
    const body = h("div", { class: "view schema" });
    const show = (words) => {
      const fits = (name) => name.toLowerCase().includes(words.trim().toLowerCase());
      const card = (title, heads, counts, rowOf) => {
        const all = [...counts].filter(([name]) => fits(name));
        if (all.length <= ROWS_MAX) return tableCard(title, heads, all.map(rowOf));
        const rows = all.sort(([, a], [, b]) => b - a).slice(0, ROWS_MAX);
        const part = `the ${ROWS_MAX} most frequent of ${all.length.toLocaleString()}`;
        return tableCard(`${title}: ${part}`, heads, rows.map(rowOf));
      };
      const panel = this.#panel(picture, fits);
      const isEmpty = !catalog.labels.size && !refusals.size;
      fill(
        body,
        panel.size > 0 && panel.element,
        isEmpty && h("p", { class: "card" }, "There are no labels yet."),
        h(
          "div",
          { class: "columns" },
          card("Labels", ["Label", "Nodes", "Properties"], catalog.labels, labelRow),
          card(
            "Relationship types",
            ["Type", "Relationships", "Properties"],
            catalog.types,
            typeRow,
          ),
        ),
      );
    };
    const title = "Filter labels and types";
    const oninput = ({ target: { value } }) => show(value);
    const filter = h("input", { type: "search", placeholder: title, "aria-label": title, oninput });
    show("");
    const notes = [...refusals].map((why) =>
      h("p", { class: "faint" }, `A part is not shown. ${why}`),
    );
    fill(this.element, h("div", { class: "bar" }, filter), notes, body, cards);
  }

  /** The picture of the most frequent labels and types whose names fit. */
  #panel({ nodes, relationships }, fits) {
    const names = new Map(nodes.map((node) => [node.elementId, node.labels[0]]));
    const counts = new Map(
      [...names.values()]
        .filter((label) => !OWN_LABELS.includes(label))
        .map((label) => [label, catalog.labels.get(label) ?? 0]),
    );
    const links = relationships.map((link) => [
      names.get(link.startNodeElementId),
      link.type,
      names.get(link.endNodeElementId),
    ]);
    return frequentSchemaPanel(counts, links, {
      fits,
      describe: (entity) => this.#describe(entity),
    });
  }

  #link(content, query) {
    return button(content, () => this.open(query), { class: "link" });
  }

  #describe({ labels, type, start, end }) {
    const between = () =>
      `MATCH (n:${quoted(start)})-[r]->(m:${quoted(end)})\nRETURN n, r, m LIMIT 25`;
    const query = labels
      ? labelQuery(labels[0])
      : catalog.types.has(type)
        ? typeQuery(type)
        : between();
    return [h("h3", {}, labels?.[0] ?? type), this.#link("Show some", query)];
  }
}

/** Two cards, with the indexes and with the constraints of the database. */
export function indexCards(database = undefined) {
  const isAboutData = (row) => !row.labelsOrTypes?.some((name) => OWN_LABELS.includes(name));
  const card = async (title, command, heads, cells) => {
    try {
      // With YIELD *, each dialect has the same columns.
      const rows = await read(`${command} YIELD *`, database);
      return tableCard(title, heads, rows.filter(isAboutData).map(cells));
    } catch (error) {
      const why = h("p", { class: "faint" }, `Not shown. ${refusalOf(error)}`);
      return h("section", { class: "card" }, h("h2", {}, title), why);
    }
  };
  const heads = ["Name", "Type", "On"];
  const cells = (row) => [row.name, row.type, h("code", {}, target(row))];
  return Promise.all([
    card("Indexes", "SHOW INDEXES", [...heads, "State"], (row) => [...cells(row), row.state]),
    card("Constraints", "SHOW CONSTRAINTS", heads, cells),
  ]);
}

/** The labels or types and the properties that an index or a constraint is on. */
export function target({ entityType, labelsOrTypes, properties }) {
  if (!labelsOrTypes?.length) return entityType === "NODE" ? "all labels" : "all types";
  return `${labelsOrTypes.map(quoted).join("|")}(${(properties ?? []).map(quoted).join(", ")})`;
}

/** The properties in these rows of a schema procedure, each with its types. */
function keyList(rows = []) {
  const byKey = Map.groupBy(rows, (row) => row.propertyName);
  const keys = [...byKey.keys()].filter(Boolean).sort();
  const chip = (key) => {
    const types = new Set(byKey.get(key).flatMap((row) => row.propertyTypes));
    return h(
      "span",
      { class: "kind" },
      key,
      h("span", { class: "faint" }, ` ${[...types].join(" | ")}`),
    );
  };
  const list = h("span", {}, keys.slice(0, KEYS_MAX).map(chip));
  const all = `Show all ${keys.length.toLocaleString()}`;
  if (keys.length > KEYS_MAX)
    list.append(button(all, () => fill(list, keys.map(chip)), { class: "link" }));
  return list;
}
