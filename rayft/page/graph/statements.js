// The statements behind the steps of an exploration. Names are quoted, and values are parameters.

import { quoted } from "../client/cypher.js";

/** @typedef {{text: string, parameters: Record<string, any>}} Statement */
/**
 * @typedef {object} Traversal which relationships to follow
 * @property {string} [type] any if missing
 * @property {string} [direction] "out" or "in"; both if missing
 * @property {number | "any"} [depth] the most relationships in a row; one if missing
 */

/** @param {Traversal} traversal */
function arrow({ type, direction }, variable = "r", length = "") {
  const inside = `${variable}${type ? `:${quoted(type)}` : ""}${length}`;
  return `${direction === "in" ? "<" : ""}-[${inside}]-${direction === "out" ? ">" : ""}`;
}

const around = (traversal) => `MATCH (n)${arrow(traversal)}(m) WHERE elementId(n) = $id`;
const AMONG = `MATCH (n)-[r]->(m) WHERE elementId(n) IN $ids AND elementId(m) IN $ids
AND NOT elementId(r) IN $known`;

/** @param {string[]} ids */
export const nodesById = (ids) => ({
  text: "MATCH (n) WHERE elementId(n) IN $ids\nRETURN n",
  parameters: { ids },
});

/** @param {string[]} ids */
export const linksById = (ids) => ({
  text: "MATCH ()-[r]->() WHERE elementId(r) IN $ids\nRETURN r",
  parameters: { ids },
});

/** How many neighbours a node has by each type and direction. @param {string} id */
export const neighbourCounts = (id) => ({
  text: `${around({})}
RETURN type(r) AS type, CASE WHEN startNode(r) = n THEN 'out' ELSE 'in' END AS direction, count(DISTINCT m) AS total
ORDER BY total DESC, type, direction DESC`,
  parameters: { id },
});

/** @type {(id: string, traversal: Traversal, limit: number) => Statement} */
export const neighbours = (id, traversal, limit) => ({
  text: `${around(traversal)}\nWITH DISTINCT n, m LIMIT $limit\nRETURN n, m, [(n)${arrow(traversal)}(m) | r] AS links`,
  parameters: { id, limit },
});

/** @type {(id: string, traversal: Traversal) => Statement} */
export const neighbourCount = (id, traversal) => ({
  text: `${around(traversal)} RETURN count(DISTINCT m) AS total`,
  parameters: { id },
});

// The engine answers the next two statements by a breadth-first search, without listing paths.
function reaching(traversal) {
  const length = traversal.depth === "any" ? "*" : `*1..${traversal.depth}`;
  return `(n)${arrow(traversal, "", length)}(m) WHERE elementId(n) = $id`;
}

/** The nodes that a node reaches, nearest first. @type {typeof neighbours} */
export const reachable = (id, traversal, limit) => ({
  text: `MATCH path = ${reaching(traversal)}
RETURN m, min(length(path)) AS depth ORDER BY depth LIMIT $limit`,
  parameters: { id, limit },
});

/** @type {typeof neighbourCount} */
export const reachableCount = (id, traversal) => ({
  text: `MATCH ${reaching(traversal)} RETURN count(DISTINCT m) AS total`,
  parameters: { id },
});

/** @type {(ids: string[], traversal: Traversal, limit: number) => Statement} */
export const linksAmong = (ids, { type }, limit) => ({
  text: `MATCH (n)${arrow({ type, direction: "out" })}(m) WHERE elementId(n) IN $ids AND elementId(m) IN $ids
RETURN r LIMIT $limit`,
  parameters: { ids, limit },
});

/** @type {(from: string, to: string, traversal: Traversal, limit: number) => Statement} */
export const shortestPaths = (from, to, traversal, limit) => ({
  text: `MATCH (a), (b) WHERE elementId(a) = $from AND elementId(b) = $to
MATCH path = allShortestPaths((a)${arrow(traversal, "", "*")}(b))
RETURN path LIMIT $limit`,
  parameters: { from, to, limit },
});

/** @type {(ids: string[], traversal: Traversal) => Statement} */
export const degrees = (ids, { type }) => ({
  text: `MATCH (n) WHERE elementId(n) IN $ids
RETURN elementId(n) AS id, COUNT { (n)${arrow({ type }, "")}() } AS total ORDER BY total DESC`,
  parameters: { ids },
});

/** @type {(ids: string[], known: string[], limit: number) => Statement} */
export const otherLinks = (ids, known, limit) => ({
  text: `${AMONG} RETURN r LIMIT $limit`,
  parameters: { ids, known, limit },
});

/** @type {(ids: string[], known: string[]) => Statement} */
export const otherLinkCount = (ids, known) => ({
  text: `${AMONG} RETURN count(r) AS total`,
  parameters: { ids, known },
});

/** Statements as a text for the editor. @param {Statement[]} statements */
export function script(statements) {
  const setting = ([name, value]) => `:param ${name} => ${JSON.stringify(value)}\n`;
  return statements
    .map(({ text, parameters }) => `${Object.entries(parameters).map(setting).join("")}${text};`)
    .join("\n\n");
}
