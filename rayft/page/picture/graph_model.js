// The nodes and relationships that a picture was given, and which of them it draws.
//
// The user's steps are applied to the initial data. The picture is computed from both, so a step is
// undone by taking it off the list.

import { text } from "../client/values.js";
import { folded, wordsOf } from "../common/words.js";
import { capsuleFor } from "./captions.js";
import { hierarchyOf } from "./hierarchy.js";
import {
  CHANGE_STYLES,
  COLOURS,
  captionsOf,
  decidingLabel,
  SIZES,
  styleOf,
  TYPE_COLOURS,
} from "./label_styles.js";
import { colourBy, sizeBy } from "./property_styles.js";

// The size limits of a picture. Beyond them, arranging and painting take many seconds.
export const NODES_MAX = 5_000;
export const LINKS_MAX = 100_000;

/**
 * @typedef {object} Step
 * @property {string} title
 * @property {any[]} [nodes] what it adds to the picture
 * @property {any[]} [links]
 * @property {any[]} [hides]
 * @property {boolean} [clears] whether it takes away all that was there
 * @property {import("../graph/statements.js").Statement[]} [statements] what it has run
 * @property {string} [layout] the automatic layout from this step on; the nodes are arranged anew
 * @property {number} [missing] how many nodes of the saved picture that it opens were not found
 * @property {() => void} [onUndo] restores the controls that the step has changed
 * @property {any} [expansion] whose neighbours it has fetched, and how many
 * @property {any} [paths] what it has found out about the paths that it adds
 */

export class GraphModel {
  #known = { Node: new Map(), Relationship: new Map() }; // one object for each element id

  nodes = new Set(); // all that were given
  links = new Set();
  /** @type {Step[]} */
  steps = [];
  otherLinks = []; // relationships among the drawn nodes that no query returned
  // How many nodes are drawn, besides those that the user asked for. A small window has room for
  // fewer captions.
  limit = innerWidth * innerHeight < 600_000 ? 100 : 300;

  // The properties that decide on colours and sizes in place of the labels' styles, if any.
  colourKey = "";
  sizeKey = "";
  isScale = false; // whether the numbers of `colourKey` are amounts, and not names of groups
  layout = "automatic";

  legend = []; // of the colours of `colourKey`
  allNodes = new Set(); // given or added by a step, whether drawn or not
  allLinks = new Set();
  hidden = new Set();
  drawnNodes = [];
  drawnLinks = [];

  /** The nodes and relationships of rows. If the rows are fresh, known ones get their values. */
  entitiesOf(rows, areFresh = true) {
    const found = { Node: new Set(), Relationship: new Set() };
    const visit = ({ $type: type, _value: value }) => {
      if (type === "Node" || type === "Relationship") {
        const known = this.#known[type];
        const read = (type === "Node" ? nodeOf : linkOf)(value);
        const entity = known.get(read.id) ?? read;
        known.set(entity.id, areFresh ? Object.assign(entity, read) : entity);
        found[type].add(entity);
      } else if (type === "List" || type === "Path") value.forEach(visit);
      else if (type === "Map") Object.values(value).forEach(visit);
    };
    for (const row of rows) row.forEach(visit);
    return { nodes: [...found.Node], links: [...found.Relationship] };
  }

  /** Takes in the nodes and relationships of rows. */
  add(rows) {
    const { nodes, links } = this.entitiesOf(rows, false);
    for (const node of nodes) this.nodes.add(node);
    for (const link of links) this.links.add(link);
  }

  /** Gives a node or relationship other properties. Returns whether the model knows it. */
  correct({ id, labels, properties }) {
    const entity = this.#known[labels ? "Node" : "Relationship"].get(id);
    if (entity) entity.properties = properties;
    return Boolean(entity);
  }

