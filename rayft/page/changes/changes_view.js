// The view "Changes": what the chosen branch has changed, as a graph and as tables.
//
// The first query gives the state of the branch. All later ones return rows only in that state, and
// a merge names it. So the parent gets what this view shows, or nothing.

import { ask, chosen, ON_SYSTEM } from "../client/api.js";
import { parentOf } from "../client/databases.js";
import { counted } from "../client/values.js";
import { button, fill, h } from "../common/dom.js";
import { branchButtons, conflictsCard, conflictsOf } from "./branch_actions.js";
import { DiffCards, summaryOf, TABLE_ROWS_MAX } from "./diff_cards.js";

const CALL = "rayft.branch.diff()";
const DIFF = `CALL ${CALL} YIELD change, entity, id, elementId, before, after, state`;
const COUNTS = `${DIFF} RETURN state, change, entity, count(*) AS total`;
const STATUS = "SHOW BRANCH STATUS $name";

export class ChangesView {
  #source = { database: chosen.database, read: true };
  #loads = 0;
  #conflicts = []; // those that are shown
  #conflictsMax = TABLE_ROWS_MAX;

  constructor() {
    this.element = h("div", { class: "view changes" });
  }

  async shown() {
    const number = (this.#loads += 1);
    const { database } = this.#source;
    let unknown = ""; // why the user cannot see the conflicts
    const [counts, conflicts, [status]] = await Promise.all([
      ask(COUNTS, {}, this.#source),
      conflictsOf(database).catch((error) => {
        unknown = `The conflicts are unknown: ${error.message}`;
        return [];
      }),
      ask(STATUS, { name: database }, ON_SYSTEM).catch((error) => [
        { behind: 0, warnings: [`Triggers and time to live were not compared: ${error.message}`] },
      ]),
    ]);
    const state = counts[0]?.state ?? "unchanged";
    this.#conflicts = conflicts.slice(0, this.#conflictsMax);
    const seen = `${DIFF} WHERE state = $state`;
    const query = { call: CALL, seen, parameters: { state }, source: this.#source };
    const { graph, table, schema } = await new DiffCards(query, this.#conflicts).of(counts);
    if (number !== this.#loads) return; // a later load has begun meanwhile
    const showsAll = this.#conflicts.length === conflicts.length;
    const showAll = () => {
      this.#conflictsMax = Infinity;
      return this.shown();
    };
    const summary = summaryOf(counts) || "This branch has changed nothing.";
    const shown = { state, summary, conflicts, showsAll, behind: status.behind };
    const buttons = branchButtons(database, shown);
    buttons.append(button("Refresh", () => this.shown()));
    const behind = status.behind
      ? ` It is ${counted(status.behind, "change")} behind its parent.`
      : "";
    const heading = [h("h2", {}, `Changes in ${database}`), h("p", {}, summary + behind)];
    const sides = ["Was", `In ${parentOf(database)}`, "In the branch"];
    const card = { total: conflicts.length, sides, showAll };
    fill(
      this.element,
      h("div", { class: "bar" }, h("div", {}, heading), buttons),
      unknown !== "" && h("p", { class: "warning" }, unknown),
      status.warnings.map((warning) => h("p", { class: "warning" }, warning)),
      graph,
      conflicts.length > 0 && conflictsCard(this.#conflicts, card),
      table,
      schema,
    );
  }
}
