// Adds nodes to a picture without moving the nodes that are already there.
//
// Each new node takes the nearest free place on a spiral around a neighbour. A few new nodes fill
// gaps. Many keep their distance from the earlier nodes, so that the earlier picture stays legible.

import { Grid, gapBetween, halfWidth, range, separate, spiral } from "./layout.js";

const FEW_NODES = 12;
const GAP = { few: 40, amongMany: 10, aroundMany: 80 };

/** Returns a place for each node. The nodes in the set `placed` keep theirs. */
export function* extend(nodes, links, placed) {
  const places = nodes.map((node) => {
    const { x, y, radius } = node;
    return { x, y, radius, isOld: placed.has(node), neighbours: [] };
  });
  const old = places.filter((place) => place.isOld);
  separate(old); // nodes may have grown, or come back from hiding
  for (const [start, end] of links) {
    places[start].neighbours.push(places[end]);
    places[end].neighbours.push(places[start]);
  }

  const areFew = places.length - old.length <= FEW_NODES;
  const gapTo = (other) => (areFew ? GAP.few : other.isOld ? GAP.aroundMany : GAP.amongMany);
  const grid = new Grid(2 * Math.max(...places.map(halfWidth)) + GAP.aroundMany);
  for (const place of old) grid.add(place);
  const middle = { x: range(old, "x").middle, y: range(old, "y").middle };

  function* putNear(anchor, place) {
    // The search for the next neighbour resumes where this one ends.
    for (let step = anchor.tried ?? 1; ; step += 1) {
      const { x, y } = spiral(step, 12);
      place.x = anchor.x + x * 1.6; // the canvas is wider than high
      place.y = anchor.y + y;
      const isClear = (other) => gapBetween(place, other) >= gapTo(other);
      anchor.tried = step;
      if (grid.near(place).every(isClear)) return grid.add(place);
      if (step % 200 === 0) yield;
    }
  }

  const waiting = new Set(places.filter((place) => !place.isOld));
  function* growFrom(anchors) {
    for (const anchor of anchors) {
      for (const place of anchor.neighbours) {
        if (!waiting.delete(place)) continue;
        yield* putNear(anchor, place);
        anchors.push(place);
      }
    }
  }
  yield* growFrom(old);
  for (const unconnected of waiting) {
    waiting.delete(unconnected);
    yield* putNear(middle, unconnected);
    yield* growFrom([unconnected]);
  }
  return places.map(({ x, y }) => ({ x, y }));
}
