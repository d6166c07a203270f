// One result: as a graph, a table, a chart, JSON or a plan, with what is known of it, and files to save.

import { exported } from "../client/api.js";
import { counted, jsonText } from "../client/values.js";
import { button, download, fill, fullScreenButton, h, tabs } from "../common/dom.js";
import { resultTable } from "../common/table.js";
import { Explorer } from "../graph/explorer.js";
import { CHART_ROWS_MAX, chartColumns, chartView } from "./chart.js";
import { Corrections } from "./corrections.js";
import { planTree } from "./plan.js";

const ROWS_AT_FIRST = 1_000;
const JSON_ROWS_AT_FIRST = 50;
// More rows would not fit into the browser's memory.
const SAVED_ROWS_MAX = 1_000_000;
const OUTDATED =
  "You have corrected a value since. Whole nodes and relationships have it here. All other values are from before the correction: run the query again to renew them.";

/**
 * The element for `result`, whose first rows took `milliseconds`.
 * Once `signal` has ended the query, the element keeps the rows that were read.
 * It takes the events "corrected" of `graph/correction.js`.
 */
export async function resultView(result, milliseconds, signal) {
  await result.read(ROWS_AT_FIRST + 1); // one more tells whether there are more
  const status = h("p", { class: "status", role: "status" });
  const corrections = new Corrections(result);
  const showStatus = () =>
    fill(
      status,
      outcome(result, milliseconds),
      corrections.leavesOldValues && h("span", { class: "warning" }, OUTDATED),
    );
  signal.addEventListener("abort", () => {
    result.isClosed ||= !result.complete;
    showStatus();
  });
  const kept = new Map(); // the views that have been shown, by name
  const panel = graphOf(result, showStatus);
  const plan = result.summary?.profiledQueryPlan ?? result.summary?.queryPlan;
  const columns = chartColumns(result);
  const views = {
    ...(plan && { Plan: () => planTree(plan) }),
    ...(panel.size && { Graph: () => panel.element }),
    ...(result.fields.length && { Table: () => resultTable(result, showStatus) }),
    ...(columns && { Chart: () => chartOf(result, columns, showStatus) }),
    ...(result.fields.length && { JSON: () => jsonView(result, showStatus) }),
  };
  showStatus();
  const element = h("section", { class: "result", "aria-label": "Result" }, status);
  if (!Object.keys(views).length) return element;

  const place = h("div", { class: "shown", role: "tabpanel" });
  let chosenView = "";
  const choose = (name) => {
    chosenView = name;
    if (!kept.has(name)) kept.set(name, views[name]());
    fill(place, kept.get(name));
  };
  const row = tabs(Object.keys(views), choose, "Views of the result");
  row.choose(Object.keys(views)[0]);
  element.addEventListener("corrected", (event) => {
    const { detail } = /** @type {CustomEvent} */ (event);
    if (detail.database !== result.database) return;
    if (panel.model.correct(detail)) panel.restyle();
    if (corrections.add(detail)) {
      kept.clear();
      if (chosenView !== "Graph") choose(chosenView);
    }
    showStatus();
  });
  const saveAs = async (format) => {
    const remark = (kind, sentence) => {
      showStatus();
      if (sentence) status.append(h("span", { class: kind }, sentence));
    };
    remark("faint", "Saving…");
    for (const file of files) file.disabled = true;
    try {
      await result.read(SAVED_ROWS_MAX);
      const rows = result.rows.slice();
      download(`result.${format}`, await exported(format, result.fields, rows));
      remark(
        "warning",
        !result.isWhole && `The file has only the first ${counted(rows.length, "row")}.`,
      );
    } catch (error) {
      remark("error", `Nothing was saved. ${error.message}`);
    }
    for (const file of files) file.disabled = false;
  };
  const files = ["csv", "json", "xlsx"].map((format) =>
    button(`↓ ${format.toUpperCase()}`, () => saveAs(format), {
      "aria-label": `Save as ${format.toUpperCase()}`,
      title: `Save all rows as ${format.toUpperCase()}`,
    }),
  );
  const buttons = h(
    "div",
    { class: "bar end" },
    result.fields.length > 0 && files,
    fullScreenButton(() => element),
  );
  element.prepend(h("div", { class: "bar" }, row.element, buttons), place);
  return element;
}

