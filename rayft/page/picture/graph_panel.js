// A graph with its tools. It draws what it was given, and says above the picture what is left out.
// It asks no database, so it also works in a notebook. `graph/explorer.js` adds what needs one.

import { changeDetails, changeOverview } from "../changes/change_inspector.js";
import { counted } from "../client/values.js";
import { button, fill, h, linkButton } from "../common/dom.js";
import { coordinatesOf } from "./coordinate_layout.js";
import { GraphCanvas } from "./graph_canvas.js";
import { entityDetails, overview, styleEditor } from "./graph_inspector.js";
import { GraphModel, LINKS_MAX, NODES_MAX } from "./graph_model.js";

export class GraphPanel {
  model = new GraphModel();

  #styledLabel = null; // the label whose style is being chosen
  #work = Promise.resolve(); // changes of the graph run one after another
  #failure = "";
  #arrangingStep; // the value of `model.arrangingStep` when the picture was last drawn
  #arrangements = new WeakMap(); // for Undo, by arranging step; by the model before the first one

  /**
   * `remainder(model)` returns what the owner has not given to the panel, as {text, load}, or
   * null. `load()` adds some of it; it is missing if no more can be had.
   * `describeSchema(entity)` makes this a picture of the schema, whose nodes are labels.
   * `isDiff` makes this a picture of a branch's changes.
   * `limit` is how many nodes are drawn at first. `tools` are further buttons.
   */
  constructor({
    remainder = (_model) => null,
    describeSchema = null,
    isDiff = false,
    limit = 0,
    tools = [],
  } = {}) {
    if (limit) this.model.limit = limit;
    this.remainder = remainder;
    this.describeSchema = describeSchema;
    this.isDiff = isDiff;
    const picture = new GraphCanvas({
      choose: (entity, isSecond) => this.choose(entity, isSecond),
      expand: (node) => node && this.expand(node),
      hide: (node) => node && this.hide([node]),
      undo: () => this.undoButton.click(),
    });
    this.picture = picture;
    picture.element.addEventListener("settled", () => this.#rememberArrangement());
    this.search = h("input", {
      type: "search",
      placeholder: "Find in this graph",
      "aria-label": "Find in this graph",
      oninput: () => this.#find(),
    });
    this.undoButton = button("Undo", () => this.change(() => this.#undo()));
    const buttons = h(
      "div",
      { class: "bar end" },
      button("+", () => picture.zoom(1.3), { "aria-label": "Zoom in", title: "Zoom in" }),
      button("−", () => picture.zoom(1 / 1.3), { "aria-label": "Zoom out", title: "Zoom out" }),
      button("Fit", () => picture.fit(), { title: "Show the whole graph" }),
      button("Arrange", () => this.show(), { title: "Lay out all nodes again" }),
      button("PNG", () => picture.savePicture(), { title: "Save as a picture" }),
      tools,
    );
    this.notes = h("div", { class: "notes", role: "status" });
    this.details = h("aside", { class: "details", "aria-label": "Details", tabindex: "0" });
    this.element = h(
      "div",
      { class: "graph styled", onrestyle: () => this.restyle() },
      h(
        "div",
        { class: "tools" },
        h("div", { class: "find" }, this.search),
        h("div", { class: "bar" }, this.undoButton),
        buttons,
      ),
      this.notes,
      h("div", { class: "stage" }, picture.element, this.details),
    );
    // Styles may have changed while the panel was off the page.
    new ResizeObserver(() => this.element.isConnected && this.restyle()).observe(this.element);
  }

  /** How many nodes the panel was given. */
  get size() {
    return this.model.nodes.size;
  }

  /** Takes in the nodes and relationships of these rows. `show()` draws them. */
  add(rows) {
    this.model.add(rows);
  }

  /** Draws the graph as it is now. */
  show({ keepPlaces = false } = {}) {
    const { picture } = this;
    this.#update();
    const { drawnNodes, drawnLinks, steps, drawnLayout: layout } = this.model;
    keepPlaces &&= this.#arrangingStep === this.model.arrangingStep;
    this.#arrangingStep = this.model.arrangingStep;
    picture.show(drawnNodes, drawnLinks, { keepPlaces, layout });
    if (!drawnNodes.includes(picture.chosen) && !drawnLinks.includes(picture.chosen)) {
      picture.chosen = null;
    }
    if (!drawnNodes.includes(picture.origin)) picture.origin = null;
    const last = steps.at(-1);
    picture.paths = last?.paths ? new Set([...last.nodes, ...last.links]) : null;
    picture.pathEnds = last?.paths ? [last.paths.from, last.paths.to] : [];
    Object.assign(this.undoButton, { disabled: !last, title: last?.title ?? "" });
    this.#find();
    this.#showNotes();
    if (this.#styledLabel === null) this.#showDetails();
  }

  /** Makes the next drawing leave these nodes at their present positions. */
  keepPlacesOf(nodes) {
    this.#arrangingStep = this.model.arrangingStep;
    this.picture.adopt(nodes, this.model.drawnLayout);
  }

  #rememberArrangement() {
    const { layout, colourKey, sizeKey, isScale, drawnNodes } = this.model;
    // An arrangement that the user has not worked on is simply computed again.
    const pinned = this.picture.isPinned ? drawnNodes : [];
    this.#arrangements.set(this.#arrangingStep ?? this.model, {
      style: { layout, colourKey, sizeKey, isScale },
      places: new Map(pinned.map((node) => [node, { x: node.x, y: node.y }])),
    });
  }

  /** Removes the last step. If that step replaced the arrangement, restores the earlier one. */
  #undo() {
    const { model } = this;
    model.steps.pop()?.onUndo?.();
    const earlier = this.#arrangements.get(model.arrangingStep ?? model);
    if (!earlier || model.arrangingStep === this.#arrangingStep) return;
    Object.assign(model, earlier.style);
    for (const [node, place] of earlier.places) Object.assign(node, place);
    if (earlier.places.size) this.keepPlacesOf([...earlier.places.keys()]);
  }

  #update() {
    this.model.update();
    if (!this.describeSchema) return;
    for (const node of this.model.drawnNodes)
      Object.assign(node, { caption: node.labels[0], radius: 38 });
  }

