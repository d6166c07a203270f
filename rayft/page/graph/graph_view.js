// The view "Graph": a small graph whole or a sample of a large one, from which the user explores.

import { chosen, readAll } from "../client/api.js";
import { catalog, IS_DATA, refreshCatalog } from "../client/catalog.js";
import { counted } from "../client/values.js";
import { fullScreenButton, h } from "../common/dom.js";
import { NODES_MAX } from "../picture/graph_model.js";
import { Explorer } from "./explorer.js";
import { Sample } from "./sample.js";

const WHOLE = [
  `MATCH (n) WHERE ${IS_DATA} RETURN n LIMIT $nodes`,
  "MATCH ()-[r]->() RETURN r LIMIT $links",
];
// A graph up to this size is drawn whole.
const SMALL = { nodes: 300, links: 3_000 };
// A larger graph is sampled. Each node gets this area of the window, so that captions are readable.
const PIXELS_PER_NODE = 20_000;
const NO_NODES = "There are no nodes yet.";

export class GraphView {
  #drawn = null; // the panel, and the totals of the graph when it was made

  place = h("div", { class: "place" });
  element = h("div", { class: "view whole" }, this.place);

  /** With `restores`, the view begins with the picture that this tab showed last. */
  constructor({ restores = true } = {}) {
    this.restores = restores;
  }

  /** A picture stays if the user has worked on it, or if the graph still has the same size. */
  #keepsPicture(totals) {
    const { panel, nodes, links } = this.#drawn ?? {};
    return panel?.model.steps.length > 0 || (nodes === totals.nodes && links === totals.links);
  }

  async shown() {
    const notice = h("p", { class: "card", role: "status" }, "Loading the graph…");
    if (!this.#drawn?.panel.element.parentElement) this.place.replaceChildren(notice);
    try {
      await this.#draw();
      notice.textContent = NO_NODES; // unless a picture has replaced the notice
    } catch (error) {
      notice.textContent = "The graph could not be loaded.";
      throw error;
    }
  }

  /** Brings the values of the picture up to date. */
  async #renew() {
    const drawn = this.#drawn;
    await drawn.panel.change(async () => {
      // Something else has taken the place of what is gone, so the totals do not show the change.
      if (await drawn.panel.reread()) drawn.nodes = Number.NaN;
    });
  }

  async #draw() {
    await refreshCatalog();
    const { database } = chosen;
    const totals = { nodes: catalog.nodeCount, links: catalog.relationshipCount };
    if (this.#keepsPicture(totals)) await this.#renew();
    if (this.#keepsPicture(totals)) return;
    const sample = new Sample(database, catalog.labels);
    let size = Math.ceil((innerWidth * innerHeight) / PIXELS_PER_NODE / 2);
    let isComplete = false;
    const load = async () => {
      size *= 2;
      const limits = {
        nodes: Math.max(size, SMALL.nodes),
        links: Math.max(10 * size, SMALL.links),
      };
      if (totals.nodes <= limits.nodes && totals.links <= limits.links) {
        for (const statement of WHOLE) panel.add(await readAll(statement, limits, { database }));
        isComplete = true;
      } else panel.add(await sample.grow(size));
    };
    const remainder = (model) => (isComplete ? null : { load, text: sampleText(model, totals) });
    const tools = [fullScreenButton(() => panel.element)];
    const panel = new Explorer(database, { remainder, tools, limit: NODES_MAX });
    await load();
    const draft = this.restores && !this.#drawn && panel.saved.loadDraft();
    if (draft) await panel.open(draft);
    if (this.#keepsPicture(totals)) return; // the user has gone on meanwhile
    this.#drawn = { panel, ...totals };
    // A draft that could not be read, as during an election, is kept for the next reload.
    let keepsDraft = Boolean(draft) && !panel.model.steps.length;
    panel.picture.element.addEventListener("settled", () => {
      keepsDraft &&= !isEdited(panel);
      if (!keepsDraft) updateDraft(panel);
    });
    panel.show({ keepPlaces: true });
    this.place.replaceChildren(panel.size ? panel.element : h("p", { class: "card" }, NO_NODES));
  }
}

const isEdited = ({ model, picture }) =>
  model.steps.length > 0 || picture.isPinned || model.layout !== "automatic";

/** Keeps the picture for a reload, if the user has worked on it. */
function updateDraft(panel) {
  const { model, saved } = panel;
  if (isEdited(panel) && model.drawnNodes.length) saved.storeDraft(model);
  else saved.dropDraft();
}

function sampleText({ allNodes: nodes, allLinks: links }, totals) {
  const part = (size, total, noun) => `${size.toLocaleString()} of ${counted(total, noun)}`;
  const ofNodes = part(nodes.size, totals.nodes, "node");
  return `This is a sample: ${ofNodes} and ${part(links.size, totals.links, "relationship")}.`;
}
