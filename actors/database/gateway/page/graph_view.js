// The view "Graph": a sample of the graph, or the nodes that a search finds, to explore from.

import { readAll } from "./api.js";
import { catalog, refreshCatalog } from "./catalog.js";
import { quoted } from "./cypher.js";
import { fullScreenButton, h } from "./dom.js";
import { GraphPanel } from "./graph_panel.js";
import { counted } from "./values.js";

const RELATIONSHIPS = "MATCH (n)-[r]->(m) RETURN n, r, m LIMIT $limit";
const LONE_NODES = "MATCH (n) WHERE NOT (n)--() RETURN n LIMIT $limit";
const FOUND = `MATCH (n) WHERE any(key IN keys(n) WHERE toLower(toStringOrNull(n[key])) CONTAINS toLower($words))
RETURN n LIMIT $limit`;
// The first picture has a row for each so many pixels of the window, so that it can be read.
const PIXELS_PER_ROW = 20_000;
const LABELS_MAX = 100; // the most frequent ones are in the sample

export class GraphView {
  #searches = 0;

  constructor() {
    this.words = h("input", {
      type: "search",
      "aria-label": "Find nodes by any property",
      placeholder: "Find nodes in the database",
    });
    this.place = h("div", { class: "place" });
    const submit = (event) => {
      event.preventDefault();
      this.find();
    };
    const form = h(
      "form",
      { class: "bar", onsubmit: submit },
      this.words,
      h("button", { class: "primary" }, "Find"),
    );
    this.element = h("div", { class: "view whole" }, form, this.place);
  }

  async shown() {
    if (!this.place.querySelector(".graph")) await this.find();
  }

  /** Shows the nodes that have the words of the search field, or a sample if it is empty. */
  async find() {
    const words = this.words.value.trim();
    const number = (this.#searches += 1);
    let limit = Math.ceil((innerWidth * innerHeight) / PIXELS_PER_ROW / 2);
    let isComplete = false;
    const load = async () => {
      limit *= 2;
      isComplete = true;
      for (const statement of words ? [FOUND] : [RELATIONSHIPS, LONE_NODES]) {
        const rows = await readAll(statement, { words, limit: limit + 1 });
        panel.add(rows.slice(0, limit));
        isComplete = rows.length <= limit;
        if (!isComplete) return;
      }
    };
    const remainder = (model) =>
      isComplete ? null : { load, text: words ? `More nodes have "${words}".` : sampleText(model) };
    const panel = new GraphPanel({ remainder, tools: [fullScreenButton(() => panel.element)] });
    await refreshCatalog();
    if (!words && catalog.relationshipCount + catalog.nodeCount > 2 * limit) {
      await addEachLabel(panel, 2 * limit);
    }
    const hasAll = panel.size >= catalog.nodeCount;
    if (panel.size < limit || hasAll) await load();
    if (number !== this.#searches) return; // a later search has begun meanwhile
    panel.show();
    const nothing = words ? `No node has "${words}" in a property.` : "There are no nodes yet.";
    this.place.replaceChildren(panel.size ? panel.element : h("p", { class: "card" }, nothing));
  }
}

/** Adds some nodes of each label, with a relationship of each of their types, for about `size` nodes. */
async function addEachLabel(panel, size) {
  const labels = [...catalog.labels].sort(([, a], [, b]) => b - a).slice(0, LABELS_MAX);
  if (labels.length < 2) return;
  const part = ([label]) => `MATCH (n:${quoted(label)}) RETURN n LIMIT $each`;
  const statement = `CALL () { ${labels.map(part).join(" UNION ALL ")} } RETURN n, COLLECT {
    MATCH (n)-[r]-(m) WITH r, m LIMIT 100 WITH type(r) AS type, collect([r, m])[0] AS first
    RETURN first LIMIT $types } AS around`;
  const room = Math.ceil(size / labels.length);
  const rows = await readAll(statement, { each: Math.ceil(room / 2), types: Math.min(room, 4) });
  panel.add(rows.map(([node]) => [node])); // first, so that no limit cuts a label off
  panel.add(rows);
}

function sampleText({ nodes, links }) {
  const part = (size, total, noun) => `${size.toLocaleString()} of ${counted(total, noun)}`;
  const ofNodes = part(nodes.size, catalog.nodeCount, "node");
  return `This is a sample: ${ofNodes} and ${part(links.size, catalog.relationshipCount, "relationship")}.`;
}