  restyle() {
    const sizes = () => this.model.drawnNodes.map((node) => [node.radius, node.halfSpan]).join();
    const before = sizes();
    this.#update();
    this.show({ keepPlaces: this.picture.isPinned || sizes() === before });
  }

  /** Runs `work`, which changes the model, and draws. An error is shown above the picture. */
  change(work, { keepPlaces = true } = {}) {
    this.#work = this.#work.then(async () => {
      this.element.setAttribute("aria-busy", "true");
      this.#failure = "";
      try {
        await work();
        await this.afterChange();
      } catch (error) {
        this.#failure = error.message;
      }
      this.show({ keepPlaces });
      this.element.removeAttribute("aria-busy");
    });
    return this.#work;
  }

  async #drawMore() {
    const { model } = this;
    if (model.nodes.size < 2 * model.limit) await this.remainder(model)?.load?.();
    if (model.nodes.size > model.limit) model.limit *= 2;
  }

  // ----------------------------------------------------------------- what an explorer overrides

  async afterChange() {}

  expand(_node) {}

  ownNotes() {
    return [];
  }

  /** The contents of the side panel while nothing is chosen. @returns {unknown[]} */
  describeAll() {
    if (this.isDiff) return changeOverview(this.model);
    const editStyle = (label) => this.#editStyle(label);
    return overview(this.model, {
      counts: !this.describeSchema,
      editStyle,
      restyle: () => this.restyle(),
    });
  }

  describe(entity) {
    if (this.isDiff) return changeDetails(entity);
    if (this.describeSchema) return this.describeSchema(entity);
    return entityDetails(
      entity,
      entity.labels &&
        h(
          "div",
          { class: "bar" },
          button("Hide", () => this.hide([entity])),
        ),
    );
  }

  // ----------------------------------------------------------------- what is left out

  #showNotes() {
    const { hidden, steps, drawnLayout: layout, drawnNodes } = this.model;
    const unhide = () =>
      this.change(() => steps.push({ title: "Show the hidden nodes", nodes: [...hidden] }));
    const unplaced =
      layout === "coordinates" ? drawnNodes.filter((node) => !coordinatesOf(node)).length : 0;
    const notes = [
      this.#failure && [h("span", { class: "error" }, this.#failure)],
      this.#limitNote(),
      ...this.ownNotes(),
      unplaced > 0 && [`At the bottom: ${counted(unplaced, "node")} without coordinates.`],
      hidden.size > 0 && [
        `Hidden: ${counted(hidden.size, "node")}.`,
        linkButton("Show again", unhide),
      ],
    ];
    fill(
      this.notes,
      notes.filter(Boolean).map((parts) => h("p", {}, parts)),
    );
  }

  /** A button for more, or the reason why there is none. */
  offer(title, action) {
    if (!this.model.isFull) return linkButton(title, action);
    const limits = `${counted(NODES_MAX, "node")} and ${counted(LINKS_MAX, "relationship")}`;
    return ` A picture has at most ${limits}.`;
  }

  #limitNote() {
    const { model } = this;
    const { allNodes: nodes, allLinks: links, hidden, drawnNodes, drawnLinks } = model;
    const remainder = model.isCleared ? null : this.remainder(model);
    const isCut = drawnNodes.length + hidden.size < nodes.size || drawnLinks.length >= LINKS_MAX;
    if (!isCut && !remainder) return null;
    const given = drawnLinks.filter((drawn) => !drawn.isOther).length;
    const parts = [
      `${drawnNodes.length.toLocaleString()} of ${counted(nodes.size, "node")}`,
      links.size > 0 && `${given.toLocaleString()} of ${counted(links.size, "relationship")}`,
    ];
    return [
      isCut && `Drawn: ${parts.filter(Boolean).join(" and ")}. `,
      remainder?.text,
      (isCut || remainder.load) &&
        this.offer("Draw more", () => this.change(() => this.#drawMore(), { keepPlaces: false })),
    ];
  }

  // ----------------------------------------------------------------- choosing and hiding

  #find() {
    const words = this.search.value.trim();
    const found = words ? new Set(this.model.search(words)) : null;
    this.picture.found = found;
    if (found?.size === 1 && document.activeElement === this.search) this.choose([...found][0]);
    this.picture.paint();
  }

  choose(entity, _isSecond = false) {
    this.picture.chosen = entity;
    this.#styledLabel = null;
    this.#showDetails();
    this.picture.paint();
  }

  hide(nodes) {
    const title = `Hide ${nodes.length === 1 ? nodes[0].caption : counted(nodes.length, "node")}`;
    this.model.steps.push({ title, hides: nodes });
    this.#styledLabel = null;
    this.show({ keepPlaces: true });
  }

  #editStyle(label) {
    this.#styledLabel = label;
    const actions = { hide: (nodes) => this.hide(nodes), close: () => this.choose(null) };
    fill(this.details, styleEditor(label, this.model.drawnNodes, actions));
  }

  #showDetails() {
    const { chosen } = this.picture;
    const back = button("← Overview", () => this.choose(null), { class: "link back" });
    fill(this.details, chosen ? [back, this.describe(chosen)] : this.describeAll());
  }
}
