// The names that the database has, for completion, for the sidebar and for the choice of colours.

import { ask } from "./api.js";

export const catalog = {
  nodeCount: 0,
  relationshipCount: 0,
  labels: new Map(), // how many nodes have each label
  types: new Map(), // how many relationships have each type
  keys: [],
  functions: [],
  procedures: [],
};

/** Reads the names and counts from the database again. */
export async function refreshCatalog() {
  const read = (statement) => ask(statement, {}, { read: true });
  const names = async (statement) => (await read(statement)).map((row) => row.name);
  const [[{ data }], keys, functions, procedures] = await Promise.all([
    read("CALL db.stats.retrieve('GRAPH COUNTS') YIELD data"),
    names("CALL db.propertyKeys() YIELD propertyKey RETURN propertyKey AS name"),
    catalog.functions.length ? catalog.functions : names("SHOW FUNCTIONS YIELD name"),
    catalog.procedures.length ? catalog.procedures : names("SHOW PROCEDURES YIELD name"),
  ]);
  const counts = (rows, key) =>
    new Map(rows.filter((row) => row[key]).map((row) => [row[key], row.count]));
  Object.assign(catalog, {
    nodeCount: data.nodes.find((row) => !row.label).count,
    relationshipCount: data.relationships.find((row) => !row.relationshipType).count,
    labels: counts(data.nodes, "label"),
    types: counts(data.relationships, "relationshipType"),
    keys,
    functions,
    procedures,
  });
}
