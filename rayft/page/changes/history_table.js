// The table of a database's history, with one row for each load, and what each row has changed.

import { ask, finished, QueryFailed } from "../client/api.js";
import { OWN_LABELS } from "../client/catalog.js";
import { counted, plain, shorten } from "../client/values.js";
import { fill, h, linkButton } from "../common/dom.js";
import { tableCard } from "../common/table.js";
import { summaryOf } from "./diff_cards.js";
import { loadsOf, mayGoOn } from "./history_rows.js";
import { changesText, originLines, timeText } from "./history_words.js";

const COLUMNS = `time, bookmark, previous, nodeChange, relationshipChange, user, operation, commits,
connection, metadata`;
const statesQuery = (columns) =>
  `CALL rayft.past.states() YIELD ${columns} RETURN ${columns} LIMIT $limit`;
// The changes of a row are counted up to this number, and for this time.
const COUNTED_MAX = 20_000;
const COUNTING_SECONDS_MAX = 10;
const CHANGES = `CALL rayft.past.diff($before, $after) YIELD change, entity, before, after
WITH * LIMIT ${COUNTED_MAX + 1}
WITH change, entity, before.properties AS old, after.properties AS new, coalesce(after, before) AS it,
  coalesce(before.labels, []) AS had, coalesce(after.labels, []) AS has
RETURN change, entity, CASE
  WHEN NOT entity IN ['node', 'relationship'] THEN []
  WHEN change = 'changed'
    THEN [key IN keys(old) + keys(new) WHERE NOT coalesce(old[key] = new[key], false)]
      + [label IN had + has WHERE NOT (label IN had AND label IN has) | ':' + label]
  ELSE coalesce(it.labels, [it.type]) END AS names, count(*) AS total`;
const NAMES_MAX = 5;
const ROWS_AT_FIRST = 20;
// How many states are read for each row: at first, and if a load has more.
const STATES_PER_ROW = [25, 1_000];
const STATES_MAX = 100_000;
const HEADS = ["Time", "Changes", "User", "Operation", "Origin", "Commits"];

export class HistoryTable {
  element = h("div");

  #name;
  #onRange;
  #rowsMax = ROWS_AT_FIRST;
  #states = [];
  #loads = [];
  #isCut = false; // there are older states than those that were read
  #unfolded = new Set(); // the newest bookmarks of the loads that have a row for each state
  #changes = new Map(); // the words for the ranges that have been counted, which never change
  #drawings = 0;

  /** `onRange({before, after}, words)` is called when rows are ticked, and without a range if none is. */
  constructor(name, onRange) {
    this.#name = name;
    this.#onRange = onRange;
  }

