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

/** Lets the area of each node follow a number. A node without it is small. */
export function sizeBy(nodes, key) {
  const { share } = scaleOf(nodes, key);
  const range = RADIUS_MAX ** 2 - RADIUS_MIN ** 2;
  for (const node of nodes) node.radius = Math.sqrt(RADIUS_MIN ** 2 + range * (share(node) || 0));
}

/**
 * Colours nodes by a property: Floats on a scale, and each other value by itself. A node without it
 * is grey. Returns the legend, with {name, colour, count} for the most frequent values.
 */
export function colourBy(nodes, key) {
  for (const node of nodes) node.colour = COLOURS.grey;
  const having = nodes.filter((node) => propertyOf(node, key));
  if (having.some((node) => propertyOf(node, key).$type === "Float")) {
    const { low, high, share } = scaleOf(having, key);
    const shade = (part) => `hsl(${215 + 155 * part} 60% 44%)`;
    for (const node of having) if (share(node) >= 0) node.colour = shade(share(node));
    return [low, high].map((end, part) => ({ name: end.toPrecision(3), colour: shade(part) }));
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
