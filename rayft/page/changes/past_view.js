// The view "Past": the states of the chosen database, the changes of some of them, and their revert.
//
// A range is named by two bookmarks, and the graphs at those never change. So a revert undoes what
// this view shows, or nothing.

import { ask, chosen, ON_SYSTEM, readAll } from "../client/api.js";
import { choose, findDatabase, isBranch, refreshDatabases, reopen } from "../client/databases.js";
import { counted, plain } from "../client/values.js";
import { askForName, confirmed } from "../common/dialogs.js";
import { button, fill, h, linkButton } from "../common/dom.js";
import { tableCard } from "../common/table.js";
import { valueView } from "../common/value_view.js";
import { conflictCells, typedConflict } from "./branch_actions.js";
import { DiffCards, summaryOf } from "./diff_cards.js";

const KEEPS_PAST = "SHOW PAST OF $name";
const STATES = `CALL rayft.past.states()
YIELD time, bookmark, previous, nodeChange, relationshipChange, user, operation, metadata, commits
RETURN time, bookmark, previous, nodeChange, relationshipChange, user, operation, commits, metadata
LIMIT $limit`;
const DIFF = `CALL rayft.past.diff($before, $after)
YIELD change, entity, id, elementId, before, after`;
const COUNTS = `${DIFF} RETURN change, entity, count(*) AS total`;
const RANGE = "$name BETWEEN $before AND $after";
const CONFLICTS = `SHOW REVERT CONFLICTS ${RANGE}
YIELD entity, id, labels, name, reason, kind, key, before, after, present`;
const SEVERAL_CLIENTS = "Neo.ClientError.Database.SeveralClients";
const STATES_AT_FIRST = 20;
const CONFLICTS_SHOWN_MAX = 500;
const EFFECTS = [
  "All later commits are kept. The revert is a new commit, which can be reverted in turn.",
  "Deleted data comes back. No trigger fires.",
];

export class PastView {
  // The chosen database may itself be a past state.
  #name = chosen.database.replace(/@[^@]*:[^@]*$/, "");
  #limit = STATES_AT_FIRST;
  #loads = 0;
  #range = h("div", { class: "view changes" });

  constructor() {
    this.element = h("div", { class: "view past" });
  }

