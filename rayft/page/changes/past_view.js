// The view "Past": the states of the chosen database, the changes of some of them, and their revert.
//
// A range is named by two bookmarks, and the graphs at those never change. So a revert undoes what
// this view shows, or nothing.

import { ask, chosen, ON_SYSTEM } from "../client/api.js";
import { counted } from "../client/values.js";
import { button, fill, h } from "../common/dom.js";
import { conflictsCard, typedConflict } from "./branch_actions.js";
import { DiffCards, summaryOf, TABLE_ROWS_MAX } from "./diff_cards.js";
import { mayBeCut, revertButtons, revertConflicts } from "./revert_actions.js";
import { StateTable } from "./state_table.js";

const KEEPS_PAST = "SHOW PAST OF $name";
const DIFF = `CALL rayft.past.diff($before, $after)
YIELD change, entity, id, elementId, before, after`;
const COUNTS = `${DIFF} RETURN change, entity, count(*) AS total`;
const TOO_MANY =
  "There may be more conflicts than the server lists, so none is resolved here. Revert a shorter range, or run REVERT DATABASE with ON CONFLICT KEEP.";

export class PastView {
  // The chosen database may itself be a past state.
  #name = chosen.database.replace(/@[^@]*:[^@]*$/, "");
  #loads = 0;
  #range = h("div", { class: "view changes" });
  #states = new StateTable(this.#name, (range, count) => this.#showRange(range, count));

  constructor() {
    this.element = h("div", { class: "view past" });
  }

  async shown() {
    const name = this.#name;
    this.#showRange();
    const title = h("h2", {}, `The past of ${name}`);
    if (!(await this.#keepsPast())) {
      const statement = `ALTER DATABASE \`${name}\` SET OPTION pastRetention '7 days'`;
      const advice = `${name} does not keep its past. To keep it from now on, run `;
      fill(this.element, title, h("p", {}, advice, h("code", {}, statement)));
      return;
    }
    await this.#states.read();
    const hint = h("p", {}, "Tick the first and the last row whose commits you want to see.");
    const refresh = button("Refresh", () => this.shown());
    const bar = h("div", { class: "bar" }, h("div", {}, title, hint), refresh);
    fill(this.element, bar, this.#states.element, this.#range);
  }

  async #keepsPast() {
    if (this.#name === "system") return false;
    return (await ask(KEEPS_PAST, { name: this.#name }, ON_SYSTEM)).length > 0;
  }

  /** Shows the changes between two states, which `count` states have made. */
  async #showRange(range = null, count = 0, conflictsMax = TABLE_ROWS_MAX) {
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
    const heading = [h("h2", {}, `Changes of ${counted(count, "state")}`), h("p", {}, summary)];
    const isCut = mayBeCut(conflicts);
    const shown = conflicts.slice(0, conflictsMax).map(typedConflict);
    const showsAll = shown.length === conflicts.length && !isCut;
    const buttons = counts.length > 0 && revertButtons(named, { counts, conflicts, showsAll });
    const card = {
      total: conflicts.length,
      sides: ["Before", "After", "Now"],
      suffix: " with later commits",
      showAll: () => this.#showRange(range, count, Infinity),
    };
    fill(
      this.#range,
      h("div", { class: "bar" }, h("div", {}, heading), buttons),
      (isCut || warning !== "") && h("p", { class: "warning" }, warning || TOO_MANY),
      shown.length > 0 && conflictsCard(shown, card),
      graph,
      table,
      schema,
    );
  }
}
