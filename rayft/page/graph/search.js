// Finds the nodes of a database by words, in stages from the cheapest to the most expensive:
//
// 1. Indexes: whole values and their beginnings, and parts of values in text indexes.
// 2. Whole values of any property. The engine compares these by their codes, without reading texts.
// 3. The beginnings of words in full-text indexes.
// 4. A scan for all words anywhere in a node's texts. It ends when it has enough nodes.
// 5. If that scan was cut short, scans for the better matches that it may not have reached.
//
// Each stage has a limit of its own, so that many poor matches cannot crowd out a good one.

import { ask, QueryFailed, readAll } from "../client/api.js";
import { quoted } from "../client/cypher.js";
import { isInteger } from "../client/values.js";
import { folded, patternOf, wordsOf } from "../common/words.js";

export const FOUND_MAX = 30;
// A larger graph is scanned only if the first three stages find nothing, or if the user asks for it.
const SCANNED_FREELY_NODES_MAX = 100_000;
const KEYS_MAX = 100;
const INDEXES_MAX = 50;
const SECONDS_MAX = 30;
const ACCENT = "[\u0300-\u036f]"; // a combining accent
const KEY_NAME = /(id|key|code)$/i;
const INDEXES = `SHOW INDEXES YIELD name, type, entityType, state, labelsOrTypes, properties, owningConstraint
WHERE entityType = 'NODE' AND state = 'ONLINE' AND type IN ['RANGE', 'TEXT', 'FULLTEXT']`;

/** @typedef {{id: string, labels: string[], properties: Record<string, any>, key: string, uniqueKeys: string[], rank: number}} Match */

/** Reads which properties and indexes of a database can be searched. @param {string} database */
export async function searchable(database) {
  const read = (statement) => ask(statement, {}, { database, read: true });
  const [properties, indexes, [{ size }]] = await Promise.all([
    read("CALL db.schema.nodeTypeProperties() YIELD propertyName, propertyTypes"),
    read(INDEXES).catch(unlessRefused),
    read("MATCH (n) RETURN count(n) AS size"),
  ]);
  const isName = (key) => Number(KEY_NAME.test(key) || /(name|title)$/i.test(key));
  const keysOf = (type) => {
    const rows = properties.filter((row) => row.propertyTypes?.includes(type));
    return [...new Set(rows.map((row) => row.propertyName))].sort((a, b) => isName(b) - isName(a));
  };
  const [texts, integers] = [keysOf("String"), keysOf("Long")];
  return {
    database,
    isLarge: size > SCANNED_FREELY_NODES_MAX,
    indexes: indexes.slice(0, INDEXES_MAX),
    texts: texts.slice(0, KEYS_MAX),
    integers: integers.slice(0, KEYS_MAX),
    remark:
      Math.max(texts.length, integers.length) > KEYS_MAX
        ? `Only ${KEYS_MAX} of the properties were searched.`
        : "",
  };
}

/** @typedef {Awaited<ReturnType<typeof searchable>>} Searchable */

// A user may lack the right to list or to call indexes. The scans find the same nodes.
const unlessRefused = (error) => (error instanceof QueryFailed ? [] : Promise.reject(error));

/**
 * Calls `show` after each stage with all matches so far, the best first. Returns false if the scans
 * were left out, which `thorough` forbids.
 * @param {Searchable} schema
 * @param {string} typed
 * @param {(matches: Match[]) => void} show
 */
export async function search(schema, typed, show, { signal = undefined, thorough = false } = {}) {
  const words = wordsOf(typed);
  const parameters = parametersOf(typed, words, schema);
  const options = { database: schema.database, signal, seconds: SECONDS_MAX };
  /** @type {Map<string, Match>} */
  const found = new Map();
  const stage = async (parts) => {
    if (!parts.length) return [];
    const statement = parts.map((part) => `${part} RETURN n LIMIT ${FOUND_MAX}`).join("\nUNION ");
    const rows = await readAll(statement, parameters, options);
    signal?.throwIfAborted();
    for (const [{ _value: node }] of rows)
      found.set(node._element_id, matchOf(node, typed, schema));
    show([...found.values()].sort((a, b) => a.rank - b.rank));
    return rows;
  };
  await stage(schema.indexes.flatMap(lookups));
  const keys = new Set([...schema.texts, ...(isInteger(typed) ? schema.integers : [])]);
  await stage([...keys].map((key) => `MATCH (n) WHERE n.${quoted(key)} IN $values`));
  const isEnough = () => schema.isLarge && found.size > 0 && !thorough;
  if (!isEnough()) await stage(schema.indexes.flatMap(fullTextLookups)).catch(unlessRefused);
  if (isEnough()) return false;
  if (!schema.texts.length) return true;
  const anyText = (test) =>
    `(${schema.texts.map((key) => `n.${quoted(key)} ${test}`).join(" OR ")})`;
  const each = (name) => words.map((_, index) => anyText(`=~ $${name}${index}`));
  // The cheap tests come first, so that few nodes reach the exact one.
  const cheap = [
    ...words.flatMap((word, index) =>
      isLiteral(word) ? anyText(`CONTAINS $words[${index}]`) : [],
    ),
    ...each("rough"),
  ];
  const scan = (tests) => `MATCH (n) WHERE ${[...cheap, ...tests].join(" AND ")}`;
  if ((await stage([scan(each("within"))])).length < FOUND_MAX) return true;
  if (isEnough()) return false;
  await stage([scan([anyText("=~ $whole")]), scan(each("begins"))]);
  return true;
}

