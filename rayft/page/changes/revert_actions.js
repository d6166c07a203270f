// The conflicts of a revert, and the buttons that revert a range: directly, or in a new branch.

import { nameField, perform } from "../client/actions.js";
import { ask, finished, ON_SYSTEM, readAll } from "../client/api.js";
import { chooseNew, isBranch, reopen } from "../client/databases.js";
import { counted } from "../client/values.js";
import { confirmed } from "../common/dialogs.js";
import { button, h } from "../common/dom.js";
import { REVERTED, summaryOf, UNDONE } from "./diff_cards.js";

const RANGE = "$name BETWEEN $before AND $after";
const IN_BRANCH = "IN BRANCH $branch";
const COLUMNS = "entity, id, labels, name, reason, kind, key, before, after, present";
const LIST_BYTES_MAX = 16 * 2 ** 20; // _ROWS_BYTES_MAX of conflict_rows.py
const SEVERAL_CLIENTS = "Neo.ClientError.Database.SeveralClients";
const EFFECTS = [
  "All later commits are kept. The revert is a new commit, which can be reverted in turn.",
  "Deleted data comes back. No trigger fires.",
];

/** The typed rows of the conflicts of a range, {name, before, after}. */
export const revertConflicts = (range, clause = "") =>
  readAll(`SHOW REVERT CONFLICTS ${RANGE} ${clause} YIELD ${COLUMNS}`, range, ON_SYSTEM);

/** Whether the server may have ended a list of conflicts early. */
export const mayBeCut = (conflicts) => new Blob([JSON.stringify(conflicts)]).size > LIST_BYTES_MAX;

/** Runs a revert, and asks before it includes other clients' commits. Resolves to whether it wrote. */
async function revert(range, clause = "", winner = "") {
  const keep = winner && `ON CONFLICT KEEP ${winner}`;
  const send = async (others) => {
    const statement = `REVERT DATABASE ${RANGE} ${clause} ${others} ${keep}`;
    const { summary } = await finished(statement, range, { ...ON_SYSTEM, counters: true });
    return summary.counters.containsSystemUpdates;
  };
  try {
    return await send("");
  } catch (error) {
    if (error.code !== SEVERAL_CLIENTS) throw error;
    const clients = error.message.split("\n").slice(1);
    const question = "These commits may be of several clients. Revert them all?";
    if (await confirmed(question, "Revert all", clients)) return send("INCLUDING OTHER CLIENTS");
    throw new Error("Nothing was done, because the commits may be of several clients.");
  }
}

/**
 * Reverts a range in a new branch, which is dropped again if that fails. No other commit reaches
 * that branch, so if its conflicts are the `shown` ones, `winner` decides no others.
 */
async function revertInBranch(range, shown, winner) {
  await ask("CREATE BRANCH $branch FROM $name", range, ON_SYSTEM);
  try {
    const present = winner ? await revertConflicts(range, IN_BRANCH) : shown;
    if (JSON.stringify(present) !== JSON.stringify(shown))
      throw new Error(
        "Nothing was done: the conflicts are no longer those shown. Press Refresh, and look at them again.",
      );
    if (!(await revert(range, IN_BRANCH, winner)))
      throw new Error("Nothing was done: these commits were already undone.");
  } catch (error) {
    await ask("DROP BRANCH $branch FROM $name", range, ON_SYSTEM);
    throw error;
  }
}

/**
 * The buttons for a range with these `counts` of changes and these `conflicts`. `changes` names
 * the range by its time. Conflicts are resolved only if `showsAll`, and in a branch, whose changes can be reviewed before they count.
 */
export function revertButtons(range, { changes, counts, conflicts, showsAll }) {
  const { name } = range;
  const controls = h("fieldset", { class: "bar end" });
  const common = { database: name, doing: `Reverting ${changes}`, controls };
  const direct = () =>
    perform({
      ...common,
      question: `Revert these changes in ${name}?`,
      verb: "Revert",
      details: [`This undoes ${changes}. ${summaryOf(counts, UNDONE)}`, ...EFFECTS],
      work: async () =>
        (await revert(range))
          ? `Reverted ${changes}. ${summaryOf(counts, REVERTED)}`
          : `Nothing has changed: ${changes} were already undone.`,
      after: reopen,
    });
  const review = (title, winner = "") => {
    const inBranch = () => {
      const { fields, read } = nameField("revert");
      const decided = `In the ${counted(conflicts.length, "conflict")} shown, the ${winner === "PAST" ? "earlier" : "later"} values are kept.`;
      return perform({
        ...common,
        question: `New branch of ${name}`,
        verb: "Create",
        fields: [h("p", {}, `It undoes ${changes}. `, winner && decided), fields],
        work: async () => {
          await revertInBranch({ ...range, branch: read() }, conflicts, winner);
          return `Reverted ${changes} in the branch ${read()}. ${name} does not change until you merge it.`;
        },
        after: async () => {
          await chooseNew(`${name}@${read()}`);
          location.hash = "#changes";
        },
      });
    };
    return button(title, inBranch, { disabled: !showsAll });
  };
  const reviews = conflicts.length
    ? [
        review("Review, keep later values", "PRESENT"),
        review("Review, restore earlier values", "PAST"),
      ]
    : [review("Review in a branch")];
  if (!isBranch(name)) controls.append(...reviews);
  controls.append(button("Revert", direct, { disabled: conflicts.length > 0 }));
  return controls;
}
