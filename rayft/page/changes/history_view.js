// The view "History": the commits of the chosen database, the changes of a range, and their revert.
//
// A range is named by two bookmarks, and the graphs at those never change. So a revert undoes what
// this view shows, or nothing.

import { ask, chosen, ON_SYSTEM } from "../client/api.js";
import { button, fill, h } from "../common/dom.js";
import { conflictsCard, typedConflict } from "./branch_actions.js";
import { DiffCards, summaryOf, TABLE_ROWS_MAX } from "./diff_cards.js";
import { HistoryTable } from "./history_table.js";
import { mayBeCut, revertButtons, revertConflicts } from "./revert_actions.js";

const KEEPS_HISTORY = "SHOW PAST OF $name";
const DIFF = `CALL rayft.past.diff($before, $after)
YIELD change, entity, id, elementId, before, after`;
const COUNTS = `${DIFF} RETURN change, entity, count(*) AS total`;
const TOO_MANY =
  "There may be more conflicts than the server lists, so none is resolved here. Revert a shorter range, or run REVERT DATABASE with ON CONFLICT KEEP.";

export class HistoryView {
  // The chosen database may itself be a past state.
  #name = chosen.database.replace(/@[^@]*:[^@]*$/, "");
  #loads = 0;
  #range = h("div", { class: "view changes" });
  #states = new HistoryTable(this.#name, (range, changes) => this.#showRange(range, changes));

  constructor() {
    this.element = h("div", { class: "view history" });
  }

  async shown() {
    const name = this.#name;
    this.#showRange();
    const title = h("h2", {}, `History of ${name}`);
    if (!(await this.#keepsHistory())) {
      const statement = `ALTER DATABASE \`${name}\` SET OPTION pastRetention '7 days'`;
      const advice = `${name} keeps no history. To keep one from now on, run `;
      fill(this.element, title, h("p", {}, advice, h("code", {}, statement)));
      return;
    }
    await this.#states.read();
    const hint = h(
      "p",
      {},
      "Tick a row to see its changes, or to revert them. Tick a second row for a range.",
    );
    const refresh = button("Refresh", () => this.shown());
    const bar = h("div", { class: "bar" }, h("div", {}, title, hint), refresh);
    fill(this.element, bar, this.#states.element, this.#range);
  }

  async #keepsHistory() {
    if (this.#name === "system") return false;
    return (await ask(KEEPS_HISTORY, { name: this.#name }, ON_SYSTEM)).length > 0;
  }

  /** Shows the changes between two states. `changes` names them by their time. */
  async #showRange(range = null, changes = "", conflictsMax = TABLE_ROWS_MAX) {
    const number = (this.#loads += 1);
    fill(this.#range, range && h("p", { class: "faint", role: "status" }, "Comparing…"));
    if (!range) return;
    const source = { database: `${this.#name}@${range.after}`, read: true };
    const named = { name: this.#name, ...range };
    let warning = ""; // why the user cannot see all conflicts
    const [counts, conflicts] = await Promise.all([
      ask(COUNTS, range, source),
      revertConflicts(named).catch((error) => {
        warning = `The conflicts are unknown: ${error.message}`;
        return [];
      }),
    ]).catch((error) => {
      if (number === this.#loads) fill(this.#range);
      throw error;
    });
    const query = { seen: `${DIFF} WHERE true`, parameters: range, source };
    const call = `rayft.past.diff('${range.before}', '${range.after}')`;
    const { graph, table, schema } = await new DiffCards({ ...query, call }, []).of(counts);
    if (number !== this.#loads) return; // another range has been chosen meanwhile
    const summary = summaryOf(counts) || "These commits have changed nothing.";
    const heading = [h("h2", {}, changes.replace("the c", "C")), h("p", {}, summary)];
    const clause = h("code", {}, `BETWEEN '${range.before}' AND '${range.after}'`);
    const isCut = mayBeCut(conflicts);
    const shown = conflicts.slice(0, conflictsMax).map(typedConflict);
    const showsAll = shown.length === conflicts.length && !isCut;
    const buttons =
      counts.length > 0 && revertButtons(named, { changes, counts, conflicts, showsAll });
    const card = {
      total: conflicts.length,
      sides: ["Before", "After", "Now"],
      suffix: " with later commits",
      showAll: () => this.#showRange(range, changes, Infinity),
    };
    fill(
      this.#range,
      h("div", { class: "bar" }, h("div", {}, heading), buttons),
      (isCut || warning !== "") && h("p", { class: "warning" }, warning || TOO_MANY),
      shown.length > 0 && conflictsCard(shown, card),
      graph,
      table,
      schema,
      h("p", { class: "faint" }, "To name this range in Cypher: ", clause),
    );
  }
}
