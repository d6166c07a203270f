// A picture that queries its database: it finds nodes, expands them, looks for paths, and corrects
// values. Whatever adds to the picture is a step of the model, with the statements that it ran.

import { ask, readAll } from "../client/api.js";
import { catalog } from "../client/catalog.js";
import { maySet } from "../client/session.js";
import { counted, shorten } from "../client/values.js";
import { button, h, linkButton } from "../common/dom.js";
import { entityDetails } from "../picture/graph_inspector.js";
import { LINKS_MAX, NODES_MAX } from "../picture/graph_model.js";
import { GraphPanel } from "../picture/graph_panel.js";
import { captionOf } from "../picture/label_styles.js";
import { correct, isCorrectable } from "./correction.js";
import { SavedPictures } from "./saved_pictures.js";
import * as statements from "./statements.js";
import { DIRECTIONS, expandList, pathForm, pathReport, showSteps } from "./step_views.js";
import { Suggestions } from "./suggestions.js";

// How many nodes one expansion fetches.
const batchSize = (traversal) => (traversal.depth ? 1_000 : 100);
const OTHER_LINKS_AT_FIRST = 5_000;
const PATHS_MAX = 50;
const STEP_SECONDS_MAX = 60;

export class Explorer extends GraphPanel {
  #source; // the query options, with a fixed database: the user may switch to another one
  #others = { limit: OTHER_LINKS_AT_FIRST, left: 0 }; // `left`: how many were not fetched
  #pathTraversal = { type: "", direction: "out" };
  #expandList = null; // the chosen node's "Expand" list, cached so that neighbours are counted once

