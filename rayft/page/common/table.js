// Tables that sort by a click on a heading. The table of a result grows as it is scrolled, so that
// a large result is never on the page whole.

import { counted, text } from "../client/values.js";
import { button, fill, h } from "./dom.js";
import { valueView } from "./value_view.js";

const ROWS_AT_ONCE = 100;
// The number of characters that a row's cells show in total, which keeps a row to a few lines.
const CHARACTERS_OF_ROW = 500;
const CHARACTERS_OF_CELL_MIN = 110;
// The maximum number of rows that are fetched for sorting in the browser.
const SORTED_ROWS_MAX = 100_000;

const collator = new Intl.Collator();

/** A table of `result`. `onRead()` is called when more rows have been read. */
export function resultTable(result, onRead) {
  const body = h("tbody");
  const notes = h("div", { class: "notes", role: "status" });
  const characters = Math.max(CHARACTERS_OF_ROW / result.fields.length, CHARACTERS_OF_CELL_MIN);
  let sorted = null; // the indexes of the rows in their order; null: the order of the result
  let work = Promise.resolve();
  const enqueue = (step) => (work = work.then(step).then(onRead));

  async function grow() {
    const shown = body.children.length;
    if (shown && !isNearEnd()) return;
    if (!sorted) await result.read(shown + ROWS_AT_ONCE + 1);
    const end = Math.min(shown + ROWS_AT_ONCE, (sorted ?? result.rows).length);
    for (let place = shown; place < end; place += 1) {
      const cells = result.rows[sorted?.[place] ?? place].map((value) =>
        h("td", { class: isNumber(value) && "numeric" }, valueView(value, characters)),
      );
      body.append(h("tr", {}, h("td", { class: "row-number" }, place + 1), cells));
    }
  }

  async function sort(column, direction) {
    if (direction) await result.read(SORTED_ROWS_MAX + 1);
    const rows = result.rows.slice(0, SORTED_ROWS_MAX);
    sorted = direction
      ? order(
          rows.map((row) => sortKey(row[column])),
          direction,
        )
      : null;
    const isPart = sorted && (!result.isWhole || rows.length < result.rows.length);
    const note = `Only the first ${counted(rows.length, "row")} are sorted and shown. ORDER BY sorts all.`;
    fill(notes, isPart && h("p", {}, note));
    body.replaceChildren();
    box.scrollTop = 0;
    await grow();
  }

  const numeric = result.fields.map((_, column) => isNumber(result.rows[0]?.[column]));
  const heads = headings(result.fields, numeric, (...choice) => enqueue(() => sort(...choice)));
  const head = h("tr", {}, h("th", { scope: "col", class: "row-number" }, "#"), heads);
  const box = h(
    "div",
    { class: "scroll", tabindex: "0", role: "region", "aria-label": "Rows" },
    h("table", {}, h("thead", {}, head), body),
  );
  const isNearEnd = () => box.scrollTop + 2 * box.clientHeight > box.scrollHeight;
  box.addEventListener("scroll", () => isNearEnd() && enqueue(grow));
  enqueue(grow);
  return h("div", { class: "rows" }, notes, box);
}

/**
 * A table whose rows are all known. On a narrow screen each row becomes a block.
 * A cell is a text, a number, an element, or {number, text} for a quantity with a unit.
 * `sorting` ({column, direction}) is changed by clicks, so a caller can keep it for the next table.
 */
export function simpleTable(heads, rows, sorting = {}) {
  const numberOf = (cell) => (typeof cell === "number" ? cell : cell?.number);
  const numeric = heads.map((_, column) => rows.some((row) => numberOf(row[column]) !== undefined));
  const content = (cell) =>
    typeof cell === "number"
      ? cell.toLocaleString()
      : numberOf(cell) === undefined
        ? cell
        : cell.text;
  const lines = rows.map((row) =>
    h(
      "tr",
      {},
      row.map((cell, column) =>
        h(
          "td",
          { class: numeric[column] && "numeric", "data-heading": heads[column] },
          h("div", {}, content(cell)),
        ),
      ),
    ),
  );
  const body = h("tbody");
  const sort = (column, direction) => {
    Object.assign(sorting, { column, direction });
    const key = (row, index) => numberOf(row[column]) ?? lines[index].cells[column].textContent;
    fill(body, direction ? order(rows.map(key), direction).map((index) => lines[index]) : lines);
  };
  sort(sorting.column, sorting.direction);
  const head = h("thead", {}, h("tr", {}, headings(heads, numeric, sort, sorting)));
  return h("div", { class: "sideways" }, h("table", { class: "simple" }, head, body));
}

/** A card with a title and a table, or with "None". */
export function tableCard(title, heads, rows, sorting = {}) {
  const content = rows.length
    ? simpleTable(heads, rows, sorting)
    : h("p", { class: "faint" }, "None");
  return h("section", { class: "card" }, h("h2", {}, title), content);
}

/** Headings whose clicks call `sort(column, direction)` with "ascending", "descending" and null. */
function headings(names, numeric, sort, initial = {}) {
  const cells = names.map((name, column) => {
    const click = () => {
      const before = cells[column].getAttribute("aria-sort");
      const direction = before ? (before === "ascending" ? "descending" : null) : "ascending";
      for (const cell of cells) cell.removeAttribute("aria-sort");
      if (direction) cells[column].setAttribute("aria-sort", direction);
      sort(column, direction);
    };
    return h(
      "th",
      {
        scope: "col",
        class: numeric[column] && "numeric",
        "aria-sort": column === initial.column && initial.direction,
      },
      name && button(name, click, { title: "Sort by this column" }),
    );
  });
  return cells;
}

const isNumber = (value) => value?.$type === "Integer" || value?.$type === "Float";

/** A number, a text or null, by which a typed value is sorted. */
function sortKey(typed) {
  const { $type: type, _value: value } = typed;
  if (type === "Null" || (type === "Float" && value === "NaN")) return null;
  if (type === "Integer") return BigInt(value);
  if (type === "Float") return Number(value);
  // Times of different zones sort by their instant.
  const instant = /^(Offset|Zoned)DateTime$/.test(type) ? Date.parse(value.split("[")[0]) : NaN;
  return Number.isNaN(instant) ? text(typed) : instant;
}

/** The indexes of `keys` in sorted order. As in Cypher, texts come before numbers, and null last. */
function order(keys, direction) {
  const rank = (key) => (key === null ? 2 : typeof key === "string" ? 0 : 1);
  const compare = (a, b) =>
    rank(a) - rank(b) || (rank(a) ? Number(a > b) - Number(a < b) : collator.compare(a, b));
  const sign = direction === "ascending" ? 1 : -1;
  return [...keys.keys()].sort((a, b) => sign * compare(keys[a], keys[b]));
}
