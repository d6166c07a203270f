// Values as the Query API's typed JSON has them: {$type, _value}.

/** A number as JavaScript has it. One that JavaScript would round, or that JSON lacks, stays text. */
function plainNumber(type, digits) {
  const fits = type === "Integer" ? Number.isSafeInteger : Number.isFinite;
  return fits(Number(digits)) ? Number(digits) : digits;
}

/** The value without types. */
export const plain = (typed) => untyped(typed, plainNumber);

/** The value without types, with `numberOf(type, digits)` in place of each number. */
function untyped({ $type: type, _value: value }, numberOf) {
  const plainMap = (map) =>
    Object.fromEntries(Object.entries(map).map(([key, item]) => [key, untyped(item, numberOf)]));
  switch (type) {
    case "Integer":
    case "Float":
      return numberOf(type, value);
    case "List":
    case "Path":
      return value.map((item) => untyped(item, numberOf));
    case "Map":
      return plainMap(value);
    case "Node":
      return {
        elementId: value._element_id,
        labels: value._labels,
        properties: plainMap(value._properties),
      };
    case "Relationship":
      return {
        elementId: value._element_id,
        startNodeElementId: value._start_node_element_id,
        endNodeElementId: value._end_node_element_id,
        type: value._type,
        properties: plainMap(value._properties),
      };
    case "Vector":
      return value.coordinates.map((digits) => numberOf("Float", digits));
    default:
      return value;
  }
}

/** A number that is shown with the digits that the server has sent. */
class Digits extends String {}

/** The value as indented JSON for the screen. A list of numbers, such as an embedding, is one line. */
export function jsonText(typed) {
  const exact = (_, digits) => (Number.isFinite(Number(digits)) ? new Digits(digits) : digits);
  const write = (value, indent) => {
    if (value instanceof Digits) return String(value);
    if (value === null || typeof value !== "object") return JSON.stringify(value);
    const isList = Array.isArray(value);
    if (isList && value.every((item) => item instanceof Digits)) return `[${value.join(", ")}]`;
    const inner = `${indent}  `;
    const lines = Object.entries(value).map(
      ([key, item]) => `\n${inner}${isList ? "" : `${JSON.stringify(key)}: `}${write(item, inner)}`,
    );
    const content = lines.length ? `${lines.join(",")}\n${indent}` : "";
    return isList ? `[${content}]` : `{${content}}`;
  };
  return write(untyped(typed, exact), "");
}

/** The typed form of a text, a whole number, or a list of these. A typed value stays as it is. */
export function toTyped(value) {
  if (Array.isArray(value)) return { $type: "List", _value: value.map(toTyped) };
  if (typeof value === "string") return { $type: "String", _value: value };
  return typeof value === "number" ? { $type: "Integer", _value: String(value) } : value;
}

/** Whether a string is an integer that fits in 64 bits. */
export const isInteger = (line) =>
  /^-?\d+$/.test(line) && BigInt.asIntN(64, BigInt(line)) === BigInt(line);

/** The value as text without quotes, for captions and searches. */
export function text(typed) {
  const { $type: type, _value: value } = typed;
  if (type === "Null") return "null";
  if (type === "String") return value;
  if (type === "Node") return `(${labels(value)}${properties(value)})`;
  if (type === "Relationship") return `[:${value._type}${properties(value)}]`;
  if (type === "Path") return value.map(text).join("–");
  if (type === "List") return `[${value.map(text).join(", ")}]`;
  if (type === "Map") return mapText(value);
  if (type === "Vector") return `[${value.coordinates.join(", ")}]`;
  return String(value);
}

export function shorten(line, length) {
  return line.length > length ? `${line.slice(0, length)}…` : line;
}

const labels = (node) => node._labels.map((label) => `:${label}`).join("");

function properties(entity) {
  return Object.keys(entity._properties).length ? ` ${mapText(entity._properties)}` : "";
}

function mapText(map) {
  const entries = Object.entries(map).map(([key, value]) => `${key}: ${text(value)}`);
  return `{${entries.join(", ")}}`;
}

/** A number with its noun, such as "1 node" or "3,500 nodes". */
export function counted(number, noun) {
  return `${number.toLocaleString()} ${noun}${number === 1 ? "" : "s"}`;
}

/** A length of time in a fitting unit, such as "3 min". */
export function duration(seconds) {
  if (seconds < 1) return `${(1000 * seconds).toFixed(seconds < 0.01 ? 1 : 0)} ms`;
  if (seconds < 10) return `${seconds.toFixed(1)} s`;
  if (seconds < 60) return `${Math.round(seconds)} s`;
  if (seconds < 3600) return `${Math.round(seconds / 60)} min`;
  return `${Math.round(seconds / 3600)} h`;
}

export function bytes(count) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let place = 0;
  while (count >= 1024 && place < units.length - 1) {
    count /= 1024;
    place += 1;
  }
  return `${count < 10 && place ? count.toFixed(1) : Math.round(count)} ${units[place]}`;
}
