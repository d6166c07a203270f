// A graph with its tools. It draws what it was given, fetches neighbours and further relationships
// when it is asked to, and says above the picture what is left out.

import { changeDetails, changeOverview } from "../changes/change_inspector.js";
import { ask, chosen, readAll } from "../client/api.js";
import { counted, shorten } from "../client/values.js";
import { button, fill, h } from "../common/dom.js";
import { GraphCanvas } from "./graph_canvas.js";
import { entityDetails, overview, styleEditor } from "./graph_inspector.js";
import { GraphModel, LINKS_MAX, NODES_MAX } from "./graph_model.js";

const NEIGHBOURS_AT_ONCE = 100;
const OTHER_LINKS_AT_FIRST = 5_000;
const NEIGHBOURS = "MATCH (n)-[r]-(m) WHERE elementId(n) = $id AND m <> n";
const LOOPS = "MATCH (n)-[r]->(n) WHERE elementId(n) = $id";
const AMONG = `MATCH (n)-[r]->(m) WHERE elementId(n) IN $ids AND elementId(m) IN $ids
AND NOT elementId(r) IN $known`;

export class GraphPanel {
  #model = new GraphModel();
  #neighbours = new Map(); // for each expanded node, {fetched, total}
  #others = { limit: OTHER_LINKS_AT_FIRST, left: 0 }; // `left`: how many were not fetched
  #styledLabel = null; // the label whose style is being chosen
  #work = Promise.resolve(); // changes of the graph run one after another
  #failure = "";
  #source; // its database, for the user may choose another one meanwhile

