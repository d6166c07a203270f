// Compares words whatever their case and accents: here by folding both sides, and in the database
// by a regular expression that has all letters that fold to the typed ones.

// These letters have no Unicode decomposition.
const PLAIN = {
  ø: "o",
  ł: "l",
  đ: "d",
  ð: "d",
  ħ: "h",
  ı: "i",
  ς: "σ",
  ß: "ss",
  æ: "ae",
  œ: "oe",
  þ: "th",
};
// The blocks of Latin, Greek and Cyrillic letters with accents.
const ACCENTED = [
  [0xc0, 0x4ff],
  [0x1e00, 0x1fff],
];
const WORDS_MAX = 8;

/** A text in lower case and without accents. @param {string} text */
export function folded(text) {
  const bare = text
    .toLowerCase()
    .normalize("NFD")
    .replace(/[\u0300-\u036f]/g, "");
  return bare.normalize("NFC").replace(/[^ -~]/g, (letter) => PLAIN[letter] ?? letter);
}

/** The folded words of a search. @param {string} text */
export const wordsOf = (text) =>
  folded(text)
    .split(/[\s,]+/)
    .filter(Boolean)
    .slice(0, WORDS_MAX);

const variants = Map.groupBy(
  ACCENTED.flatMap(([first, last]) =>
    Array.from({ length: last - first + 1 }, (_, index) => String.fromCharCode(first + index)),
  ).filter((letter) => /\p{L}/u.test(letter)),
  folded,
);

/**
 * A regular expression for a folded word in any case and with any accents. It lists the capitals,
 * which is faster than a flag that ignores case.
 * @param {string} word
 * @param {string} marks what may follow each letter
 */
export function patternOf(word, marks = "") {
  const one = (letter) => {
    if (/[!-/:-@[-`{-~]/.test(letter)) return `\\${letter}`;
    const capital = [...letter.toUpperCase()].length === 1 ? letter.toUpperCase() : letter;
    const all = [...new Set([letter, capital, ...(variants.get(letter) ?? [])])];
    return all.length > 1 ? `[${all.join("")}]${marks}` : letter;
  };
  return word.replace(/ss|ae|oe|th|./gu, (letters) => {
    const [first, second] = letters;
    return second
      ? `(${one(first)}${one(second)}|[${variants.get(letters).join("")}])`
      : one(first);
  });
}
