// The view "Statistics": the totals for each statement text, summed over all servers.

import { perform } from "../client/actions.js";
import { ask, ON_SYSTEM } from "../client/api.js";
import { quoted, statements } from "../client/cypher.js";
import { bytes, counted, duration, shorten } from "../client/values.js";
import { button, fill, h } from "../common/dom.js";
import { simpleTable } from "../common/table.js";

const ROWS_AT_FIRST = 100;
const QUERY_CHARACTERS = 300;
// Each column after the statement: its heading, its name in SHOW QUERY STATISTICS, and its format.
const milliseconds = (number) => duration(number / 1000);
/** @type {[string, string, ((value: number) => string)?][]} */
const COLUMNS = [
  ["Database", "database"],
  ["Total time", "totalTimeMs", milliseconds],
  ["Calls", "calls"],
  ["Mean", "meanTimeMs", milliseconds],
  ["Longest", "maxTimeMs", milliseconds],
  ["Waited", "waitTimeMs", milliseconds],
  ["Rows", "rows"],
  ["Slow", "slowCalls"],
  ["Failed", "failures"],
  ["Memory", "maxMemoryBytes", bytes],
];

export class StatisticsView {
  #rows = [];
  #limit = ROWS_AT_FIRST;
  #sorting = { column: 2, direction: "descending" };

  /** `edit(query)` puts a query into the editor. */
  constructor(edit) {
    this.edit = edit;
    this.filter = h("input", {
      type: "search",
      placeholder: "Find a statement",
      "aria-label": "Find a statement",
      oninput: () => this.#list(),
    });
    const reset = button("Reset", () => this.#reset(reset), {
      title: "Forget the totals on all servers",
    });
    const bar = h(
      "div",
      { class: "bar" },
      this.filter,
      button("Refresh", () => this.shown()),
      reset,
    );
    this.card = h("section", { class: "card" });
    this.element = h("div", { class: "view statistics" }, bar, this.card);
  }

  async shown() {
    const rows = await ask("SHOW QUERY STATISTICS", {}, ON_SYSTEM);
    // The editor sends these statements while the user types.
    this.#rows = rows.filter((row) => !row.query?.startsWith("EXPLAIN "));
    this.#list();
  }

  #list() {
    const words = this.filter.value.trim().toLowerCase();
    const found = this.#rows.filter((row) =>
      `${row.query}\n${row.database}`.toLowerCase().includes(words),
    );
    const shown = found.slice(0, this.#limit);
    const showAll = () => {
      this.#limit = Infinity;
      this.#list();
    };
    const cells = (row) =>
      COLUMNS.map(([, name, format]) =>
        format && row[name] != null ? { number: row[name], text: format(row[name]) } : row[name],
      );
    const heads = ["Statement", ...COLUMNS.map(([heading]) => heading)];
    const rows = shown.map((row) => [this.#statement(row), ...cells(row)]);
    fill(
      this.card,
      h("h2", {}, "Totals for each statement"),
      h(
        "p",
        { class: "faint" },
        "Summed over the servers that answer, since their start or the last reset. A question mark stands for a literal.",
      ),
      shown.length < found.length &&
        h(
          "div",
          { class: "notes" },
          h(
            "p",
            {},
            `Shown: the ${shown.length} of ${counted(found.length, "statement")} with the most time.`,
            button("Show all", showAll, { class: "link" }),
          ),
        ),
      rows.length ? simpleTable(heads, rows, this.#sorting) : h("p", {}, "None"),
    );
  }

  #statement({ query, database, advice, plan }) {
    // The editor runs a statement in the header's database, unless the statement names its own.
    const inDatabase = ({ text }) => `USE ${quoted(database)} ${text}`;
    const edit = () => this.edit(statements(advice).map(inDatabase).join(";\n"));
    const folded = (title, content) => h("details", {}, h("summary", {}, title), content);
    return h(
      "div",
      { class: "statement-text" },
      h("code", {}, shorten(query, QUERY_CHARACTERS)),
      query.length > QUERY_CHARACTERS && folded("Whole statement", h("code", {}, query)),
      advice &&
        h(
          "p",
          { class: "warning" },
          "This index would help: ",
          button(h("code", {}, advice), edit, {
            class: "link",
            title: "Put into the editor",
          }),
        ),
      plan && folded("Plan of the last slow call", h("pre", {}, plan)),
    );
  }

  #reset(controls) {
    const work = async () => {
      const rows = await ask("RESET QUERY STATISTICS", {}, ON_SYSTEM);
      const silent = rows.filter((row) => !row.reset).map((row) => row.server);
      await this.shown();
      if (!silent.length) return "All servers have forgotten their totals.";
      throw new Error(`These servers did not answer, and keep their totals: ${silent.join(", ")}.`);
    };
    const question = "Forget the totals on all servers?";
    return perform({ question, verb: "Forget", doing: "Forgetting the totals", controls, work });
  }
}
