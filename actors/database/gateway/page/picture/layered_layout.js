// A layered layout (Sugiyama, Tagawa and Toda), in which arrows point down unless they close a cycle.
//
// 1. Cycles and shortcuts are taken out (`hierarchy.js`).
// 2. Each node gets a layer below all its parents.
// 3. Sweeps sort each layer by the barycentres of its nodes' neighbours, which reduces crossings.
// 4. A layer that is too wide for the canvas is wrapped into several rows.
// 5. Nodes move towards their neighbours, and keep their order.
//
// Long links get no dummy nodes, which would make a dependency graph many times wider than the
// canvas. `link_routes.js` bends them around nodes instead.

import { hierarchyOf, transposed } from "./hierarchy.js";
import { components, halfWidth, largestRadius, neighbourLists, sum } from "./layout.js";

const NODE_GAP = 14;
const ROW_GAP = 8; // between the rows of a wrapped layer
const LAYER_GAP = { min: 20, max: 130 };
const SWEEPS = 12;
// Captions are readable at this zoom, so layers are not wrapped to reach a larger one.
const READABLE_SCALE = 0.8;

/** Has the arguments and the result of `arrange` in `layout.js`. */
export function* inLayers(nodes, links, width, height) {
  if (!nodes.length) return [];
  const { order, children } = hierarchyOf(nodes.length, links);
  const parents = transposed(children);
  const places = nodes.map((node) => ({ x: 0, y: 0, width: 2 * halfWidth(node) + NODE_GAP }));
  for (const [rank, index] of order.entries()) {
    const [above, below] = [parents, children].map((lists) => lists[index].map((i) => places[i]));
    Object.assign(places[index], { rank, above, below });
  }
  const groups = [];
  for (const members of components(neighbourLists(nodes.length, links))) {
    const layers = assignLayers(members.map((member) => places[member]));
    yield* reduceCrossings(layers);
    groups.push(layers);
  }
  const rowHeight = 2 * largestRadius(nodes) + ROW_GAP;
  for (const block of bestPacking(groups, rowHeight, width, height).blocks)
    yield* placeBlock(block);
  return places.map(({ x, y }) => ({ x, y }));
}

/** The layers of one connected component, from the top. */
function assignLayers(places) {
  places.sort((a, b) => a.rank - b.rank);
  const isTreeAlong = (side) => places.every((place) => place[side].length <= 1);
  if (isTreeAlong("below") && !isTreeAlong("above")) {
    // The arrows of this tree point to the parents, as REPORTS_TO does. Its root belongs on top.
    for (const place of places.reverse()) [place.above, place.below] = [place.below, place.above];
  }
  const layersOf = (others) => others.map((other) => other.layer);
  for (const place of places) place.layer = Math.max(-1, ...layersOf(place.above)) + 1;
  for (const place of places.toReversed()) {
    // Moving such a node down shortens more links than it lengthens.
    if (place.below.length > place.above.length)
      place.layer = Math.min(...layersOf(place.below)) - 1;
  }
  places.sort((a, b) => a.layer - b.layer);
  return [...Map.groupBy(places, (place) => place.layer).values()];
}

const widthOf = (row) => sum(row, (place) => place.width);
const barycentre = (place, others) =>
  others.length ? sum(others, (other) => other.x) / others.length : place.x;

function* reduceCrossings(layers) {
  // The first and the last sweep go down, which leaves a tree without crossings.
  for (let sweep = 0; sweep <= SWEEPS; sweep += 1) {
    const isUp = sweep % 2 === 1;
    for (const layer of isUp ? layers.toReversed() : layers) {
      for (const place of layer) {
        const others = isUp || !place.above.length ? [...place.below, ...place.above] : place.above;
        place.goal = barycentre(place, others);
      }
      layer.sort((a, b) => a.goal - b.goal);
      placeRow(layer, Infinity);
    }
    yield;
  }
}

