// The conflicts of a branch, and the buttons that merge, reset and drop it after a question.

import { ON_SYSTEM, ask, readAll } from "./api.js";
import { choose, parentOf, refreshDatabases, reopen } from "./databases.js";
import { button, h } from "./dom.js";
import { tableCard } from "./table.js";
import { valueView } from "./value_view.js";
import { counted, plain, text } from "./values.js";

const CONFLICTS = `SHOW BRANCH CONFLICTS $name
YIELD entity, id, labels, name, reason, key, base, parent, branch`;

/** What stands in the way of a merge. `key` and `values` (base, parent, branch) are typed. */
export async function conflictsOf(branch) {
  return (await readAll(CONFLICTS, { name: branch }, ON_SYSTEM)).map((row) => {
    const [entity, id, labels, name, reason] = row.map(plain);
    return { entity, id, labels, name, reason, key: row[5], values: row.slice(6) };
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

export function branchButtons(name, conflicts) {
  const parent = parentOf(name);
  const action = (title, question, statement, then = reopen) =>
    button(title, async () => {
      if (!confirm(question)) return;
      await ask(statement, { name }, ON_SYSTEM);
      await refreshDatabases();
      then();
    });
  const merge = `Merge ${name} into ${parent}?`;
  const keeping = (side, winner, loser) =>
    action(
      `Merge, ${winner} wins`,
      `${merge} Where they conflict, the changes of ${loser} are lost.`,
      `MERGE BRANCH $name ON CONFLICT KEEP ${side}`,
    );
  return h(
    "div",
    { class: "bar end" },
    conflicts.length
      ? [keeping("BRANCH", "the branch", parent), keeping("PARENT", parent, "the branch")]
      : action("Merge", merge, "MERGE BRANCH $name"),
    action("Reset", `Discard all changes of ${name}?`, "RESET BRANCH $name"),
    action("Drop", `Delete ${name} for good?`, "DROP BRANCH $name", () => choose(parent)),
  );
}
