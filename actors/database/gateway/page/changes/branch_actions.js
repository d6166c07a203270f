// The conflicts of a branch, and the buttons that merge, update, reset and drop it.

import { ask, ON_SYSTEM, readAll } from "../client/api.js";
import { choose, parentOf, refreshDatabases, reopen } from "../client/databases.js";
import { counted, plain, text } from "../client/values.js";
import { confirmed } from "../common/dialogs.js";
import { button, h } from "../common/dom.js";
import { tableCard } from "../common/table.js";
import { valueView } from "../common/value_view.js";

const CONFLICTS = `SHOW BRANCH CONFLICTS $name
YIELD entity, id, labels, name, reason, kind, key, base, parent, branch`;
const MERGE = "MERGE BRANCH $name AT STATE $state";
const UPDATE = "UPDATE BRANCH $name";

/** The conflicts that prevent a merge. `key` and `values` (base, parent, branch) are typed. */
export async function conflictsOf(branch) {
  return (await readAll(CONFLICTS, { name: branch }, ON_SYSTEM)).map((row) => {
    const [entity, id, labels, name, reason, kind] = row.map(plain);
    return { entity, id, labels, name, reason, kind, key: row[6], values: row.slice(7) };
  });
}

export function conflictsCard(conflicts, total, branch) {
  const cells = ({ entity, labels, key, name, reason, values }) => [
    `${labels?.map((label) => `:${label}`).join("") || entity} ${key._value ? text(key) : ""}`,
    name ?? "",
    ...values.map((value) => valueView(value)),
    reason,
  ];
  const heads = ["Which", "Name", "Was", `In ${parentOf(branch)}`, "In the branch", "Reason"];
  const part = conflicts.length < total ? `The first ${conflicts.length} of ` : "";
  return tableCard(part + counted(total, "conflict"), heads, conflicts.map(cells));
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
 * The buttons for a branch that is shown in `state`, with these `conflicts`. Conflicts are resolved
 * in the branch, so that the view shows their outcome before the parent gets it.
 */
export function branchButtons(name, { state, conflicts, behind }) {
  const parent = parentOf(name);
  const action = (title, question, statement, { details = [], after = reopen } = {}) =>
    button(title, async () => {
      if (!(await confirmed(question, title, details))) return;
      await ask(statement, { name, state }, ON_SYSTEM);
      await refreshDatabases();
      after();
    });
  const update = `Bring the changes of ${parent} into ${name}?`;
  const keeping = (side, winner) =>
    action(`Resolve, ${winner} wins`, update, `${UPDATE} ON CONFLICT KEEP ${side}`, {
      details: [
        ...outcomes(conflicts, side, parent),
        `${parent} does not change until you merge the result.`,
      ],
    });
  return h(
    "div",
    { class: "bar end" },
    conflicts.length
      ? [keeping("BRANCH", "the branch"), keeping("PARENT", parent)]
      : action("Merge", `Merge ${name} into ${parent}?`, MERGE),
    behind > 0 && conflicts.length === 0 && action("Update", update, UPDATE),
    action("Reset", `Discard all changes of ${name}?`, "RESET BRANCH $name"),
    action("Drop", `Delete ${name} for good?`, "DROP BRANCH $name", {
      after: () => choose(parent),
    }),
  );
}