  /**
   * `remainder(model)` returns what the owner has not given to the panel, as {text, load}, or
   * null. `load()` adds some of it; it is missing if no more can be had.
   * `describeSchema(entity)` makes this a picture of the schema, whose nodes are labels.
   * `isDiff` makes this a picture of a branch's changes, to which nothing else can be added.
   * `isFixed` says that there is no database to ask. `limit` is how many nodes are drawn at first.
   * `tools` are further buttons.
   */
  constructor({
    remainder = (_model) => null,
    describeSchema = null,
    isDiff = false,
    isFixed = false,
    limit = 0,
    tools = [],
    database = null,
  } = {}) {
    if (limit) this.#model.limit = limit;
    this.#source = { database: database ?? chosen.database };
    this.remainder = remainder;
    this.describeSchema = describeSchema;
    this.isDiff = isDiff;
    const canGrow = !describeSchema && !isDiff && !isFixed;
    this.canGrow = canGrow;
    const picture = new GraphCanvas({
      choose: (entity) => this.#choose(entity),
      expand: (node) => node && canGrow && this.#expand(node, NEIGHBOURS_AT_ONCE),
      hide: (node) => node && this.#hide([node]),
    });
    this.picture = picture;
    this.search = h("input", {
      type: "search",
      placeholder: "Find in this graph",
      "aria-label": "Find in this graph",
      oninput: () => this.#find(),
    });
    this.withOthers = h("input", {
      type: "checkbox",
      role: "switch",
      onchange: () => this.#change(),
    });
    const others = h(
      "label",
      {
        class: "switch",
        title: "Also draw the relationships among these nodes that the query did not return",
      },
      this.withOthers,
      "Other relationships",
    );
    const buttons = h(
      "div",
      { class: "bar end" },
      button("+", () => picture.zoom(1.3), { "aria-label": "Zoom in", title: "Zoom in" }),
      button("−", () => picture.zoom(1 / 1.3), { "aria-label": "Zoom out", title: "Zoom out" }),
      button("Fit", () => picture.fit(), { title: "Show the whole graph" }),
      button("PNG", () => picture.savePicture(), { title: "Save as a picture" }),
      tools,
    );
    this.notes = h("div", { class: "notes", role: "status" });
    this.details = h("aside", { class: "details", "aria-label": "Details", tabindex: "0" });
    this.element = h(
      "div",
      { class: "graph styled", onrestyle: () => this.#restyle() },
      h("div", { class: "tools" }, this.search, canGrow && others, buttons),
      this.notes,
      h("div", { class: "stage" }, picture.element, this.details),
    );
    // Styles may have changed while the panel was off the page.
    new ResizeObserver(() => this.element.isConnected && this.#restyle()).observe(this.element);
  }

  /** How many nodes the panel was given. */
  get size() {
    return this.#model.nodes.size;
  }

  /** Takes in the nodes and relationships of these rows. `show()` draws them. */
  add(rows) {
    this.#model.add(rows);
  }

  /** Draws the graph as it is now. */
  show({ keepPlaces = false } = {}) {
    const { picture } = this;
    this.#update();
    const { drawnNodes, drawnLinks } = this.#model;
    picture.show(drawnNodes, drawnLinks, { keepPlaces });
    if (!drawnNodes.includes(picture.chosen) && !drawnLinks.includes(picture.chosen)) {
      picture.chosen = null;
    }
    this.#find();
    if (this.#styledLabel === null) this.#showDetails();
  }

  #update() {
    this.#model.update();
    if (!this.describeSchema) return;
    for (const node of this.#model.drawnNodes)
      Object.assign(node, { caption: node.labels[0], radius: 38 });
  }

  #restyle() {
    const radii = () => this.#model.drawnNodes.map((node) => node.radius).join();
    const before = radii();
    this.#update();
    this.show({ keepPlaces: radii() === before });
  }

  /** Runs `step`, which adds to the graph, then fetches the other relationships, and draws. */
  #change(step = () => {}) {
    this.#work = this.#work.then(async () => {
      this.element.setAttribute("aria-busy", "true");
      this.#failure = "";
      try {
        await step();
        await this.#fetchOtherLinks();
      } catch (error) {
        this.#failure = error.message;
      }
      this.show();
      this.element.removeAttribute("aria-busy");
    });
  }

  // ----------------------------------------------------------------- fetching more

  async #fetchOtherLinks() {
    const model = this.#model;
    model.otherLinks.clear();
    this.#others.left = 0;
    if (!this.withOthers.checked) return;
    this.#update();
    const ids = model.drawnNodes.map((node) => node.id);
    const known = model.drawnLinks.map((link) => link.id);
    const { limit } = this.#others;
    const statement = `${AMONG} RETURN r LIMIT $limit`;
    const rows = await readAll(statement, { ids, known, limit }, this.#source);
    model.add(rows, { links: model.otherLinks });
    if (rows.length === limit)
      this.#others.left = (await count(AMONG, "r", { ids, known }, this.#source)) - limit;
  }

  /** Fetches up to `more` further neighbours of a node, with their relationships to it. */
  #expand(node, more) {
    this.#change(async () => {
      const { id } = node;
      const limit = Math.min((this.#neighbours.get(node)?.fetched ?? 0) + more, NODES_MAX);
      const [rows, loops, total] = await Promise.all([
        readAll(
          `${NEIGHBOURS} WITH DISTINCT n, m LIMIT $limit RETURN m, [(n)-[r]-(m) | r] AS links`,
          { id, limit },
          this.#source,
        ),
        readAll(`${LOOPS} RETURN r`, { id }, this.#source),
        count(NEIGHBOURS, "DISTINCT m", { id }, this.#source),
      ]);
      this.#model.add([...rows, ...loops], { asked: true });
      this.#neighbours.set(node, { fetched: rows.length, total });
    });
  }

  async #fetchLooseEnds() {
    const model = this.#model;
    const ends = new Set(model.looseLinks().flatMap((link) => [link.start, link.end]));
    const ids = [...ends].filter((id) => !model.nodes.has(id)).slice(0, NODES_MAX);
    const statement = "MATCH (n) WHERE elementId(n) IN $ids RETURN n";
    const rows = await readAll(statement, { ids }, this.#source);
    if (!rows.length) throw new Error("These nodes are not in the database.");
    model.add(rows);
  }

  async #drawMore() {
    const model = this.#model;
    if (model.nodes.size < 2 * model.limit) await this.remainder(model)?.load?.();
    if (model.nodes.size > model.limit) model.limit *= 2;
  }

  // ----------------------------------------------------------------- what is left out

  #showNotes() {
    const { found } = this.picture;
    const { hidden } = this.#model;
    const unhide = () => this.#change(() => hidden.clear());
    const notes = [
      this.#failure && [h("span", { class: "error" }, this.#failure)],
      this.#limitNote(),
      this.#looseLinksNote(),
      ...[...this.#neighbours].map(([node, counts]) => this.#neighboursNote(node, counts)),
      this.#otherLinksNote(),
      hidden.size > 0 && [`Hidden: ${counted(hidden.size, "node")}.`, link("Show again", unhide)],
      found && [`Found in the picture: ${counted(found.size, "node")}.`],
    ];
    fill(
      this.notes,
      notes.filter(Boolean).map((parts) => h("p", {}, parts)),
    );
  }

  get #isFull() {
    return this.#model.drawnNodes.length >= NODES_MAX || this.#model.drawnLinks.length >= LINKS_MAX;
  }

  /** A button for more, or the reason why there is none. */
  #offer(title, action) {
    if (!this.#isFull) return link(title, action);
    const limits = `${counted(NODES_MAX, "node")} and ${counted(LINKS_MAX, "relationship")}`;
    return ` A picture has at most ${limits}.`;
  }

  #limitNote() {
    const model = this.#model;
    const { nodes, links, hidden, drawnNodes, drawnLinks } = model;
    const remainder = this.remainder(model);
    const isCut = drawnNodes.length + hidden.size < nodes.size || drawnLinks.length >= LINKS_MAX;
    if (!isCut && !remainder) return null;
    const given = drawnLinks.filter((drawn) => !drawn.isOther).length;
    const parts = [
      `${drawnNodes.length.toLocaleString()} of ${counted(nodes.size, "node")}`,
      links.size > 0 && `${given.toLocaleString()} of ${counted(links.size, "relationship")}`,
    ];
    const more = () => this.#change(() => this.#drawMore());
    return [
      isCut && `Drawn: ${parts.filter(Boolean).join(" and ")}. `,
      remainder?.text,
      (isCut || remainder.load) && this.#offer("Draw more", more),
    ];
  }

  #looseLinksNote() {
    const { length } = this.#model.looseLinks();
    if (!length) return null;
    return [
      `Not drawn: ${counted(length, "relationship")} whose nodes the query did not return.`,
      this.#offer("Fetch the nodes", () => this.#change(() => this.#fetchLooseEnds())),
    ];
  }

  #neighboursNote(node, { fetched, total }) {
    if (fetched >= total || this.#model.hidden.has(node)) return null;
    const left = total - fetched;
    const name = shorten(node.caption, 30);
    return [
      `Fetched: ${fetched.toLocaleString()} of ${counted(total, "neighbour")} of ${name}.`,
      left > NEIGHBOURS_AT_ONCE &&
        !this.#isFull &&
        link(`${NEIGHBOURS_AT_ONCE} more`, () => this.#expand(node, NEIGHBOURS_AT_ONCE)),
      this.#offer("All neighbours", () => this.#expand(node, left)),
    ];
  }

  #otherLinksNote() {
    if (!this.withOthers.checked || this.#failure) return null;
    const drawn = this.#model.drawnLinks.filter((other) => other.isOther).length;
    const { left } = this.#others;
    if (left <= 0) return [`Drawn paler: ${counted(drawn, "other relationship")}.`];
    const all = () => this.#change(() => (this.#others.limit = LINKS_MAX));
    return [
      `Drawn paler: ${drawn.toLocaleString()} of ${counted(drawn + left, "other relationship")}.`,
      this.#offer("Draw the rest", all),
    ];
  }

  // ----------------------------------------------------------------- choosing and hiding

  #find() {
    const words = this.search.value.trim();
    const found = words ? new Set(this.#model.search(words)) : null;
    this.picture.found = found;
    if (found?.size === 1 && document.activeElement === this.search) this.#choose([...found][0]);
    this.picture.paint();
    this.#showNotes();
  }

  #choose(entity) {
    this.picture.chosen = entity;
    this.#styledLabel = null;
    this.#showDetails();
    this.picture.paint();
  }

  #hide(nodes) {
    for (const node of nodes) this.#model.hidden.add(node);
    this.#styledLabel = null;
    this.show({ keepPlaces: true });
  }

  #editStyle(label) {
    this.#styledLabel = label;
    const actions = { hide: (nodes) => this.#hide(nodes), close: () => this.#choose(null) };
    fill(this.details, styleEditor(label, this.#model.drawnNodes, actions));
  }

  #showDetails() {
    const { chosen } = this.picture;
    if (!chosen && this.isDiff) {
      fill(this.details, changeOverview(this.#model));
      return;
    }
    if (!chosen) {
      const editStyle = (label) => this.#editStyle(label);
      const restyle = () => this.#restyle();
      fill(
        this.details,
        overview(this.#model, { counts: !this.describeSchema, editStyle, restyle }),
      );
      return;
    }
    const back = button("← Overview", () => this.#choose(null), { class: "link back" });
    const describe = this.isDiff ? changeDetails : this.describeSchema;
    if (describe) {
      fill(this.details, back, describe(chosen));
      return;
    }
    const { fetched, total } = this.#neighbours.get(chosen) ?? { fetched: 0, total: Infinity };
    const buttons = [
      fetched < total
        ? this.canGrow && button("Neighbours", () => this.#expand(chosen, NEIGHBOURS_AT_ONCE))
        : h("span", { class: "faint" }, counted(total, "neighbour")),
      button("Hide", () => this.#hide([chosen])),
    ];
    fill(this.details, back, entityDetails(chosen, chosen.labels ? buttons : []));
  }
}

const link = (title, action) => button(title, action, { class: "link" });

async function count(match, what, parameters, source) {
  const statement = `${match} RETURN count(${what}) AS total`;
  const [row] = await ask(statement, parameters, { ...source, read: true });
  return row.total;
}
