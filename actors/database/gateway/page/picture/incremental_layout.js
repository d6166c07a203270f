// Adds nodes to a picture without moving the nodes that are already there.
//
// Each new node takes the nearest free place on a spiral around a neighbour. A few new nodes fill
// gaps. Many keep their distance from the earlier nodes, so that the earlier picture stays legible.

import { Grid, gapBetween, halfWidth, largestRadius, range, separate, spiral } from "./layout.js";

const FEW_NODES = 12;
const GAP = { few: 40, amongMany: 10, aroundMany: 80 };

/**
 * Returns a place for each node. The nodes in the set `placed` keep theirs. With `isLayered`, a
 * new node goes above or below its neighbour, as the arrow between them demands.
 */
export function* extend(nodes, links, placed, isLayered) {
  const places = nodes.map((node) => {
    const { x, y, radius, stretch } = node;
    return { x, y, radius, stretch, isOld: placed.has(node), sides: new Map() };
  });
  const old = places.filter((place) => place.isOld);
  separate(old); // nodes may have grown, or come back from hiding
  const pairs = links.map((link) => link.map((index) => places[index]));
  const slopes = pairs.filter(([a, b]) => a.isOld && b.isOld).map(([a, b]) => b.y - a.y);
  const pointsUp = slopes.some((slope) => slope < 0) && slopes.every((slope) => slope <= 0);
  const down = isLayered ? (pointsUp ? -1 : 1) : 0;
  for (const [start, end] of pairs) {
    start.sides.set(end, down);
    end.sides.set(start, -down);
  }

  const areFew = places.length - old.length <= FEW_NODES;
  const gapTo = (other) => (areFew ? GAP.few : other.isOld ? GAP.aroundMany : GAP.amongMany);
  const grid = new Grid(2 * Math.max(...places.map(halfWidth)) + GAP.aroundMany);
  for (const place of old) grid.add(place);
  const rowHeight = isLayered ? 2 * largestRadius(places) + GAP.amongMany + 1 : 1;
  const middle = { x: range(old, "x").middle, y: range(old, "y").middle };

  // `side` is 1 for below the anchor, -1 for above it, and 0 for anywhere.
  function* putNear(anchor, place, side) {
    anchor.tried ??= {}; // the search for the next neighbour resumes where this one ends
    for (let step = anchor.tried[side] ?? 1; ; step += 1) {
      const { x, y } = spiral(step, 12);
      place.x = anchor.x + x * (isLayered ? 1.2 : 1.6); // the canvas is wider than high
      place.y = Math.round((anchor.y + (side ? side * Math.abs(y) : y)) / rowHeight) * rowHeight;
      const isClear = (other) => gapBetween(place, other) >= gapTo(other);
      const isOnSide = !side || side * (place.y - anchor.y) >= rowHeight;
      anchor.tried[side] = step;
      if (isOnSide && grid.near(place).every(isClear)) return grid.add(place);
      if (step % 200 === 0) yield;
    }
  }

  const waiting = new Set(places.filter((place) => !place.isOld));
  function* growFrom(anchors) {
    for (const anchor of anchors) {
      for (const [place, side] of anchor.sides) {
        if (!waiting.delete(place)) continue;
        yield* putNear(anchor, place, side);
        anchors.push(place);
      }
    }
  }
  yield* growFrom(old);
  for (const unconnected of waiting) {
    waiting.delete(unconnected);
    yield* putNear(middle, unconnected, 0);
    yield* growFrom([unconnected]);
  }
  return places.map(({ x, y }) => ({ x, y }));
}