  /** All nodes and relationships that have been read, whether they are in the picture or not. */
  get known() {
    return { nodes: [...this.#known.Node.values()], links: [...this.#known.Relationship.values()] };
  }

  /** Takes nodes and relationships out of the picture and its steps, so that Undo brings none back. */
  remove(entities) {
    const gone = new Set(entities);
    const others = (list) => list?.filter((entity) => !gone.has(entity));
    for (const entity of gone) {
      this.#known[entity.labels ? "Node" : "Relationship"].delete(entity.id);
      (entity.labels ? this.nodes : this.links).delete(entity);
    }
    for (const step of this.steps) {
      if (step.paths && [...step.nodes, ...step.links].some((entity) => gone.has(entity)))
        step.paths = undefined;
      for (const part of ["nodes", "links", "hides"]) step[part] = others(step[part]);
    }
    this.otherLinks = others(this.otherLinks);
  }

  get isCleared() {
    return this.steps.some((step) => step.clears);
  }

  /** The steps from the last one that cleared the picture. */
  get currentSteps() {
    const lastClearing = this.steps.findLastIndex((step) => step.clears);
    return this.steps.slice(Math.max(lastClearing, 0));
  }

  /** The latest step that had all nodes arranged anew, if any. */
  get arrangingStep() {
    return this.currentSteps.findLast((step) => step.layout || step.clears);
  }

  get drawnLayout() {
    if (this.layout !== "automatic") return this.layout;
    return this.arrangingStep?.layout ?? "network";
  }

  get isFull() {
    return this.drawnNodes.length >= NODES_MAX || this.drawnLinks.length >= LINKS_MAX;
  }

  #applySteps() {
    const [nodes, links] = this.isCleared ? [[], []] : [[...this.nodes], [...this.links]];
    const steps = this.currentSteps;
    const added = steps.flatMap((step) => step.nodes ?? []);
    this.allNodes = new Set([...nodes, ...added]);
    this.allLinks = new Set([...links, ...steps.flatMap((step) => step.links ?? [])]);
    this.hidden = new Set();
    for (const step of steps) {
      for (const node of step.nodes ?? []) this.hidden.delete(node);
      for (const node of step.hides ?? []) this.hidden.add(node);
    }
    // In a full picture, the nodes of the latest steps take the places of others.
    const wanted = new Set([
      ...steps.toReversed().flatMap((step) => step.nodes ?? []),
      ...nodes.slice(0, this.limit),
    ]);
    const drawn = new Set([...wanted].filter((node) => !this.hidden.has(node)).slice(0, NODES_MAX));
    this.drawnNodes = [...this.allNodes].filter((node) => drawn.has(node));
  }

  /** Computes `drawnNodes` and `drawnLinks`, and how each node looks. */
  update() {
    this.#applySteps();
    const drawn = new Map(this.drawnNodes.map((node) => [node.id, node]));
    this.drawnLinks = [...new Set([...this.allLinks, ...this.otherLinks])]
      .filter((link) => drawn.has(link.start) && drawn.has(link.end))
      .slice(0, LINKS_MAX);
    for (const node of this.drawnNodes) node.degree = 0;
    const bundles = new Map(); // the relationships between each two nodes
    for (const link of this.drawnLinks) {
      const pair = [link.start, link.end].sort().join();
      if (!bundles.has(pair)) bundles.set(pair, []);
      link.bundle = bundles.get(pair);
      link.lane = link.bundle.push(link) - 1;
      link.isShortcut = false;
      link.isOther = !this.allLinks.has(link);
      [link.source, link.target] = [drawn.get(link.start), drawn.get(link.end)];
      link.source.degree += 1;
      link.target.degree += 1;
    }
    const types = [...new Set(this.drawnLinks.map((link) => link.type))];
    const hasColours = types.length > 1 && types.length <= TYPE_COLOURS.length;
    for (const link of this.drawnLinks)
      link.colour = hasColours ? TYPE_COLOURS[types.indexOf(link.type)] : null;
    for (const [label, nodes] of Map.groupBy(this.drawnNodes, (node) =>
      decidingLabel(node.labels),
    )) {
      const { colour, size, captionKey } = styleOf(label);
      const captions = captionsOf(nodes, captionKey);
      nodes.forEach((node, index) => {
        node.colour = CHANGE_STYLES[node.change]?.colour ?? COLOURS[colour];
        node.radius = SIZES[size](node.degree);
        node.halfSpan = 0;
        node.caption = captions[index];
      });
    }
    this.legend = this.colourKey ? colourBy(this.drawnNodes, this.colourKey, this.isScale) : [];
    if (this.sizeKey) sizeBy(this.drawnNodes, this.sizeKey);
    if (this.drawnLayout === "layers") this.#styleAsHierarchy();
  }

  /** Flattens the nodes, so that many layers fit, and marks the links that are drawn paler. */
  #styleAsHierarchy() {
    for (const node of this.drawnNodes) Object.assign(node, capsuleFor(node));
    // A path of other types does not imply a relationship.
    for (const links of Map.groupBy(this.drawnLinks, (link) => link.type).values()) {
      const ends = [...new Set(links.flatMap((link) => [link.source, link.target]))];
      const pairs = indexPairs(ends, links);
      const { isShortcut } = hierarchyOf(ends.length, pairs);
      for (const [index, link] of links.entries()) link.isShortcut = isShortcut(pairs[index]);
    }
  }

  /** How many relationships have an end that is not there, and the ids of those ends. */
  looseLinks() {
    const isMissing = (id) => !this.allNodes.has(this.#known.Node.get(id));
    const missing = [...this.allLinks].map((link) => [link.start, link.end].filter(isMissing));
    return {
      count: missing.filter((ends) => ends.length).length,
      ends: [...new Set(missing.flat())],
    };
  }

  /** The drawn nodes with all these words in labels or properties, other than lists of numbers. */
  search(typed) {
    const words = wordsOf(typed);
    const isEmbedding = ({ $type, _value }) =>
      $type === "Vector" || ($type === "List" && _value[0]?.$type === "Float");
    return this.drawnNodes.filter((node) => {
      const values = Object.values(node.properties).filter((value) => !isEmbedding(value));
      const all = folded([...node.labels, ...values.map(text)].join(" "));
      return words.every((word) => all.includes(word));
    });
  }
}

/** Each link as the indexes of its source and its target in `nodes`. */
export function indexPairs(nodes, links) {
  const indexOf = new Map(nodes.map((node, index) => [node, index]));
  return links.map((link) => [indexOf.get(link.source), indexOf.get(link.target)]);
}

// Only the entities in the picture of a branch's changes have these.
const changeOf = (value) => ({
  change: value._conflicts?.length ? "conflict" : value._change,
  ownChange: value._change,
  conflicts: value._conflicts,
  before: value._before,
});

const nodeOf = (value) => ({
  ...changeOf(value),
  id: value._element_id,
  labels: value._labels,
  properties: value._properties,
});

const linkOf = (value) => ({
  ...changeOf(value),
  id: value._element_id,
  type: value._type,
  properties: value._properties,
  start: value._start_node_element_id,
  end: value._end_node_element_id,
});