/** Whether a word has one spelling only, as digits have. */
const isLiteral = (word) => patternOf(word) === word;

function lookups({ type, labelsOrTypes, properties }) {
  if (type === "FULLTEXT" || !properties?.length) return [];
  const start = `MATCH (n:${quoted(labelsOrTypes[0])}) WHERE n.${quoted(properties[0])}`;
  const operator = type === "TEXT" ? "CONTAINS" : "STARTS WITH";
  const parts = ["typed", "lower", "upper", "capitals"].map(
    (name) => `${start} ${operator} $${name}`,
  );
  return [`${start} IN $values`, ...parts];
}

function fullTextLookups({ type }, index) {
  const call = `CALL db.index.fulltext.queryNodes($indexes[${index}], $lucene, {limit: ${FOUND_MAX}})`;
  return type === "FULLTEXT" ? [`${call} YIELD node AS n`] : [];
}

/** What the user has typed reaches the database only in these parameters. */
function parametersOf(typed, words, { indexes }) {
  const lower = typed.toLowerCase();
  const capitals = lower.replace(/(?<=^|[\s-])./gu, (letter) => letter.toUpperCase());
  const spellings = { typed, lower, upper: typed.toUpperCase(), capitals };
  const exact = (word) => patternOf(word, `${ACCENT}*`);
  const numbered = (name, pattern) =>
    Object.fromEntries(words.map((word, index) => [name + index, `(?s).*${pattern(word)}.*`]));
  return {
    ...spellings,
    values: [
      ...Object.values(spellings),
      ...(isInteger(typed) ? [{ $type: "Integer", _value: typed }] : []),
    ],
    indexes: indexes.map((index) => index.name),
    words,
    lucene: words
      .map((word) => (isLiteral(word) ? `+${word}*` : `+/${patternOf(word)}.*/`))
      .join(" "),
    whole: words.map(exact).join("[\\s,]+"),
    // The server runs a regular expression with many quantifiers under a timeout, and that overhead
    // exceeds the cost of matching.
    ...numbered("rough", (word) => `(?:${patternOf(word)}|${ACCENT})`),
    ...numbered("within", exact),
    ...numbered("begins", (word) => `(?<!\\p{L})${exact(word)}`),
  };
}

/**
 * A node with its property that fits best. Whole values of unique keys come first, then those of
 * other keys, other whole values, whole words, their beginnings, and the rest. Short values win ties.
 * @returns {Match}
 */
function matchOf(
  { _element_id: id, _labels: labels, _properties: properties },
  typed,
  { indexes },
) {
  const words = wordsOf(typed);
  const isUnique = (key) =>
    indexes.some(
      (index) =>
        index.owningConstraint &&
        labels.includes(index.labelsOrTypes[0]) &&
        index.properties.includes(key),
    );
  const rankOf = (key, value) => {
    const line = folded(value);
    if (line === folded(typed))
      return (isUnique(key) ? 0 : KEY_NAME.test(key) ? 1 : 2) + (value === typed ? 0 : 0.5);
    const lack = (word) =>
      [` ${word} `, ` ${word}`, word, ""].findIndex((part) => ` ${line} `.includes(part));
    return words.reduce((sum, word) => sum + lack(word), 4) - 1 / (line.length + 1);
  };
  const [best = { key: "", rank: Infinity }] = Object.entries(properties)
    .filter(([, { $type }]) => $type === "String" || $type === "Integer")
    .map(([key, { _value }]) => ({ key, rank: rankOf(key, _value) }))
    .sort((a, b) => a.rank - b.rank);
  return { id, labels, properties, uniqueKeys: Object.keys(properties).filter(isUnique), ...best };
}
