// Corrects one property of a node or relationship, and keeps its type.
//
// One statement compares the stored value with the one that the user saw, and sets the new one.
// Such a statement is serializable, so it never overwrites what somebody else has written meanwhile.

import { perform } from "../client/actions.js";
import { finished, readAll } from "../client/api.js";
import { quoted } from "../client/cypher.js";
import { isInteger, shorten, text } from "../client/values.js";
import { h } from "../common/dom.js";
import { withLineEnds } from "./line_ends.js";

/** Dispatches "corrected" with the `detail` {database, id, labels, properties} of an entity. */
export const corrections = new EventTarget();

// The maximum size of an editable list or map. Each item gets an input field.
const ITEMS_MAX = 30;
const hasOffset = (line) => /:.*(Z|[+-]\d\d:\d\d(:\d\d)?)$/.test(line);
const isFloat = (line) =>
  /^(NaN|-?Infinity)$/.test(line) || (/^[\d.e+-]+$/i.test(line) && Number.isFinite(Number(line)));
// The server validates the other types. Time zones are checked here, because the server would read
// a missing zone as UTC.
const FORMS = {
  Integer: [isInteger, "a whole number of 64 bits, such as 42"],
  Float: [isFloat, "a number, such as 4.2"],
  Time: [hasOffset, "a time with an offset, such as 12:30+01:00"],
  OffsetDateTime: [hasOffset, "a time with an offset, such as 2026-01-31T12:30+01:00"],
  ZonedDateTime: [
    (line) => line.endsWith("]"),
    "a time with a zone, such as 2026-01-31T12:30[Europe/Paris]",
  ],
};

/** Whether the dialog has fields for a typed value. */
export function isCorrectable({ $type, _value }) {
  if ($type !== "List" && $type !== "Map") return ["string", "boolean"].includes(typeof _value);
  const items = Object.values(_value);
  return items.length > 0 && items.length <= ITEMS_MAX && items.every(isCorrectable);
}

/** The fields for a typed value. `read()` returns what they hold, or raises an error for the user. */
function fieldsOf(name, { $type, _value }) {
  if ($type === "List" || $type === "Map") {
    const parts = Object.entries(_value).map(([key, item]) => ({
      key,
      ...fieldsOf(`${name}[${key}]`, item),
    }));
    const items = () =>
      $type === "List"
        ? parts.map((part) => part.read())
        : Object.fromEntries(parts.map((part) => [part.key, part.read()]));
    return {
      elements: parts.map((part) => part.elements),
      read: () => ({ $type, _value: items() }),
    };
  }
  const isLong = $type === "String" && /[\r\n]|.{60}/.test(_value);
  const input =
    $type === "Boolean"
      ? h("select", {}, h("option", {}, "true"), h("option", {}, "false"))
      : isLong
        ? h("textarea", { rows: 6 })
        : h("input");
  input.value = String(_value);
  const content = () => {
    if ($type === "Boolean") return input.value === "true";
    if ($type === "String") return withLineEnds(input.value, _value);
    const [isValid, form] = FORMS[$type] ?? [];
    if (isValid?.(input.value.trim()) === false)
      throw new Error(`Nothing was saved: ${name} must be ${form}.`);
    return input.value.trim();
  };
  return {
    elements: h("label", { class: "field" }, `${name} (${$type})`, input),
    read: () => ({ $type, _value: content() }),
  };
}

/** Asks for a new value and saves it. `entity` and `corrections` get the properties that it reads. */
export function correct(entity, key, database) {
  const { id, labels } = entity;
  const title = entity.caption ?? entity.type;
  const match = `MATCH ${entity.labels ? "(e)" : "()-[e]->()"} WHERE elementId(e) = $id`;
  const stored = `e.${quoted(key)}`;
  // NaN is the one value that differs from itself.
  const isUnchanged = `valueType(${stored}) = valueType($old) AND (${stored} = $old OR ${stored} <> ${stored} AND $old <> $old)`;
  const old = entity.properties[key];
  const { elements, read } = fieldsOf(key, old);
  const save = async () => {
    const statement = `${match} AND ${isUnchanged} SET ${stored} = $value RETURN e`;
    const { rows } = await finished(statement, { id, old, value: read() }, { database });
    const [row] = rows.length ? rows : await readAll(`${match} RETURN e`, { id }, { database });
    if (!row)
      throw new Error(
        `Nothing was saved: this ${entity.labels ? "node" : "relationship"} has been deleted meanwhile.`,
      );
    entity.properties = row[0]._value._properties;
    const detail = { database, id, labels, properties: entity.properties };
    corrections.dispatchEvent(new CustomEvent("corrected", { detail }));
    if (rows.length)
      return `Saved: ${key} of ${title} is now ${shorten(text(entity.properties[key]), 200)}.`;
    const change = Object.hasOwn(entity.properties, key)
      ? `changed to ${shorten(text(entity.properties[key]), 200)}`
      : "removed";
    throw new Error(
      `Nothing was saved: ${key} has meanwhile been ${change}. Cancel, and look at it again.`,
    );
  };
  return perform({
    database,
    question: `Correct ${title}`,
    verb: "Save",
    fields: elements,
    doing: `Saving ${key} of ${title}`,
    work: save,
  });
}
