// What the editor offers: words of Cypher, and the labels, types, properties and functions that
// this database has.

import { catalog } from "./catalog.js";
import { KEYWORDS, quoted } from "./cypher.js";

const OFFERS_MAX = 8;

/** {start, offers}: where the word before the cursor begins, and what it could become. */
export function complete(textBefore) {
  const word = /[\p{L}_][\w.]*$/u.exec(textBefore)?.[0] ?? "";
  const before = textBefore.slice(0, textBefore.length - word.length);
  const start = before.length;
  if (/(^|;)\s*:$/.test(before)) return { start, offers: [] }; // a command, such as :help
  if (/\[[^\]]*:\s*$/.test(before))
    return { start, offers: matching([...catalog.types.keys()].map(quoted), word) };
  if (/[:|&!]\s*$/.test(before) && !/\{[^}]*$/.test(before)) {
    return { start, offers: matching([...catalog.labels.keys()].map(quoted), word) };
  }
  const member = /^([\p{L}_]\w*)\.(\w*)$/u.exec(word);
  if (member) {
    const keys = matching(catalog.keys.map(quoted), member[2]);
    if (keys.length) return { start: start + member[1].length + 1, offers: keys };
  }
  if (!word) return { start, offers: [] };
  if (/[{,]\s*$/.test(before) && /\{[^}]*$/.test(before)) {
    return { start, offers: matching(catalog.keys.map(quoted), word) };
  }
  if (/\bCALL\s+$/i.test(before)) return { start, offers: matching(catalog.procedures, word) };
  return { start, offers: matching([...KEYWORDS, ...catalog.functions], word) };
}

function matching(list, word) {
  const wanted = word.toLowerCase();
  const found = list.filter((name) => name.toLowerCase().startsWith(wanted) && name !== word);
  return found.slice(0, OFFERS_MAX);
}
