// What the editor offers: words of Cypher, and the labels, types, properties and functions that
// this database has.

import { catalog, keysOf } from "../client/catalog.js";
import { KEYWORDS, quoted, statements } from "../client/cypher.js";

const OFFERS_MAX = 8;
const NAME = String.raw`(?:[\p{L}_][\p{L}\p{N}_]*|\x60[^\x60]+\x60)`;
const LABELS = String.raw`(?<labels>(?:\s*[:|&]\s*${NAME})+)`;
// A node or a relationship of a pattern, as far as its labels or types.
const ELEMENT = new RegExp(String.raw`(?<open>[(\[])\s*(?<variable>${NAME})?${LABELS}`, "gu");
const OPEN_MAP = /^\s*\{[^{}]*$/;

/** {start, offers}: where the word before the cursor begins, and what it could become. */
export async function complete(text, cursor) {
  const textBefore = text.slice(0, cursor);
  const word = /[\p{L}_][\w.]*$/u.exec(textBefore)?.[0] ?? "";
  const before = textBefore.slice(0, textBefore.length - word.length);
  const start = before.length;
  if (/(^|;)\s*:$/.test(before)) return { start, offers: [] }; // a command, such as :help
  if (/\[[^\]{]*:\s*$/.test(before))
    return { start, offers: matching([...catalog.types.keys()].map(quoted), word) };
  if (/[:|&!]\s*$/.test(before) && !/\{[^}]*$/.test(before)) {
    return { start, offers: matching([...catalog.labels.keys()].map(quoted), word) };
  }
  const member = /^([\p{L}_]\w*)\.(\w*)$/u.exec(word);
  if (member) {
    const statement = statements(text).findLast((one) => one.start <= start)?.text ?? "";
    const element = [...statement.matchAll(ELEMENT)].find(
      ({ groups }) => groups.variable === member[1],
    );
    const keys = matching(await keysFor(element), member[2]);
    if (keys.length || element) return { start: start + member[1].length + 1, offers: keys };
  }
  if (!word) return { start, offers: [] };
  if (/[{,]\s*$/.test(before) && /\{[^}]*$/.test(before)) {
    const element = [...before.matchAll(ELEMENT)].find((one) =>
      OPEN_MAP.test(before.slice(one.index + one[0].length)),
    );
    return { start, offers: matching(await keysFor(element), word) };
  }
  if (/\bCALL\s+$/i.test(before)) return { start, offers: matching(catalog.procedures, word) };
  return { start, offers: matching([...KEYWORDS, ...catalog.functions], word) };
}

/** The keys of the labels or types of a pattern's element; all keys if there is no element. */
async function keysFor(element) {
  if (!element) return catalog.keys.map(quoted);
  const { open, labels } = element.groups;
  const names = labels.match(new RegExp(NAME, "gu")).map((name) => name.replaceAll("`", ""));
  return (await keysOf(names, open === "(").catch(() => catalog.keys)).map(quoted);
}

function matching(list, word) {
  const wanted = word.toLowerCase();
  const found = list.filter((name) => name.toLowerCase().startsWith(wanted) && name !== word);
  return found.slice(0, OFFERS_MAX);
}
