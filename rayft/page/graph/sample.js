// A sample of a large graph that is as connected as the graph allows.
//
// It grows from one node along relationships, in a few rounds that read only ids. First come the
// neighbours with a label that the sample lacks, and those that are a node's only one of their
// kind, such as the customer of an order: without them, a node would look incomplete. A further
// piece begins only where no neighbour is left, or for a label that the growth has not reached.

import { ask, readAll } from "../client/api.js";
import { IS_DATA } from "../client/catalog.js";
import { quoted } from "../client/cypher.js";

const LABELS_MAX = 100; // the most frequent ones are in the sample
const ROUNDS_MAX = 40;
const CLOSING_ROUNDS = 3;
const PATHS_MAX = 8; // to labels that were not reached; each is a search

const FACTS = (node) => `elementId(${node}) AS id, labels(${node}) AS labels`;
const AROUND = `MATCH (n) WHERE elementId(n) IN $ids CALL (n) { MATCH (n)-[r]-(m) RETURN r, m LIMIT $each }
RETURN elementId(n) AS from, elementId(r) AS link, type(r) AS type, startNode(r) = n AS isOut, ${FACTS("m")}`;
const CONNECTED = `MATCH (n)-->() WITH DISTINCT n WHERE NOT elementId(n) IN $ids RETURN ${FACTS("n")} LIMIT $limit`;
const ANY = `MATCH (n) WHERE ${IS_DATA} AND NOT elementId(n) IN $ids RETURN ${FACTS("n")} LIMIT $limit`;
const PATH = `MATCH (a), (b) WHERE elementId(a) = $from AND elementId(b) = $to
MATCH p = shortestPath((a)-[*..6]-(b)) UNWIND range(0, length(p) - 1) AS i
WITH nodes(p)[i] AS n, relationships(p)[i] AS r RETURN elementId(r) AS link, ${FACTS("n")}`;
const NODES = "MATCH (n) WHERE elementId(n) IN $ids RETURN n";
const LINKS = "MATCH ()-[r]->() WHERE elementId(r) IN $links RETURN r";
const AMONG =
  "MATCH (n)-[r]->(m) WHERE elementId(n) IN $ids AND elementId(m) IN $ids RETURN r LIMIT $limit";

export class Sample {
  #ids = new Set();
  #links = new Set(); // the relationships by which the nodes were reached
  #labels = new Set();
  #unexplored = []; // nodes of the sample whose neighbours were not read yet
  #candidates = []; // neighbours: {id, labels, link, isOnly, distance}

  /** `labelCounts` is a map with the nodes of each label. */
  constructor(database, labelCounts) {
    this.source = { database, read: true };
    this.wanted = [...labelCounts]
      .sort(([, a], [, b]) => b - a)
      .slice(0, LABELS_MAX)
      .map(([label]) => label);
  }

  /** Grows to about `size` nodes, and returns all nodes and their relationships as typed rows. */
  async grow(size) {
    let seeds = 1;
    for (let round = 0; round < ROUNDS_MAX && this.#ids.size < size; round += 1) {
      await this.#explore(size);
      const room = size - this.#ids.size;
      if (this.#candidates.length) this.#takeBest(room, Math.ceil(size / 16));
      else if (await this.#seed(Math.min(seeds, Math.ceil(room / 2)))) seeds *= 2;
      else break;
    }
    await this.#reachMissingLabels();
    const limit = this.#ids.size + size / 2;
    for (let round = 0; round < CLOSING_ROUNDS; round += 1) {
      await this.#explore(size);
      for (const node of this.#candidates)
        if (node.isOnly && this.#ids.size < limit) this.#take(node);
    }
    const parameters = { ids: [...this.#ids], links: [...this.#links], limit: 5 * this.#ids.size };
    return (
      await Promise.all(
        [NODES, LINKS, AMONG].map((query) => readAll(query, parameters, this.source)),
      )
    ).flat();
  }

  #take(node) {
    if (node.link) this.#links.add(node.link);
    if (this.#ids.has(node.id)) return;
    this.#ids.add(node.id);
    for (const label of node.labels) this.#labels.add(label);
    this.#unexplored.push(node);
  }

  async #explore(size) {
    const distances = new Map(
      this.#unexplored.splice(0).map(({ id, distance = 0 }) => [id, distance]),
    );
    const each = Math.min(Math.max(size, 50), Math.ceil(20_000 / (distances.size || 1)));
    const rows = distances.size
      ? await ask(AROUND, { ids: [...distances.keys()], each }, this.source)
      : [];
    for (const kind of Map.groupBy(
      rows,
      ({ from, type, isOut }) => `${from} ${isOut} ${type}`,
    ).values()) {
      // A node's later neighbours count as further away, so that a hub does not fill the sample.
      const distance = (rank) => distances.get(kind[0].from) + 1 + rank / 2;
      for (const [rank, row] of kind.entries()) {
        this.#candidates.push({ ...row, isOnly: kind.length === 1, distance: distance(rank) });
      }
    }
    this.#candidates = this.#candidates.filter(({ id }) => !this.#ids.has(id));
  }

  /** Takes up to `room` candidates: all that are needed, and the `others` nearest ones. */
  #takeBest(room, others) {
    const limit = this.#ids.size + room;
    const isNeeded = (node) => node.isOnly || node.labels.some((label) => !this.#labels.has(label));
    this.#candidates.sort((a, b) => a.distance - b.distance);
    for (const node of this.#candidates)
      if (this.#ids.size < limit && isNeeded(node)) this.#take(node);
    const goal = Math.min(this.#ids.size + others, limit);
    for (const node of this.#candidates) if (this.#ids.size < goal) this.#take(node);
  }

  /** Begins up to `limit` new pieces. Returns whether there was any node left. */
  async #seed(limit) {
    const parameters = { ids: [...this.#ids], limit };
    let nodes = await ask(CONNECTED, parameters, this.source);
    if (!nodes.length) nodes = await ask(ANY, parameters, this.source);
    for (const node of nodes) this.#take(node);
    return nodes.length > 0;
  }

  async #reachMissingLabels() {
    const missing = this.wanted.filter((label) => !this.#labels.has(label));
    if (!missing.length) return;
    const first = (label) => `MATCH (n:${quoted(label)}) RETURN ${FACTS("n")} LIMIT 1`;
    const [to] = this.#ids;
    let paths = 0;
    for (const node of await ask(missing.map(first).join(" UNION ALL "), {}, this.source)) {
      if (node.labels.every((label) => this.#labels.has(label))) continue;
      const path =
        (paths += 1) <= PATHS_MAX ? await ask(PATH, { from: node.id, to }, this.source) : [];
      const joins = path.findIndex(({ id }) => this.#ids.has(id));
      for (const step of [node, ...(joins < 0 ? path : path.slice(0, joins))]) this.#take(step);
    }
  }
}