  async shown() {
    const name = this.#name;
    this.#loads += 1;
    fill(this.#range);
    const title = h("h2", {}, `The past of ${name}`);
    if (!(await this.#keepsPast())) {
      const statement = `ALTER DATABASE \`${name}\` SET OPTION pastRetention '7 days'`;
      const advice = `${name} does not keep its past. To keep it from now on, run `;
      fill(this.element, title, h("p", {}, advice, h("code", {}, statement)));
      return;
    }
    const rows = await readAll(STATES, { limit: this.#limit + 1 }, { database: name });
    const more = () => {
      this.#limit *= 5;
      return this.shown();
    };
    const card = this.#statesCard(rows.slice(0, this.#limit));
    if (rows.length > this.#limit) card.append(h("p", {}, linkButton("Show older states", more)));
    const hint = h("p", {}, "Tick the first and the last state whose commits you want to see.");
    const refresh = button("Refresh", () => this.shown());
    const bar = h("div", { class: "bar" }, h("div", {}, title, hint), refresh);
    fill(this.element, bar, card, this.#range);
  }

  async #keepsPast() {
    if (this.#name === "system") return false;
    return (await ask(KEEPS_PAST, { name: this.#name }, ON_SYSTEM)).length > 0;
  }

  /** The table of the states. A state has a row for each client that has written to it. */
  #statesCard(rows) {
    const states = rows.map((row) => row.map(plain));
    const boxes = states.map(([, bookmark, previous]) =>
      h("input", { type: "checkbox", "aria-label": bookmark, disabled: previous === null }),
    );
    const tick = (place) => {
      const isOwn = (other) => states[other][1] === states[place][1];
      const ticked = [...boxes.keys()].filter((other) => boxes[other].checked);
      // A click into the range begins a new one, or clears a range of one state.
      const rest = ticked.filter((other) => !isOwn(other));
      const ends = boxes[place].checked ? ticked : rest.length > 0 ? [place] : [];
      const [newest, oldest] = [states[ends[0]], states[ends.at(-1)]];
      const marks = new Set(states.slice(ends[0], ends.at(-1) + 1).map((state) => state[1]));
      for (const [other, box] of boxes.entries()) box.checked = marks.has(states[other][1]);
      return this.#showRange(newest && { before: oldest[2], after: newest[1] }, marks.size);
    };
    for (const [place, box] of boxes.entries()) box.addEventListener("change", () => tick(place));
    const signed = (number) =>
      number ? { number, text: number.toLocaleString(undefined, { signDisplay: "always" }) } : "";
    const cells = ([time, bookmark, , nodes, links, user, operation, commits, own], place) => [
      h("label", {}, boxes[place], ` ${bookmark}`),
      new Date(String(time).split("[")[0]).toLocaleString(),
      user ?? "",
      operation ?? "",
      own && Object.keys(own).length > 0 ? valueView(rows[place].at(-1), 120) : "",
      commits ?? "",
      signed(nodes),
      signed(links),
    ];
    const who = ["User", "Operation", "Metadata", "Commits"];
    const heads = ["State", "Time", ...who, "Nodes", "Relationships"];
    return tableCard("States", heads, states.map(cells));
  }

  /** Shows the changes between two states, which `count` states have made. */
  async #showRange(range, count) {
    const number = (this.#loads += 1);
    fill(this.#range, range && h("p", { class: "faint", role: "status" }, "Comparing…"));
    if (!range) return;
    const source = { database: `${this.#name}@${range.after}`, read: true };
    const parameters = { name: this.#name, ...range };
    let unknown = ""; // why the user cannot see the conflicts
    const [counts, conflicts] = await Promise.all([
      ask(COUNTS, range, source),
      readAll(CONFLICTS, parameters, ON_SYSTEM).then(
        (rows) => rows.map(typedConflict),
        (error) => {
          unknown = `The conflicts are unknown: ${error.message}`;
          return [];
        },
      ),
    ]).catch((error) => {
      if (number === this.#loads) fill(this.#range);
      throw error;
    });
    const shown = conflicts.slice(0, CONFLICTS_SHOWN_MAX);
    const query = { seen: `${DIFF} WHERE true`, parameters: range, source };
    const call = `rayft.past.diff('${range.before}', '${range.after}')`;
    const { graph, table, schema } = await new DiffCards({ ...query, call }, []).of(counts);
    if (number !== this.#loads) return; // another range has been chosen meanwhile
    const summary = summaryOf(counts) || "These commits have changed nothing.";
    const heading = [h("h2", {}, `Changes of ${counted(count, "state")}`), h("p", {}, summary)];
    const buttons = counts.length > 0 && revertButtons(parameters, summary, conflicts.length > 0);
    const part = shown.length < conflicts.length ? `The first ${shown.length} of ` : "";
    const title = `${part}${counted(conflicts.length, "conflict")} with later commits`;
    const heads = ["Which", "Name", "Before", "After", "Now", "Reason"];
    fill(
      this.#range,
      h("div", { class: "bar" }, h("div", {}, heading), buttons),
      unknown !== "" && h("p", { class: "warning" }, unknown),
      shown.length > 0 && tableCard(title, heads, shown.map(conflictCells)),
      graph,
      table,
      schema,
    );
  }
}

/** Runs a revert, and asks before it includes other clients' commits. Resolves to whether it ran. */
async function revert(parameters, clauses = "", winner = "") {
  const statement = `REVERT DATABASE ${RANGE} ${clauses}`;
  const keep = winner && `ON CONFLICT KEEP ${winner}`;
  try {
    await ask(`${statement} ${keep}`, parameters, ON_SYSTEM);
  } catch (error) {
    if (error.code !== SEVERAL_CLIENTS) throw error;
    const clients = error.message.split("\n").slice(1);
    const question = "These commits may be of several clients. Revert them all?";
    if (!(await confirmed(question, "Revert all", clients))) return false;
    await ask(`${statement} INCLUDING OTHER CLIENTS ${keep}`, parameters, ON_SYSTEM);
  }
  return true;
}

/** Conflicts are resolved only in a branch, whose changes can be reviewed before they count. */
function revertButtons(parameters, summary, hasConflicts) {
  const { name } = parameters;
  const direct = async () => {
    const details = [`This is undone: ${summary}`, ...EFFECTS];
    const isWanted = await confirmed(`Revert these commits in ${name}?`, "Revert", details);
    if (isWanted && (await revert(parameters))) reopen();
  };
  const inBranch = (winner) => async (branch) => {
    const own = { ...parameters, branch };
    await ask("CREATE BRANCH $branch FROM $name", own, ON_SYSTEM);
    let isDone = false;
    try {
      isDone = await revert(own, "IN BRANCH $branch", winner);
    } finally {
      if (!isDone) await ask("DROP BRANCH $branch FROM $name", own, ON_SYSTEM);
    }
    if (!isDone) return;
    await refreshDatabases();
    choose(await findDatabase(`${name}@${branch}`));
    location.hash = "#changes";
  };
  const offer = (title, winner = "") =>
    button(title, () => askForName(`New branch of ${name}`, "Create", inBranch(winner), "revert"));
  const reviews = hasConflicts
    ? [offer("Review, the present wins", "PRESENT"), offer("Review, the past wins", "PAST")]
    : offer("Review in a branch");
  return h(
    "div",
    { class: "bar end" },
    !isBranch(name) && reviews,
    button("Revert", direct, { disabled: hasConflicts }),
  );
}
