// The database's labels, types and property keys, for completion, for the sidebar and for the
// choice of colours.

import { ask, chosen, inOrder } from "./api.js";
import { atLogout } from "./login.js";

// The labels of the nodes in which Rayft's tools record their progress. They are no data.
export const OWN_LABELS = ["RayftImport", "RayftWrite"];
// The condition that leaves them out of the nodes `n`.
export const IS_DATA = `NOT n:${OWN_LABELS.join("|")}`;

const EMPTY = {
  nodeCount: 0,
  relationshipCount: 0,
  labels: new Map(), // how many nodes have each label
  types: new Map(), // how many relationships have each type
  keys: [],
  keysByOwner: null, // see `keysOf`
};
export const catalog = { ...EMPTY, functions: [], procedures: [] };

let described = ""; // the database that the catalog is about
const unlessOvertaken = inOrder();
atLogout(() => Object.assign(catalog, EMPTY, { functions: [], procedures: [] }));

/** Reads the names and counts from the database again. */
export async function refreshCatalog() {
  const { database } = chosen;
  if (database !== described) {
    Object.assign(catalog, EMPTY); // so that a failure leaves no names of the previous database
    described = database;
  }
  if (database === "system") return; // it has no graph
  const read = (statement) => ask(statement, {}, { read: true, database });
  const names = async (statement) => (await read(statement)).map((row) => row.name);
  const asked = Promise.all([
    read("CALL db.stats.retrieve('GRAPH COUNTS') YIELD data"),
    names("CALL db.propertyKeys() YIELD propertyKey RETURN propertyKey AS name"),
    catalog.functions.length ? catalog.functions : names("SHOW FUNCTIONS YIELD name"),
    catalog.procedures.length ? catalog.procedures : names("SHOW PROCEDURES YIELD name"),
  ]);
  const answers = await unlessOvertaken(asked);
  if (!answers || database !== described) return; // another one may have been chosen meanwhile
  const [[{ data }], keys, functions, procedures] = answers;
  const counts = (rows, key) =>
    new Map(rows.filter((row) => row[key]).map((row) => [row[key], row.count]));
  const labels = counts(data.nodes, "label");
  const ownCount = OWN_LABELS.reduce((sum, label) => sum + (labels.get(label) ?? 0), 0);
  for (const label of OWN_LABELS) labels.delete(label);
  Object.assign(catalog, {
    nodeCount: data.nodes.find((row) => !row.label).count - ownCount,
    relationshipCount: data.relationships.find((row) => !row.relationshipType).count,
    labels,
    types: counts(data.relationships, "relationshipType"),
    keys,
    keysByOwner: null,
    functions,
    procedures,
  });
}

/** The property keys of these labels, or else of these types. They are read when first needed. */
export async function keysOf(names, ofNodes) {
  const read = (procedure, owners) =>
    ask(
      `CALL db.schema.${procedure}() YIELD ${owners} AS owners, propertyName AS key`,
      {},
      { read: true },
    );
  catalog.keysByOwner ??= Promise.all([
    read("nodeTypeProperties", "nodeLabels"),
    read("relTypeProperties", "relType"),
  ]);
  const rows = (await catalog.keysByOwner)[ofNodes ? 0 : 1];
  const isOwn = ({ owners }) =>
    names.some((name) => (ofNodes ? owners.includes(name) : owners === `:\`${name}\``));
  return [...new Set(rows.filter((row) => row.key !== null && isOwn(row)).map((row) => row.key))];
}
