// The nodes and relationships that a picture was given, and which of them it draws.

import { text } from "../client/values.js";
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

// With more, arranging and painting take many seconds.
export const NODES_MAX = 5_000;
export const LINKS_MAX = 100_000;

export class GraphModel {
  nodes = new Map(); // all that were given, by element id
  links = new Map();
  otherLinks = new Map(); // relationships among the drawn nodes that no query returned
  hidden = new Set(); // the nodes that the user has hidden
  // How many nodes are drawn, besides those that the user asked for. A small window has room for
  // fewer captions.
  limit = innerWidth * innerHeight < 600_000 ? 100 : 300;

  // The properties that decide on colours and sizes in place of the labels' styles, if any.
  colourKey = "";
  sizeKey = "";

  legend = []; // of the colours of `colourKey`
  drawnNodes = [];
  drawnLinks = [];

  /** Takes in the nodes and relationships of rows. `asked`: they are drawn beyond the limit. */
  add(rows, { asked = false, links = this.links } = {}) {
    const visit = ({ $type: type, _value: value }) => {
      if (type === "Node") {
        if (!this.nodes.has(value._element_id)) this.nodes.set(value._element_id, nodeOf(value));
        this.nodes.get(value._element_id).asked ||= asked;
      } else if (type === "Relationship") {
        if (!links.has(value._element_id)) links.set(value._element_id, linkOf(value));
      } else if (type === "List" || type === "Path") value.forEach(visit);
      else if (type === "Map") Object.values(value).forEach(visit);
    };
    for (const row of rows) row.forEach(visit);
  }

  /** Computes `drawnNodes` and `drawnLinks`, and how each node looks. */
  update() {
    this.drawnNodes = [...this.nodes.values()]
      .filter((node, index) => (index < this.limit || node.asked) && !this.hidden.has(node))
      .slice(0, NODES_MAX);
    const drawn = new Map(this.drawnNodes.map((node) => [node.id, node]));
    const others = [...this.otherLinks.values()].filter((link) => !this.links.has(link.id));
    this.drawnLinks = [...this.links.values(), ...others]
      .filter((link) => drawn.has(link.start) && drawn.has(link.end))
      .slice(0, LINKS_MAX);
    for (const node of this.drawnNodes) node.degree = 0;
    const bundles = new Map(); // the relationships between each two nodes
    for (const link of this.drawnLinks) {
      const pair = [link.start, link.end].sort().join();
      if (!bundles.has(pair)) bundles.set(pair, []);
      link.bundle = bundles.get(pair);
      link.lane = link.bundle.push(link) - 1;
      link.isOther = !this.links.has(link.id);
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
        node.caption = captions[index];
      });
    }
    this.legend = this.colourKey ? colourBy(this.drawnNodes, this.colourKey) : [];
    if (this.sizeKey) sizeBy(this.drawnNodes, this.sizeKey);
  }

  /** The given relationships of which one end, or both, were not given. */
  looseLinks() {
    const isLoose = (link) => !this.nodes.has(link.start) || !this.nodes.has(link.end);
    return [...this.links.values()].filter(isLoose);
  }

  /** The drawn nodes with this text in a label or a property, other than a list of numbers. */
  search(words) {
    const wanted = words.trim().toLowerCase();
    const isEmbedding = ({ $type, _value }) =>
      $type === "Vector" || ($type === "List" && _value[0]?.$type === "Float");
    return this.drawnNodes.filter((node) => {
      const values = Object.values(node.properties).filter((value) => !isEmbedding(value));
      return [...node.labels, ...values.map(text)].some((line) =>
        line.toLowerCase().includes(wanted),
      );
    });
  }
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
