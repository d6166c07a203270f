// Shows what an import would do: its changes to the graph, and the first rows of each table.
// `transfer/web/upload_preview.py` makes the values.

import { button, h } from "../common/dom.js";
import { schemaPanel } from "../schema/schema_picture.js";
import { questionGroup, sentence } from "./questions.js";

const COUNTS = ["added", "changed", "removed", "unchanged"];
const counted = (count, noun) => `${count.toLocaleString()} ${noun}${count === 1 ? "" : "s"}`;

/**
 * The elements of a preview. `answer(choices)` is called for an optional choice, and `load(name)` with
 * the name of the button that writes: Import, Update or Refresh.
 */
export function previewParts(preview, answer, load) {
  const choiceButton = (choice) => button(sentence(choice.meaning), () => answer([choice]));
  // The last choice of a doubt is what the preview has assumed.
  const doubts = preview.doubts.map((doubt) =>
    questionGroup(doubt, doubt.choices.slice(0, -1).map(choiceButton)),
  );
  const offers = preview.offers.map(choiceButton);
  const panel = schemaPanel(preview.labels, preview.relationships);
  const isFirstLoad = !preview.changes && !preview.unknown_changes;
  return [
    isFirstLoad
      ? h(
          "div",
          { class: "bar" },
          button("Import", () => load("Import"), { class: "primary" }),
        )
      : changesCard(preview, load),
    doubts.length + offers.length > 0 &&
      card("Optional choices", doubts, offers.length > 0 && h("div", { class: "bar" }, offers)),
    preview.notes.length > 0 &&
      card(
        "Notes",
        preview.notes.map((note) => h("p", {}, note)),
      ),
    preview.tables.map(tableCard),
    panel.size > 0 && panel.element,
  ];
}

const card = (title, ...parts) => h("section", { class: "card" }, h("h2", {}, title), parts);

function grid(label, head, rows) {
  const body = rows.map((cells) => h("tr", {}, cells));
  const table = h(
    "table",
    { "aria-label": label },
    h("thead", {}, h("tr", {}, head)),
    h("tbody", {}, body),
  );
  return h("div", { class: "sideways preview" }, table);
}

/** What the files would change in a graph that has such data, and the two ways to load them. */
function changesCard({ changes, unknown_changes: reason }, load) {
  const offer = (name, meaning, properties = {}) =>
    h(
      "div",
      { class: "bar" },
      button(name, () => load(name), properties),
      meaning,
    );
  let update = "Adds new rows and changes existing ones. Removes no row.";
  let refresh = "Makes the graph equal to the files, so it also removes the rows that they lack.";
  if (!changes) {
    const warning = h("p", { class: "warning" }, `The changes cannot be counted: ${reason}`);
    const offers = [offer("Update", update, { class: "primary" }), offer("Refresh", refresh)];
    return card("The graph has such data already", warning, offers);
  }
  const total = (name) => changes.rows.reduce((sum, row) => sum + row[name], 0);
  if (total("removed")) {
    const rows = counted(total("removed"), "row");
    update = `Adds and changes rows, and keeps the ${rows} that the files no longer have.`;
    refresh = `Adds and changes rows, and removes the ${rows} that the files no longer have.`;
  }
  if (changes.detached)
    refresh += ` That also deletes ${counted(changes.detached, "other relationship")} of their nodes.`;
  const isSame =
    !changes.problems.length && !(total("added") + total("changed") + total("removed"));
  const head = ["", ...COUNTS.map(sentence), "Changed properties"].map((name) => h("th", {}, name));
  const rows = changes.rows.map((row) => [
    h("th", { scope: "row" }, row.name),
    COUNTS.map((name) =>
      h("td", { class: row[name] ? name : "faint" }, row[name].toLocaleString()),
    ),
    h("td", {}, row.properties.join(", ")),
  ]);
  return card(
    isSame ? "The graph has all of these rows already" : "How the files differ from the graph",
    grid("Changes", head, rows),
    changes.rows.filter((row) => row.removed_sample.length > 0).map(removedSample),
    changes.problems.length > 0 &&
      h("pre", { class: "sideways warning" }, changes.problems.join("\n")),
    offer("Update", update, { class: "primary" }),
    offer("Refresh", refresh),
  );
}

/** Some of the nodes or relationships of one label or type whose rows the files no longer have. */
function removedSample({ name, removed, removed_sample: sample }) {
  const title = `${name} that the files no longer have`;
  const more = removed - sample.length;
  const lines = more > 0 ? [...sample, `and ${more.toLocaleString()} more`] : sample;
  return h(
    "div",
    { role: "group", "aria-label": title },
    h("p", {}, `${title}:`),
    h("pre", { class: "sideways" }, lines.join("\n")),
  );
}

function tableCard({ headline, columns, rows }) {
  const head = columns.map(({ name, use }) => h("th", {}, name, h("div", { class: "faint" }, use)));
  const cells = rows.map((row) => row.map((cell) => h("td", {}, cell)));
  return card(headline, grid(headline, head, cells));
}
