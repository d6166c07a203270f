// Layouts in which a node's place has a meaning: its depth in a tree, or its coordinates.
// They take and return what `arrange` in `layout.js` does, and no two nodes overlap.

import { components, largestRadius, neighbourLists, range, separate } from "./layout.js";
import { numberOf } from "./property_styles.js";

const AXES = [
  [/^(longitude|long|lon|lng)$/i, /^(latitude|lat)$/i],
  [/^x$/i, /^y$/i],
];

/** Puts the roots of each component on top, and every other node below the one that leads to it. */
export function* inLayers(nodes, links, width, height) {
  const neighbours = neighbourLists(nodes.length, links);
  const proper = links.filter(([start, end]) => start !== end);
  const [starts, ends] = [0, 1].map((side) => new Set(proper.map((link) => link[side])));
  const trees = components(neighbours).map((members) => {
    // Arrows may point to the children or to the parent. A tree has fewer roots than leaves.
    const [roots = [members[0]]] = [ends, starts]
      .map((side) => members.filter((member) => !side.has(member)))
      .filter((found) => found.length)
      .sort((a, b) => a.length - b.length);
    return layered(roots, neighbours);
  });
  yield;
  const area = trees.reduce((total, tree) => total + (tree.columns + 1) * tree.rows, 0);
  const columns = Math.max(
    Math.sqrt((2 * area * width) / height),
    ...trees.map((tree) => tree.columns),
  );
  const cells = [];
  let [left, top, bottom] = [0, 0, 0];
  for (const tree of trees) {
    if (left + tree.columns > columns) [left, top] = [0, bottom];
    for (const [member, { x, y }] of tree.cells) cells[member] = { x: left + x, y: top + y };
    [left, bottom] = [left + tree.columns + 0.5, Math.max(bottom, top + tree.rows)];
  }
  const across = Math.max(2 * largestRadius(nodes) + 12, Math.min(width / columns, 150));
  const down = Math.max(
    2 * largestRadius(nodes) + 70,
    (across * columns * height) / width / bottom,
  );
  return cells.map(({ x, y }, index) => ({
    x: x * across,
    y: y * down,
    radius: nodes[index].radius,
  }));
}

/** The column and row of each node of a component. */
function layered(roots, neighbours) {
  const cell = (y) => ({ x: 0, y, left: 0, columns: 1, children: [] });
  const cells = new Map(roots.map((root) => [root, cell(0)]));
  const above = { ...cell(-1), children: [...cells.values()] };
  let isTree = true;
  for (const [member, parent] of cells) {
    for (const other of neighbours[member]) {
      if (!cells.has(other)) parent.children.push(cells.set(other, cell(parent.y + 1)).get(other));
      else if (cells.get(other).y > parent.y) isTree = false;
    }
  }
  const all = [above, ...cells.values()];
  const layers = [...Map.groupBy(cells.values(), ({ y }) => y).values()];
  if (!isTree) {
    // A node with several parents belongs below none of them, so each layer is spread evenly.
    const columns = Math.max(...layers.map((layer) => layer.length));
    for (const layer of layers) {
      for (const [index, one] of layer.entries()) one.x = ((index + 0.5) * columns) / layer.length;
    }
    return { cells, columns, rows: layers.length };
  }
  for (const one of all.toReversed())
    one.columns = one.children.reduce((sum, child) => sum + child.columns, 0) || 1;
  for (const one of all) {
    one.x = one.left + one.columns / 2;
    let { left } = one;
    for (const child of one.children) [child.left, left] = [left, left + child.columns];
  }
  return { cells, columns: above.columns, rows: layers.length };
}

/** A node's first point, its longitude and latitude, or its x and y; null if it has none. */
export function coordinatesOf(node) {
  const point = Object.values(node.properties).find(({ $type }) => $type === "Point");
  const named = (name) =>
    numberOf(
      node,
      Object.keys(node.properties).find((key) => name.test(key)),
    );
  const pairs = point
    ? [/\((.*)\)/.exec(point._value)[1].split(" ").map(Number)]
    : AXES.map((names) => names.map(named));
  const pair = pairs.find((numbers) => numbers.every((number) => Math.abs(number) < 1e100));
  return pair ? { x: pair[0], y: pair[1] } : null;
}

/** Places nodes by their coordinates, with north on top, and the others in rows at the bottom. */
export function* byCoordinates(nodes, _links, width, height) {
  const points = nodes.map(coordinatesOf);
  const [across, down] = ["x", "y"].map((axis) => range(points.filter(Boolean), axis));
  const cell = 2 * largestRadius(nodes) + 12;
  // With much room between nodes, few have to leave their true places. A few keep their captions.
  const zoom = Math.max(
    (nodes.length > 300 ? 5 : 2.5) * cell * Math.sqrt(nodes.length / (width * height)),
    1,
  );
  const scale = zoom * Math.min(width / across.size, height / down.size);
  const places = nodes.map(({ radius }, index) => {
    const { x, y } = points[index] ?? {};
    return { x: (x - across.middle) * scale, y: (down.middle - y) * scale, radius };
  });
  const known = places.filter((_, index) => points[index]);
  yield;
  separate(known);
  const top = Math.max(0, ...known.map((place) => place.y)) + cell + 30 * zoom;
  const others = places.filter((_, index) => !points[index]);
  const columns = Math.min(Math.ceil((width * zoom) / cell), others.length);
  for (const [index, place] of others.entries()) {
    place.x = ((index % columns) - (columns - 1) / 2) * cell;
    place.y = top + Math.floor(index / columns) * cell;
  }
  return places;
}
