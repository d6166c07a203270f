// Results as files.

import { plain, text } from "../client/values.js";
import { download } from "../common/dom.js";

// A larger export would not fit into the browser's memory.
const ROWS_MAX = 1_000_000;
// A spreadsheet takes such a text for a formula, and would run it.
const FORMULA = /^[=+\-@\t\r]/;

function cell(value) {
  let line = value.$type === "Null" ? "" : text(value);
  if (value.$type !== "Integer" && value.$type !== "Float" && FORMULA.test(line)) line = `'${line}`;
  return /[",\r\n]/.test(line) ? `"${line.replaceAll('"', '""')}"` : line;
}

export function csv(fields, rows) {
  const head = fields.map((field) => cell({ $type: "String", _value: field }));
  return [head, ...rows.map((row) => row.map(cell))]
    .map((line) => `${line.join(",")}\r\n`)
    .join("");
}

export function json(fields, rows) {
  const objects = rows.map((row) =>
    Object.fromEntries(fields.map((field, place) => [field, plain(row[place])])),
  );
  return JSON.stringify(objects, null, 2);
}

/** Reads the rest of a result, up to a limit, and saves it as "csv" or "json". */
export async function save(result, format) {
  await result.read(ROWS_MAX);
  const data = { csv, json }[format](result.fields, result.rows);
  download(`result.${format}`, new Blob([data], { type: `text/${format};charset=utf-8` }));
}