/** Whether there are rows beyond the first `count`, and whether they can be had. */
function rowsAfter(result, count) {
  const canRead = result.rows.length > count || !result.complete;
  return { exist: canRead || result.isClosed, canRead };
}

/** A panel with the nodes and relationships of the first rows, which can ask for further rows. */
function graphOf(result, onRead) {
  let given = 0;
  const give = (count) => {
    panel.add(result.rows.slice(given, count));
    given = Math.min(count, result.rows.length);
  };
  const load = async () => {
    await result.read(2 * given + 1);
    give(2 * given);
    onRead();
  };
  const remainder = () => {
    const { exist, canRead } = rowsAfter(result, given);
    const text = `The picture is of the first ${counted(given, "row")}, and the result has more.`;
    return exist ? { text, load: canRead ? load : undefined } : null;
  };
  const panel = new Explorer(result.database, { remainder });
  give(ROWS_AT_FIRST);
  if (panel.size) panel.show();
  return panel;
}

function chartOf(result, columns, onRead) {
  const element = h("div", { class: "rows", "aria-busy": "true" });
  result.read(CHART_ROWS_MAX + 1).finally(() => {
    fill(element, chartView(result, columns));
    element.ariaBusy = null;
    onRead();
  });
  return element;
}

function jsonView(result, onRead) {
  const notes = h("div", { class: "notes" });
  const code = h("pre");
  const show = async (count) => {
    await result.read(count + 1);
    const rows = result.rows.slice(0, count);
    const { exist, canRead } = rowsAfter(result, count);
    const more = canRead && button("Show more", () => show(2 * count), { class: "link" });
    fill(notes, exist && h("p", {}, `These are the first ${counted(rows.length, "row")}.`, more));
    const mapOf = (row) => ({
      $type: "Map",
      _value: Object.fromEntries(result.fields.map((field, place) => [field, row[place]])),
    });
    code.textContent = jsonText({ $type: "List", _value: rows.map(mapOf) });
    onRead();
  };
  show(JSON_ROWS_AT_FIRST);
  const box = h(
    "div",
    { class: "scroll", tabindex: "0", role: "region", "aria-label": "JSON" },
    code,
  );
  return h("div", { class: "rows" }, notes, box);
}

function outcome(result, milliseconds) {
  const { summary, rows, fields, error } = result;
  // "1,000+": one more has been read, and nobody knows how many follow.
  const count =
    summary || error ? counted(result.count, "row") : `${(rows.length - 1).toLocaleString()}+ rows`;
  const facts = [
    fields.length > 0 && count,
    fields.length > 1 && counted(fields.length, "column"),
    ...changes(summary?.counters),
    `${Math.round(milliseconds).toLocaleString()} ms`,
  ];
  const warnings = (summary?.notifications ?? []).map((note) =>
    note.category === "UNRECOGNIZED" ? note.description : `${note.title} ${note.description}`,
  );
  if (result.isClosed)
    warnings.push(
      `The further rows were not kept, only the first ${rows.length.toLocaleString()}.`,
    );
  return [
    h("span", {}, facts.filter(Boolean).join(" · ")),
    warnings.map((warning) => h("span", { class: "warning" }, warning)),
    error && h("span", { class: "error" }, error.message),
  ];
}

/** "nodes created: 2", from the counters of the API. */
function changes(counters = {}) {
  const changed = Object.entries(counters).filter(
    ([, count]) => typeof count === "number" && count,
  );
  return changed.map(([name, count]) => {
    const words = name.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
    return `${words}: ${count.toLocaleString()}`;
  });
}
