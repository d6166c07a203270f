// A minimal Cypher lexer for the editor: it highlights syntax, and splits a text into statements.

export const KEYWORDS =
  `ALL AND ANY AS ASC ASCENDING BY CALL CASE CONSTRAINT CONTAINS CREATE CSV DELETE DESC
DESCENDING DETACH DISTINCT DROP ELSE END ENDS EXISTS EXPLAIN FALSE FIELDTERMINATOR FINISH FOR FOREACH FROM
FULLTEXT HEADERS IF IN INDEX INDEXES IS KEY LIMIT LOAD MATCH MERGE NEXT NODE NOT NULL OFFSET ON OPTIONAL OPTIONS
OR ORDER PROFILE REMOVE REQUIRE RETURN ROWS SEARCH SET SHORTEST SHOW SKIP STARTS THEN TRANSACTIONS TRUE UNION
UNIQUE UNWIND USE VECTOR WHEN WHERE WITH XOR YIELD`.split(/\s+/);

const KNOWN = new Set(KEYWORDS);

const PIECES = new RegExp(
  [
    String.raw`(?<comment>//[^\n]*|/\*[^]*?(?:\*/|$))`,
    String.raw`(?<string>'(?:[^'\\]|\\[^])*(?:'|$)|"(?:[^"\\]|\\[^])*(?:"|$))`,
    String.raw`(?<quoted>\x60[^\x60]*(?:\x60|$))`,
    String.raw`(?<parameter>\$\w+)`,
    String.raw`(?<number>\b\d[\w.]*)`,
    String.raw`(?<label>(?<=[:|&!]\s*)[\p{L}_][\p{L}\w]*)`,
    String.raw`(?<word>[\p{L}_][\p{L}\w]*(?:\.[\p{L}_]\w*)*)`,
    "(?<end>;)",
    "(?<other>[^])",
  ].join("|"),
  "gu",
);

/** Splits a text into tokens, {kind, text, start}, which cover it without gaps. */
export function pieces(query) {
  const found = [];
  for (const match of query.matchAll(PIECES)) {
    let [kind, piece] = Object.entries(match.groups).find(([, group]) => group !== undefined);
    if (kind === "word") {
      if (KNOWN.has(piece.toUpperCase())) kind = "keyword";
      else if (
        /^\s*\(/.test(query.slice(match.index + piece.length, match.index + piece.length + 9))
      )
        kind = "function";
    }
    found.push({ kind, text: piece, start: match.index });
  }
  return found;
}

/**
 * The statements and commands of a text, as {text, start}, without their semicolons.
 * A command begins with a colon, and also ends with its line unless a bracket is open.
 */
export function statements(query) {
  const found = [];
  let [current, depth] = [null, 0];
  for (const { kind, text, start } of pieces(query)) {
    const isCommand = current?.text.startsWith(":") && !/^:auto\b/i.test(current.text);
    if (kind === "end" || (isCommand && text === "\n" && depth <= 0)) current = null;
    else if (kind !== "comment" && text.trim()) {
      if (!current) {
        [current, depth] = [{ start }, 0];
        found.push(current);
      }
      current.text = query.slice(current.start, start + text.length);
      if (kind === "other") depth += Number("([{".includes(text)) - Number(")]}".includes(text));
    }
  }
  return found;
}

/** A query for some nodes with a label. */
export const labelQuery = (label) => `MATCH (n:${quoted(label)})\nRETURN n LIMIT 25`;

/** A query for some relationships of a type, with their nodes. */
export const typeQuery = (type) => `MATCH (n)-[r:${quoted(type)}]->(m)\nRETURN n, r, m LIMIT 25`;

/** Escapes a name as a Cypher identifier. */
export function quoted(name) {
  if (/^[\p{L}_][\p{L}\d_]*$/u.test(name)) return name;
  // Between backquotes, too, Cypher reads \u0041 as a letter.
  return `\`${name.replaceAll("`", "``").replaceAll("\\u", "\\u005Cu")}\``;
}
