// The colours and sizes that the nodes of one picture take from a property.

import { text } from "../client/values.js";
import { COLOURS } from "./label_styles.js";

const PALETTE = Object.values(COLOURS).filter((code) => code !== COLOURS.grey);
const [RADIUS_MIN, RADIUS_MAX] = [18, 56];

const propertyOf = ({ properties }, key) =>
  Object.hasOwn(properties, key) ? properties[key] : null;

/** A node's property as a finite number; NaN if it is none. */
export function numberOf(node, key) {
  const { $type, _value } = propertyOf(node, key) ?? {};
  return ($type === "Integer" || $type === "Float") && Number.isFinite(Number(_value))
    ? Number(_value)
    : NaN;
}

/** The lowest and highest number of a property, and where a node lies between them, from 0 to 1. */
function scaleOf(nodes, key) {
  const numbers = nodes.map((node) => numberOf(node, key)).filter(Number.isFinite);
  const [low, high] = [Math.min(...numbers), Math.max(...numbers)];
  return { low, high, share: (node) => (numberOf(node, key) - low) / (high - low || 1) };
}

/** Scales each node's area by a numeric property. A node without the property is small. */
export function sizeBy(nodes, key) {
  const { share } = scaleOf(nodes, key);
  const range = RADIUS_MAX ** 2 - RADIUS_MIN ** 2;
  for (const node of nodes) node.radius = Math.sqrt(RADIUS_MIN ** 2 + range * (share(node) || 0));
}

/** Whether a property looks like an amount. Integers that often repeat count as categories. */
export function suitsScale(nodes, key) {
  const having = nodes.filter((node) => !Number.isNaN(numberOf(node, key)));
  const distinct = new Set(having.map((node) => numberOf(node, key))).size;
  return (
    having.some((node) => propertyOf(node, key).$type === "Float") ||
    distinct > Math.min(2 * Math.sqrt(having.length), 0.7 * having.length)
  );
}

/**
 * Colours nodes by a property: numbers on a scale, or else each value by itself. A node without it
 * is grey. Returns the legend, with {name, colour, count} for the most frequent values.
 */
export function colourBy(nodes, key, isScale) {
  for (const node of nodes) node.colour = COLOURS.grey;
  const having = nodes.filter((node) => propertyOf(node, key));
  if (isScale && having.some((node) => !Number.isNaN(numberOf(node, key)))) {
    const { low, high, share } = scaleOf(having, key);
    const shade = (part) => `oklch(55% ${0.11 + 0.07 * part} ${235 + 160 * part})`;
    for (const node of having) if (share(node) >= 0) node.colour = shade(share(node));
    const digits =
      high - low >= 100 ? { maximumFractionDigits: 0 } : { maximumSignificantDigits: 6 };
    return (low < high ? [0, 0.5, 1] : [0]).map((part) => ({
      name: (low + part * (high - low)).toLocaleString(undefined, digits),
      colour: shade(part),
    }));
  }
  const groups = [...Map.groupBy(having, (node) => text(propertyOf(node, key)))];
  return groups
    .sort(([, a], [, b]) => b.length - a.length)
    .map(([name, members], rank) => {
      const colour = PALETTE[rank] ?? `hsl(${rank * 137.5} 55% 34%)`; // the golden angle
      for (const node of members) node.colour = colour;
      return { name, colour, count: members.length };
    })
    .slice(0, PALETTE.length);
}
