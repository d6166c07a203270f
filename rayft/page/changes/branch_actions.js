// The conflicts of a branch, and the buttons that merge, update, reset and drop it.

import { perform } from "../client/actions.js";
import { ask, finished, ON_SYSTEM, readAll } from "../client/api.js";
import { choose, parentOf, refreshDatabases, reopen } from "../client/databases.js";
import { counted, plain, text } from "../client/values.js";
import { button, fill, h, linkButton } from "../common/dom.js";
import { tableCard } from "../common/table.js";
import { differingViews } from "../common/value_view.js";

const CONFLICTS = `SHOW BRANCH CONFLICTS $name
YIELD entity, id, labels, name, reason, kind, key, base, parent, branch, state`;
const MERGE = "MERGE BRANCH $name AT STATE $state";
const UPDATE = "UPDATE BRANCH $name";
const STATE = "CALL rayft.branch.diff() YIELD state RETURN state LIMIT 1";

/** The conflicts that prevent a merge. */
export async function conflictsOf(branch) {
  const rows = await readAll(CONFLICTS, { name: branch }, ON_SYSTEM);
  return rows.map((row) => ({ ...typedConflict(row), state: plain(row.at(-1)) }));
}

/** A row of conflicts as an object. `key` and the three sides' `values` are typed. */
export function typedConflict(row) {
  const [entity, id, labels, name, reason, kind] = row.map(plain);
  return { entity, id, labels, name, reason, kind, key: row[6], values: row.slice(7, 10) };
}

const conflictCells = ({ entity, labels, key, name, reason, values }) => [
  `${labels?.map((label) => `:${label}`).join("") || entity} ${key._value ? text(key) : ""}`,
  name ?? "",
  ...differingViews(values),
  reason,
];

/**
 * The table of the first of `total` conflicts, with a button that calls `showAll()`. `sides` are the
 * headings of the three values, and `suffix` ends the title.
 */
export function conflictsCard(conflicts, { total, sides, suffix = "", showAll }) {
  const heads = ["Which", "Name", ...sides, "Reason"];
  const part = conflicts.length < total ? `The first ${conflicts.length} of ` : "";
  const title = part + counted(total, "conflict") + suffix;
  const card = tableCard(title, heads, conflicts.map(conflictCells));
  if (part)
    card.append(
      h(
        "p",
        {},
        "They can be resolved once all are shown. ",
        linkButton("Show all conflicts", showAll),
      ),
    );
  return card;
}

/** Sentences that explain how each kind of conflict is resolved if `side` wins. */
function outcomes(conflicts, side, parent) {
  const [winner, loser] = side === "BRANCH" ? ["the branch", parent] : [parent, "the branch"];
  const deletion = (deleter) =>
    deleter === side
      ? `What ${winner} has deleted stays deleted, with the changes and relationships that ${loser} gave it.`
      : `What ${loser} has deleted is kept, as ${winner} has it.`;
  const outcomeOf = ({ kind, entity }) =>
    ({
      property: `A property that both have set gets the value of ${winner}.`,
      deletedInParent: deletion("PARENT"),
      deletedInBranch: deletion("BRANCH"),
      duplicate:
        entity === "node"
          ? `Two nodes with one key become one node, with the labels, properties and relationships of both, and the values of ${winner}. But if the node of ${loser} existed before the branch, both nodes stay, and it keeps the key that it has in ${winner}.`
          : `Of two relationships with one key, that of ${loser} is deleted. But if it existed before the branch, it stays, with the key that it has in ${winner}.`,
      recreated:
        side === "BRANCH"
          ? "Where both have put a node or a relationship in one place, both stay."
          : `Where both have put a node or a relationship in one place, only that of ${parent} stays.`,
      unrecorded: `What a commit without a record may have written is as in ${winner}.`,
      schema: `An index or a constraint that both have defined is as in ${winner}.`,
      constraint:
        "The merged data would break a constraint. This is refused until that is corrected.",
      undeclared:
        "The closed schema lacks a name of the merged data. This is refused until that is corrected.",
    })[kind];
  const sentences = [...Map.groupBy(conflicts, outcomeOf)].map(
    ([sentence, own]) => `${counted(own.length, "conflict")}: ${sentence}`,
  );
  return [...sentences, "All other changes of both sides are kept."];
}

/**
 * The buttons for a branch that is shown in `state`, with this `summary` and these `conflicts`.
 * Conflicts are resolved in the branch, so that the view shows their outcome before the parent gets
 * it. They are resolved only if `showsAll`, and the server refuses that if they are others by then.
 */
export function branchButtons(name, { state, summary, conflicts, showsAll, behind }) {
  const parent = parentOf(name);
  const parameters = { name, state, conflicts: conflicts[0]?.state ?? "" };
  const controls = h("fieldset", { class: "bar end" });
  const offer = (verb, statement, options) => {
    const { done, unchanged = done, check = () => {}, next = reopen, ...rest } = options;
    const { disabled = false, ...action } = rest;
    const work = async () => {
      await check();
      const result = await finished(statement, parameters, { ...ON_SYSTEM, counters: true });
      return result.summary.counters.containsSystemUpdates ? done : unchanged;
    };
    const after = () => {
      next();
      return refreshDatabases();
    };
    const common = { database: name, verb, details: [summary], controls, work, after };
    return button(verb, () => perform({ ...common, ...action }), { disabled });
  };
  const refuseUnseenChanges = async () => {
    const [now] = await ask(STATE, {}, { database: name });
    if ((now?.state ?? "unchanged") !== state)
      throw new Error(
        `Nothing was done: ${name} has other changes than those shown. Press Refresh.`,
      );
  };
  const update = {
    question: `Bring the changes of ${parent} into ${name}?`,
    doing: `Updating ${name}`,
    done: `${name} now has the changes of ${parent}.`,
  };
  const keeping = (side, winner) =>
    offer(`Resolve, ${winner} wins`, `${UPDATE} AT STATE $conflicts ON CONFLICT KEEP ${side}`, {
      ...update,
      details: [
        ...outcomes(conflicts, side, parent),
        `${parent} does not change until you merge the result.`,
      ],
      done: `Resolved ${counted(conflicts.length, "conflict")}. ${update.done}`,
      disabled: !showsAll,
    });
  const merge = offer("Merge", MERGE, {
    database: parent,
    question: `Merge ${name} into ${parent}?`,
    doing: `Merging ${name}`,
    done: `Merged ${name} into ${parent}. ${summary}`,
    unchanged: `Nothing has changed in ${parent}: it already had all changes of ${name}.`,
  });
  fill(
    controls,
    conflicts.length ? [keeping("BRANCH", "the branch"), keeping("PARENT", parent)] : merge,
    behind > 0 && conflicts.length === 0 && offer("Update", UPDATE, update),
    offer("Reset", "RESET BRANCH $name", {
      question: `Discard all changes of ${name}?`,
      doing: `Resetting ${name}`,
      done: `Discarded the changes of ${name}.`,
      check: refuseUnseenChanges,
    }),
    offer("Drop", "DROP BRANCH $name", {
      question: `Delete ${name} for good?`,
      doing: `Dropping ${name}`,
      done: `Dropped ${name}.`,
      check: refuseUnseenChanges,
      next: () => choose(parent),
    }),
  );
  return controls;
}