  /**
   * @param {string} database
   * @param {ConstructorParameters<typeof GraphPanel>[0]} options
   */
  constructor(database, options) {
    super(options);
    this.#source = { database, read: true, seconds: STEP_SECONDS_MAX };
    Object.assign(this.search, { placeholder: "Find nodes", ariaLabel: "Find nodes" });
    new Suggestions(this.search, database, (ids) => this.change(() => this.#addFound(ids)));
    this.withOthers = h("input", {
      type: "checkbox",
      role: "switch",
      onchange: () => this.change(() => {}, { keepPlaces: this.picture.isPinned }),
    });
    const title = "Also draw the relationships among these nodes that the query did not return";
    const clear = () =>
      this.change(() => this.model.steps.push({ title: "Clear the picture", clears: true }));
    this.stepsButton = button("Steps", () => showSteps(this.model.steps, database), {
      title: "Show the steps and their Cypher",
    });
    this.saved = new SavedPictures(database);
    const showSaved = () => this.saved.showDialog(this.model, (picture) => this.open(picture));
    this.undoButton.after(
      this.stepsButton,
      button("Pictures", showSaved, { title: "Save this picture, or open a saved one" }),
      button("Clear", clear, { title: "Take all nodes out of the picture" }),
      h("label", { class: "switch", title }, this.withOthers, "Other relationships"),
    );
  }

  #rows({ text, parameters }) {
    return readAll(text, parameters, this.#source);
  }

  #records({ text, parameters }) {
    return ask(text, parameters, this.#source);
  }

  show(options) {
    super.show(options);
    this.stepsButton.disabled = !this.model.steps.length;
  }

  // ----------------------------------------------------------------- steps

  async #addNodes(ids) {
    const statement = statements.nodesById(ids);
    const { nodes } = this.model.entitiesOf(await this.#rows(statement));
    if (!nodes.length) throw new Error("These nodes are not in the database.");
    const title = `Add ${nodes.length === 1 ? captionOf(nodes[0]) : counted(nodes.length, "node")}`;
    this.model.steps.push({ title, nodes, statements: [statement] });
    return nodes;
  }

  async #addFound(ids) {
    const nodes = await this.#addNodes(ids);
    this.model.update();
    this.choose(nodes.length === 1 ? nodes[0] : null);
  }

  /** Reads all nodes and relationships again. Returns how many are gone, and takes those away. */
  async reread() {
    const { model } = this;
    const { nodes, links } = model.known;
    const idsOf = (entities) => entities.map((entity) => entity.id);
    const reads = [statements.nodesById(idsOf(nodes)), statements.linksById(idsOf(links))];
    const rows = await Promise.all(reads.map((statement) => this.#rows(statement)));
    const found = model.entitiesOf(rows.flat());
    const present = new Set([...found.nodes, ...found.links]);
    const gone = [...nodes, ...links].filter((entity) => !present.has(entity));
    model.remove(gone);
    this.#expandList = null;
    return gone.length;
  }

  /** Replaces the picture with a saved one, whose elements are read from the database again. */
  open({ name, style, nodes: places, links: linkIds, withOthers }) {
    const { layout, colourKey, sizeKey, isScale } = style;
    return this.change(async () => {
      const { model } = this;
      const placeOf = new Map(places.map(([id, x, y]) => [id, { x, y }]));
      const reads = [statements.nodesById([...placeOf.keys()]), statements.linksById(linkIds)];
      const rows = await Promise.all(reads.map((statement) => this.#rows(statement)));
      const { nodes, links } = model.entitiesOf(rows.flat());
      Object.assign(model, { layout: "automatic", colourKey, sizeKey, isScale });
      const hadOthers = this.withOthers.checked;
      this.withOthers.checked = withOthers;
      model.steps.push({
        title: `Open ${name || "the last picture"}`,
        clears: true,
        nodes,
        links,
        layout,
        missing: placeOf.size - nodes.length,
        statements: reads,
        onUndo: () => {
          this.withOthers.checked = hadOthers;
        },
      });
      const placed = nodes.filter((node) => Number.isFinite(placeOf.get(node.id)?.x));
      for (const node of placed) Object.assign(node, placeOf.get(node.id));
      this.keepPlacesOf(placed);
    });
  }

  /** The latest expansion of each node by each traversal. */
  get #expansions() {
    const all = this.model.currentSteps.flatMap((step) => step.expansion ?? []);
    return new Map(all.map((expansion) => [expansion.key, expansion]));
  }

  /** Fetches up to `more` further nodes that `traversal` leads to from a node, with relationships. */
  expand(node, traversal = {}, more = batchSize(traversal)) {
    this.change(async () => {
      const key = JSON.stringify([node.id, traversal]);
      const limit = Math.min((this.#expansions.get(key)?.fetched ?? 0) + more, NODES_MAX);
      const [list, count] = traversal.depth
        ? [statements.reachable, statements.reachableCount]
        : [statements.neighbours, statements.neighbourCount];
      const statement = list(node.id, traversal, limit);
      const [rows, [{ total }]] = await Promise.all([
        this.#rows(statement),
        this.#records(count(node.id, traversal)),
      ]);
      const { nodes, links } = this.model.entitiesOf(rows);
      const name =
        shorten(node.caption, 30) +
        (traversal.type ? ` by ${DIRECTIONS[traversal.direction]} ${traversal.type}` : "") +
        (traversal.depth ? ` (depth: ${traversal.depth})` : "");
      const step = {
        title: `Expand ${name}`,
        nodes: nodes.filter((found) => !this.model.hidden.has(found)),
        links,
        statements: [statement],
        expansion: { key, node, traversal, name, fetched: rows.length, total },
      };
      if (traversal.depth)
        await this.#completeHierarchy(step, new Set([node, ...nodes]), traversal);
      this.model.steps.push(step);
    });
  }

  /** Adds the relationships to a deep expansion. If most of the picture is new, it gets layers. */
  async #completeHierarchy(step, members, traversal) {
    const ids = [...members].map((member) => member.id);
    const statement = statements.linksAmong(ids, traversal, LINKS_MAX);
    step.links = this.model.entitiesOf(await this.#rows(statement)).links;
    step.statements.push(statement);
    step.nodes = [...new Set([step.expansion.node, ...step.nodes])];
    const { drawnNodes } = this.model;
    const others = drawnNodes.filter((node) => !members.has(node)).length;
    if (!others || members.size + others >= 2 * drawnNodes.length) step.layout = "layers";
    this.picture.chosen = null; // otherwise all but its direct neighbours would fade
  }

  async #findPaths(from, to) {
    const traversal = { ...this.#pathTraversal };
    const between = `from ${from.caption} to ${to.caption}`;
    const asking = () => statements.shortestPaths(from.id, to.id, traversal, PATHS_MAX + 1);
    let rows = await this.#rows(asking());
    // Most pairs of nodes are connected only if some arrows are followed backwards.
    const ignoresArrows = !rows.length && traversal.direction !== "";
    if (ignoresArrows) {
      traversal.direction = "";
      rows = await this.#rows(asking());
    }
    if (!rows.length) {
      const other = ` along ${traversal.type}. Try any type`;
      throw new Error(`No path leads ${between}${traversal.type && other}.`);
    }
    const { nodes, links } = this.model.entitiesOf(rows.slice(0, PATHS_MAX));
    const inner = new Map(
      nodes.filter((node) => node !== from && node !== to).map((node) => [node.id, node]),
    );
    const counting = statements.degrees([...inner.keys()], traversal);
    const degrees = new Map((await this.#records(counting)).map(({ id, total }) => [id, total]));
    const stopsOf = (row) =>
      this.model
        .entitiesOf([row])
        .nodes.filter((node) => inner.has(node.id))
        .map((node) => ({ node, total: degrees.get(node.id) ?? 0 }));
    const busiest = (stops) => Math.max(0, ...stops.map((stop) => stop.total));
    const paths = {
      from,
      to,
      hasMore: rows.length > PATHS_MAX,
      length: (rows[0][0]._value.length - 1) / 2,
      type: traversal.type,
      ignoresArrows,
      // For each path, the nodes between its start and its end, in order.
      stopLists: rows
        .slice(0, PATHS_MAX)
        .map(stopsOf)
        .sort((one, other) => busiest(other) - busiest(one)),
    };
    this.model.steps.push({
      title: `Shortest paths ${between}`,
      nodes,
      links,
      paths,
      // A picture of nothing but paths reads best in layers.
      layout: this.model.drawnNodes.every((node) => nodes.includes(node)) ? "layers" : undefined,
      statements: [asking(), counting],
    });
    this.picture.origin = this.picture.chosen = null;
  }

  /** Fetches the other relationships among the drawn nodes, if they are wanted. */
  async afterChange() {
    const { model } = this;
    model.otherLinks = [];
    this.#others.left = 0;
    if (!this.withOthers.checked) return;
    model.update();
    const ids = model.drawnNodes.map((node) => node.id);
    const known = model.drawnLinks.map((link) => link.id);
    const { limit } = this.#others;
    model.otherLinks = model.entitiesOf(
      await this.#rows(statements.otherLinks(ids, known, limit)),
    ).links;
    if (model.otherLinks.length < limit) return;
    const [{ total }] = await this.#records(statements.otherLinkCount(ids, known));
    this.#others.left = total - limit;
  }

  // ----------------------------------------------------------------- notes

  ownNotes() {
    const { origin } = this.picture;
    const missing = this.model.currentSteps[0]?.missing;
    return [
      missing > 0 && [
        `Deleted, or no longer visible to you: ${counted(missing, "node")} of the saved picture.`,
      ],
      !this.model.drawnNodes.length && ["The picture is empty. Find a node to begin with."],
      origin && [
        `Paths begin at ${origin.caption}. Click or find the node where they end.`,
        linkButton("Cancel", () => this.#beginPathsAt(null)),
      ],
      this.#looseLinksNote(),
      ...[...this.#expansions.values()].map((expansion) => this.#neighboursNote(expansion)),
      this.#otherLinksNote(),
    ];
  }

  #looseLinksNote() {
    const { count, ends } = this.model.looseLinks();
    if (!count) return null;
    return [
      `Not drawn: ${counted(count, "relationship")} whose nodes the query did not return.`,
      this.offer("Fetch the nodes", () =>
        this.change(() => this.#addNodes(ends.slice(0, NODES_MAX))),
      ),
    ];
  }

  #neighboursNote({ node, traversal, name, fetched, total }) {
    if (fetched >= total || this.model.hidden.has(node)) return null;
    const left = total - fetched;
    const [noun, origin] = traversal.depth ? ["node", "reachable from"] : ["neighbour", "of"];
    return [
      `Fetched: ${fetched.toLocaleString()} of ${counted(total, noun)} ${origin} ${name}.`,
      left > batchSize(traversal) &&
        !this.model.isFull &&
        linkButton(`${batchSize(traversal).toLocaleString()} more`, () =>
          this.expand(node, traversal),
        ),
      this.offer(`All ${noun}s`, () => this.expand(node, traversal, left)),
    ];
  }

  #otherLinksNote() {
    if (!this.withOthers.checked) return null;
    const drawn = this.model.drawnLinks.filter((other) => other.isOther).length;
    const { left } = this.#others;
    if (left <= 0) return [`Drawn paler: ${counted(drawn, "other relationship")}.`];
    return [
      `Drawn paler: ${drawn.toLocaleString()} of ${counted(drawn + left, "other relationship")}.`,
      this.offer("Draw the rest", () => this.change(() => (this.#others.limit = LINKS_MAX))),
    ];
  }

  // ----------------------------------------------------------------- the inspector

  /** With `isSecond`, paths are to lead from the node that was chosen before to this one. */
  choose(entity, isSecond = false) {
    const before = this.picture.chosen;
    if (entity !== before) this.#expandList = null;
    super.choose(entity);
    if (isSecond && before?.labels && entity?.labels) this.#beginPathsAt(before);
  }

  #beginPathsAt(node) {
    this.picture.origin = node;
    this.show({ keepPlaces: true });
  }

  describeAll() {
    const { title, paths } = this.model.steps.at(-1) ?? {};
    return [
      paths && pathReport({ title, paths }, (node) => this.choose(node)),
      super.describeAll(),
    ];
  }

  describe(entity) {
    const { database } = this.#source;
    const edit = async (key) => {
      await correct(entity, key, database);
      this.restyle();
    };
    const editButton = (key, value) =>
      maySet(database, entity, key) &&
      isCorrectable(value) &&
      button("✎", () => edit(key), {
        class: "quiet",
        title: "Correct this value",
        "aria-label": `Correct ${key}`,
      });
    return entityDetails(entity, entity.labels && this.#actions(entity), editButton);
  }

  #actions(node) {
    const { origin } = this.picture;
    const findPaths = () => this.change(() => this.#findPaths(origin, node));
    this.#expandList ??= expandList(
      this.#records(statements.neighbourCounts(node.id)),
      (traversal) => this.expand(node, traversal),
    );
    return [
      origin &&
        origin !== node &&
        pathForm(origin, node, [...catalog.types.keys()], this.#pathTraversal, findPaths),
      h(
        "div",
        { class: "bar" },
        button("Neighbours", () => this.expand(node)),
        button("Hide", () => this.hide([node])),
        button("Paths from here", () => this.#beginPathsAt(node), { disabled: origin === node }),
      ),
      this.#expandList,
    ];
  }
}
