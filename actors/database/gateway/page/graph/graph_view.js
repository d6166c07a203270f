// The view "Graph": a small graph whole, a sample of a large one, or the nodes that a search finds.

import { chosen, readAll } from "../client/api.js";
import { catalog, refreshCatalog } from "../client/catalog.js";
import { counted } from "../client/values.js";
import { fullScreenButton, h } from "../common/dom.js";
import { NODES_MAX } from "../picture/graph_model.js";
import { GraphPanel } from "../picture/graph_panel.js";
import { Sample } from "./sample.js";

const WHOLE = ["MATCH (n) RETURN n LIMIT $nodes", "MATCH ()-[r]->() RETURN r LIMIT $links"];
const FOUND = `MATCH (n) WHERE any(key IN keys(n) WHERE toLower(toStringOrNull(n[key])) CONTAINS toLower($words))
RETURN n LIMIT $limit`;
// A graph up to this size is drawn whole.
const SMALL = { nodes: 300, links: 3_000 };
// Else the first picture has a node for each so many pixels of the window, so that it can be read.
const PIXELS_PER_NODE = 20_000;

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
    await refreshCatalog();
    const { database } = chosen;
    const totals = { nodes: catalog.nodeCount, links: catalog.relationshipCount };
    const sample = new Sample(database, catalog.labels);
    let size = Math.ceil((innerWidth * innerHeight) / PIXELS_PER_NODE / 2);
    let isComplete = false;
    const load = async () => {
      size *= 2;
      const limits = {
        nodes: Math.max(size, SMALL.nodes),
        links: Math.max(10 * size, SMALL.links),
      };
      if (words) {
        const rows = await readAll(FOUND, { words, limit: size + 1 }, { database });
        panel.add(rows.slice(0, size));
        isComplete = rows.length <= size;
      } else if (totals.nodes <= limits.nodes && totals.links <= limits.links) {
        for (const statement of WHOLE) panel.add(await readAll(statement, limits, { database }));
        isComplete = true;
      } else panel.add(await sample.grow(size));
    };
    const text = (model) => (words ? `More nodes have "${words}".` : sampleText(model, totals));
    const remainder = (model) => (isComplete ? null : { load, text: text(model) });
    const tools = [fullScreenButton(() => panel.element)];
    const panel = new GraphPanel({ remainder, tools, database, limit: NODES_MAX });
    await load();
    if (number !== this.#searches) return; // a later search has begun meanwhile
    panel.show();
    const nothing = words ? `No node has "${words}" in a property.` : "There are no nodes yet.";
    this.place.replaceChildren(panel.size ? panel.element : h("p", { class: "card" }, nothing));
  }
}

function sampleText({ nodes, links }, totals) {
  const part = (size, total, noun) => `${size.toLocaleString()} of ${counted(total, noun)}`;
  const ofNodes = part(nodes.size, totals.nodes, "node");
  return `This is a sample: ${ofNodes} and ${part(links.size, totals.links, "relationship")}.`;
}