  /** Reads the states again, as far as the rows and their loads reach. */
  async read() {
    for (const perRow of STATES_PER_ROW) {
      const limit = Math.min(perRow * this.#rowsMax, STATES_MAX);
      this.#states = await readStates(this.#name, limit);
      this.#isCut = this.#states.length === limit;
      this.#loads = loadsOf(this.#states);
      const isShort = this.#isCut && this.#loads.length <= this.#rowsMax;
      if (!isShort && !this.#loads.slice(0, this.#rowsMax).some((load) => this.#isIncomplete(load)))
        break;
    }
    this.#draw();
  }

  #isIncomplete(load) {
    return this.#isCut && mayGoOn(load, this.#states.at(-1));
  }

  #draw() {
    const placeOf = new Map(this.#states.map((state, place) => [state, place]));
    const isUnfolded = (load) => this.#unfolded.has(load[0].bookmark);
    const all = this.#loads
      .flatMap((load) => (isUnfolded(load) ? load.map((state) => [state]) : [load]))
      .sort((one, other) => placeOf.get(one[0]) - placeOf.get(other[0]));
    const rows = all.slice(0, this.#rowsMax).map((load) => this.#row(load));
    for (const row of rows) row.box.addEventListener("change", () => this.#tick(rows, row));
    const cells = rows.map((row) => this.#cells(row));
    const card = tableCard("Commits", [...HEADS, "Nodes", "Relationships"], cells);
    const more = () => {
      this.#rowsMax *= 5;
      return this.read();
    };
    if (this.#isCut || all.length > this.#rowsMax)
      card.append(h("p", {}, linkButton("Show older commits", more)));
    fill(this.element, card);
    this.#onRange();
    this.#countChanges(rows);
  }

  /** `first` and `last` are the places of a row's newest and oldest state, and all their clients. */
  #row(load) {
    const { bookmark: after } = load[0];
    const { bookmark: oldest, previous: before } = load.at(-1);
    const { first } = this.#placesOf(after);
    const { last } = this.#placesOf(oldest);
    const box = h("input", { type: "checkbox", value: after, disabled: before === null });
    return { load, range: { before, after }, first, last, box, changes: h("div") };
  }

  #placesOf(bookmark) {
    const isOwn = (state) => state.bookmark === bookmark;
    return { first: this.#states.findIndex(isOwn), last: this.#states.findLastIndex(isOwn) };
  }

  #cells({ load, box, changes }) {
    const [{ bookmark, time, user, operation, revertedBy }] = load;
    const total = (column) => load.reduce((sum, state) => sum + (state[column] ?? 0), 0);
    const signed = (number) =>
      number ? { number, text: number.toLocaleString(undefined, { signDisplay: "always" }) } : "";
    const origin = originLines(load, (before, after) => this.#statesBetween(before, after));
    const unfold = () => {
      this.#unfolded.add(bookmark);
      this.#rowsMax += Math.min(load.length - 1, ROWS_AT_FIRST);
      this.#draw();
    };
    return [
      [
        h("label", { class: "short" }, box, ` ${timeText(time)}`),
        load.length > 1 &&
          h(
            "p",
            { class: "short" },
            linkButton(`Show its ${counted(load.length, "step")}`, unfold),
          ),
        this.#isIncomplete(load) && h("p", { class: "warning" }, "It may have begun earlier."),
      ],
      [
        changes,
        box.disabled && h("span", { class: "faint" }, "The history begins here."),
        revertedBy && h("p", { class: "warning" }, this.#revertedText(revertedBy)),
      ],
      user ?? "",
      operation ?? "",
      origin.map((line) => h("p", {}, line)),
      total("commits") || "",
      signed(total("nodeChange")),
      signed(total("relationshipChange")),
    ];
  }

  #revertedText(bookmark) {
    const revert = this.#states.find((state) => state.bookmark === bookmark);
    return revert ? `Reverted on ${timeText(revert.time)}` : "Reverted";
  }

  /** The states after the bookmark `before`, up to `after`; none unless all of them were read. */
  #statesBetween(before, after) {
    const newest = this.#placesOf(after).first;
    const oldest = this.#states.findLastIndex((state) => state.previous === before);
    return newest < 0 ? [] : this.#states.slice(newest, oldest + 1);
  }

  /** Chooses the range from the newest to the oldest ticked row, and ticks all rows within it. */
  #tick(rows, clicked) {
    const ticked = rows.filter((row) => row.box.checked);
    // A click into the range begins a new one, or clears a range of one row.
    const hasOthers = ticked.some((row) => row.first < clicked.first || row.last > clicked.last);
    const ends = clicked.box.checked ? ticked : hasOthers ? [clicked] : [];
    const first = Math.min(...ends.map((row) => row.first));
    const last = Math.max(...ends.map((row) => row.last));
    for (const row of rows) row.box.checked = first <= row.first && row.last <= last;
    const states = this.#states.slice(first, last + 1);
    const range = ends.length > 0 && { before: states.at(-1).previous, after: states[0].bookmark };
    return this.#onRange(range, range && changesText(states));
  }

  /** Fills in the column "Changes". One query runs at a time, since each builds two states. */
  async #countChanges(rows) {
    const drawing = (this.#drawings += 1);
    const counting = rows.filter((row) => row.range.before !== null);
    for (const { changes } of counting) fill(changes, h("span", { class: "faint" }, "…"));
    for (const { load, range, first, last, changes } of counting) {
      const key = JSON.stringify(range);
      try {
        if (!this.#changes.has(key)) this.#changes.set(key, await this.#count(range));
        const isShared = last - first + 1 > load.length;
        fill(changes, isShared && "With other clients' commits: ", this.#changes.get(key));
      } catch (error) {
        fill(changes, h("span", { class: "faint", title: error.message }, "Not counted."));
      }
      if (drawing !== this.#drawings || !this.element.isConnected) return;
    }
  }

  async #count(range) {
    const source = { database: this.#name, read: true, seconds: COUNTING_SECONDS_MAX };
    const rows = await ask(CHANGES, range, source);
    const totalOf = (list) => list.reduce((sum, row) => sum + row.total, 0);
    const data = rows.filter(({ names }) => !OWN_LABELS.includes(names[0]));
    const kinds = Map.groupBy(data, ({ change, entity }) => `${change} ${entity}`);
    const counts = [...kinds.values()].map((own) => ({
      ...own[0],
      total: totalOf(own),
      about: namesIn(own),
    }));
    if (totalOf(rows) <= COUNTED_MAX) return summaryOf(counts) || "No visible change.";
    const first = counts.map(({ change, entity, about }) => `${change} ${entity}s (${about})`);
    return `Over ${counted(COUNTED_MAX, "change")}, such as ${first.join(", ")}.`;
  }
}

/** The first of the labels, types or changed properties in rows of `CHANGES`. */
function namesIn(rows) {
  const names = [...new Set(rows.flatMap((row) => row.names))].sort();
  const listed = names.slice(0, NAMES_MAX).map((name) => shorten(name, 30));
  return listed.join(", ") + (names.length > NAMES_MAX ? ", …" : "");
}

async function readStates(database, limit) {
  const read = (columns) => finished(statesQuery(columns), { limit }, { database, read: true });
  // During a rolling upgrade, a server that lacks the column may get the request.
  const { fields, rows } = await read(`revertedBy, ${COLUMNS}`).catch((error) =>
    error instanceof QueryFailed ? read(COLUMNS) : Promise.reject(error),
  );
  return rows.map((row) => stateOf(fields, row));
}

/** A typed row as an object. `typed` has its metadata with the values' types. */
function stateOf(fields, row) {
  const state = Object.fromEntries(fields.map((name, place) => [name, plain(row[place])]));
  return /** @type {any} */ ({
    ...state,
    time: Date.parse(String(state.time).split("[")[0]),
    typed: row.at(-1)._value ?? {},
  });
}