/**
 * Puts the places of a row as near to their goals as their order and widths allow, within `width`
 * around 0. Places that would overlap move as one run (pooling of adjacent violators).
 */
function placeRow(row, width) {
  const runs = [];
  let used = 0;
  for (const place of row) {
    place.x = used + place.width / 2;
    used += place.width;
    const run = { count: 1, shift: place.goal - place.x };
    while (runs.length && runs.at(-1).shift > run.shift) {
      const { count, shift } = runs.pop();
      run.shift = (run.shift * run.count + shift * count) / (run.count + count);
      run.count += count;
    }
    runs.push(run);
  }
  const shifts = runs.flatMap(({ count, shift }) => Array(count).fill(shift));
  for (const [index, place] of row.entries())
    place.x += Math.max(Math.min(shifts[index], width / 2 - used), -width / 2);
}

/** The packing that lets the picture be largest, with any spare height put between the layers. */
function bestPacking(groups, rowHeight, width, height) {
  const packing = (widthMax, layerGap) => {
    const packed = pack(groups, widthMax, rowHeight, layerGap);
    const scale = Math.min(width / packed.width, height / packed.height);
    return { ...packed, widthMax, scale };
  };
  let best = packing(width / READABLE_SCALE, LAYER_GAP.min);
  for (let widthMax = best.widthMax; width / widthMax > best.scale; widthMax *= 1.08) {
    const wider = packing(widthMax, LAYER_GAP.min);
    if (wider.scale >= best.scale) best = wider;
  }
  const scale = Math.min(best.scale, 1.1);
  for (let gap = LAYER_GAP.min; gap <= LAYER_GAP.max; gap += 5) {
    const taller = packing(best.widthMax, gap);
    if (taller.scale >= scale) best = taller;
  }
  if (groups.length === 1) best.blocks[0].width = width / scale;
  return best;
}

/** Wraps the layers of each component, and puts the components side by side on shelves. */
function pack(groups, widthMax, rowHeight, layerGap) {
  let [left, top, right, bottom] = [0, 0, 0, 0];
  const blocks = groups.map((layers) => {
    const rows = [];
    let y = 0;
    for (const layer of layers) {
      const wrapped = wrapLayer(layer, widthMax);
      for (const places of wrapped) rows.push({ places, y: (y += rowHeight) });
      y += layerGap;
    }
    const width = Math.max(...rows.map(({ places }) => widthOf(places)));
    if (left + width > widthMax) [left, top] = [0, bottom];
    const block = { rows, left, top, width };
    [right, bottom] = [Math.max(right, left + width), Math.max(bottom, top + y)];
    left += width + NODE_GAP;
    return block;
  });
  return { blocks, width: right, height: bottom - layerGap };
}

/** Deals a layer out to rows, so that nodes which were side by side stay near each other. */
function wrapLayer(layer, widthMax) {
  const length = Math.min(Math.ceil(widthOf(layer) / widthMax), layer.length);
  const rows = Array.from({ length }, () => []);
  const widths = rows.map(() => 0);
  for (const place of layer) {
    const shortest = widths.indexOf(Math.min(...widths));
    rows[shortest].push(place);
    widths[shortest] += place.width;
  }
  return rows;
}

function* placeBlock({ rows, left, top, width }) {
  for (const { places } of rows) {
    // Spare width goes between the nodes, where long links can pass.
    const spare = Math.min((0.7 * (width - widthOf(places))) / places.length, width / 20);
    for (const place of places) place.width += spare;
  }
  for (let sweep = 0; sweep < SWEEPS; sweep += 1) {
    for (const { places } of sweep % 2 ? rows.toReversed() : rows) {
      for (const place of places) place.goal = barycentre(place, [...place.above, ...place.below]);
      placeRow(places, width);
    }
    yield;
  }
  for (const { places, y } of rows) {
    for (const place of places) Object.assign(place, { x: left + width / 2 + place.x, y: top + y });
  }
}
