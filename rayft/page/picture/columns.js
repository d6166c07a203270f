// Keeps the nodes of a layered picture in columns, while the user adds, drags and resizes them.
//
// The nodes of a column share their x. Nothing stands between two columns, and two nodes of one
// column are always apart. `link_routes.js` relies on both to lead each link around all nodes.

import { halfWidth } from "./layout.js";

export const ROW_GAP = 6;
// Columns are first placed at least `usual` apart. Wider nodes may later reduce that to `min`.
export const COLUMN_GAP = { min: 44, usual: 80 };

/** The columns from left to right. Each has its `x`, its `half` width, and its `nodes` from the top. */
export function columnsOf(nodes) {
  return [...Map.groupBy(nodes, (node) => node.x)]
    .map(([x, members]) => ({
      x,
      half: Math.max(...members.map(halfWidth)),
      nodes: members.sort((a, b) => a.y - b.y),
    }))
    .sort((a, b) => a.x - b.x);
}

/** Moves nodes into columns. Nodes that already stand in columns, with enough room, do not move. */
export function alignColumns(nodes) {
  const kept = [];
  for (const column of columnsOf(nodes).sort((a, b) => b.nodes.length - a.nodes.length)) {
    const host = kept.find(({ x, half }) => Math.abs(x - column.x) < half + column.half);
    if (host) for (const node of column.nodes) node.x = host.x;
    else kept.push(column);
  }
  let free = -Infinity;
  for (const column of columnsOf(nodes)) {
    const x = Math.max(column.x, free + column.half);
    free = x + column.half + COLUMN_GAP.min;
    for (const node of column.nodes) node.x = x;
    stack(column.nodes, (node) => node.y);
  }
}

/**
 * Puts the nodes of a column as near to their goals as their order and sizes allow. Nodes that
 * would overlap move as one run (pooling of adjacent violators).
 */
export function stack(nodes, goalOf) {
  const runs = [];
  let used = 0;
  const packed = nodes.map((node) => {
    const [goal, y] = [goalOf(node), used + node.radius];
    used += 2 * node.radius + ROW_GAP;
    const run = { count: 1, shift: goal - y };
    while (runs.length && runs.at(-1).shift > run.shift + 1e-6) {
      const { count, shift } = runs.pop();
      run.shift = (run.shift * run.count + shift * count) / (run.count + count);
      run.count += count;
    }
    runs.push(run);
    return { goal, y };
  });
  const runOf = runs.flatMap((run) => Array(run.count).fill(run));
  for (const [index, { goal, y }] of packed.entries())
    nodes[index].y = runOf[index].count > 1 ? y + runOf[index].shift : goal;
}

/**
 * Has the arguments and the result of `extend` in `incremental_layout.js`. A new node takes the
 * nearest free place in the column before or after its neighbour, as the arrow between them demands.
 */
export function* extendColumns(nodes, links, placed) {
  const places = nodes.map(({ x, y, radius, halfSpan }) => ({ x, y, radius, halfSpan, sides: [] }));
  const old = places.filter((_, index) => placed.has(nodes[index]));
  alignColumns(old); // nodes may have grown, or come back from hiding
  const waiting = new Set(places.filter((_, index) => !placed.has(nodes[index])));
  const pairs = links.map((link) => link.map((index) => places[index]));
  const steps = pairs.filter((pair) => !pair.some((end) => waiting.has(end)));
  const pointsLeft = steps.some(([a, b]) => b.x < a.x) && steps.every(([a, b]) => b.x <= a.x);
  for (const [start, end] of pairs) {
    start.sides.push([end, pointsLeft ? -1 : 1]);
    end.sides.push([start, pointsLeft ? 1 : -1]);
  }
  const columns = columnsOf(old);
  const newHalf = Math.max(0, ...[...waiting].map(halfWidth));
  const columnBeside = (place, side) => {
    const index = columns.findIndex(({ x }) => x === place.x);
    if (columns[index + side]) return columns[index + side];
    const x = place.x + side * (columns[index].half + 2 * COLUMN_GAP.usual + newHalf);
    const added = { x, half: newHalf, nodes: [] };
    columns.splice(side > 0 ? columns.length : 0, 0, added);
    return added;
  };
  const put = (place, column, goal) => {
    const { y, index } = nearestFree(column.nodes, goal, place.radius + ROW_GAP);
    column.nodes.splice(index, 0, Object.assign(place, { x: column.x, y }));
  };
  function* growFrom(anchors) {
    for (const anchor of anchors) {
      for (const [place, side] of anchor.sides) {
        if (!waiting.delete(place)) continue;
        put(place, columnBeside(anchor, side), anchor.y);
        anchors.push(place);
        yield;
      }
    }
  }
  yield* growFrom(old);
  for (const unconnected of waiting) {
    waiting.delete(unconnected);
    put(unconnected, columns[0], columns[0].nodes.at(-1).y + 1);
    yield* growFrom([unconnected]);
  }
  return places.map(({ x, y }) => ({ x, y }));
}

/**
 * The height nearest to `goal` that is `clearance` away from all nodes of a column, and the `index`
 * of the first node below it.
 */
export function nearestFree(nodes, goal, clearance) {
  const spaceBefore = (index) => ({
    top: index ? nodes[index - 1].y + nodes[index - 1].radius + clearance : -Infinity,
    bottom: index < nodes.length ? nodes[index].y - nodes[index].radius - clearance : Infinity,
  });
  let [first, end] = [0, nodes.length];
  while (first < end) {
    const middle = (first + end) >> 1;
    if (nodes[middle].y < goal) first = middle + 1;
    else end = middle;
  }
  const [above, below] = [-1, 1].map((step) => {
    for (let index = step > 0 ? first : Math.max(first - 1, 0); ; index += step) {
      const { top, bottom } = spaceBefore(index);
      if (top <= bottom + 1e-6) return { y: Math.min(Math.max(goal, top), bottom), index };
    }
  });
  return Math.abs(above.y - goal) < Math.abs(below.y - goal) ? above : below;
}
