// A layered layout (Sugiyama, Tagawa and Toda), in which arrows point right unless they close a
// cycle. Each layer is a column, so a long caption takes no room from the other nodes of its layer.
//
// 1. Cycles and shortcuts are taken out (`hierarchy.js`).
// 2. Each node gets a layer after all its parents.
// 3. Sweeps sort each layer by the barycentres of its nodes' neighbours, which reduces crossings.
// 4. Nodes move towards their neighbours, and keep their order.
// 5. The connected components are piled up, in as many piles as suit the canvas.
//
// Long links get no dummy nodes, which would make a dependency graph many times higher than the
// canvas. `link_routes.js` leads them between the nodes instead.

import { COLUMN_GAP, ROW_GAP, stack } from "./columns.js";
import { hierarchyOf, transposed } from "./hierarchy.js";
import { components, halfWidth, neighbourLists, SCALE_MAX, sum } from "./layout.js";

const SWEEPS = 12;
const COMPONENT_GAP = 16;
// On the screen, columns are at most this far apart, and rows get at most this much spare room.
const COLUMN_GAP_PX_MAX = 220;
const ROW_SCALE_MAX = 2.2;

/** Has the arguments and the result of `arrange` in `layout.js`. */
export function* inLayers(nodes, links, width, height) {
  if (!nodes.length) return [];
  const { order, children } = hierarchyOf(nodes.length, links);
  const parents = transposed(children);
  const places = nodes.map(({ radius, halfSpan }) => ({ x: 0, y: 0, radius, halfSpan }));
  for (const [rank, index] of order.entries()) {
    const [before, after] = [parents, children].map((lists) => lists[index].map((i) => places[i]));
    Object.assign(places[index], { rank, before, after });
  }
  const blocks = [];
  for (const members of components(neighbourLists(nodes.length, links))) {
    const layers = assignLayers(members.map((member) => places[member]));
    yield* reduceCrossings(layers);
    blocks.push({ layers, height: yield* placeRows(layers) });
  }
  placePiles(bestPiles(blocks, width, height), width, height);
  return places.map(({ x, y }) => ({ x, y }));
}

/** The layers of one connected component, from the left. */
function assignLayers(places) {
  places.sort((a, b) => a.rank - b.rank);
  const isTreeAlong = (side) => places.every((place) => place[side].length <= 1);
  if (isTreeAlong("after") && !isTreeAlong("before")) {
    // The arrows of this tree point to the parents, as REPORTS_TO does. Its root comes first.
    for (const place of places.reverse()) [place.before, place.after] = [place.after, place.before];
  }
  const layersOf = (others) => others.map((other) => other.layer);
  for (const place of places) place.layer = Math.max(-1, ...layersOf(place.before)) + 1;
  for (const place of places.toReversed()) {
    // Moving such a node to the right shortens more links than it lengthens.
    if (place.after.length > place.before.length)
      place.layer = Math.min(...layersOf(place.after)) - 1;
  }
  places.sort((a, b) => a.layer - b.layer);
  return [...Map.groupBy(places, (place) => place.layer).values()];
}

const heightOf = (layer) => sum(layer, (place) => 2 * place.radius + ROW_GAP);
const barycentre = (place, others) =>
  others.length ? sum(others, (other) => other.y) / others.length : place.y;

function* reduceCrossings(layers) {
  // The first and the last sweep go forward, which leaves a tree without crossings.
  for (let sweep = 0; sweep <= SWEEPS; sweep += 1) {
    const isBack = sweep % 2 === 1;
    for (const layer of isBack ? layers.toReversed() : layers) {
      for (const place of layer) {
        const usesAll = isBack || !place.before.length;
        place.goal = barycentre(place, usesAll ? [...place.after, ...place.before] : place.before);
      }
      layer.sort((a, b) => a.goal - b.goal);
      stack(layer, (place) => place.goal);
    }
    yield;
  }
}

/** Gives the places of a component their y, from 0 to the height of its fullest layer. Returns that. */
function* placeRows(layers) {
  const height = Math.max(...layers.map(heightOf));
  const keepInside = (layer) => {
    const room = height - heightOf(layer);
    let top = 0;
    for (const place of layer) {
      const highest = top + place.radius;
      place.y = Math.min(Math.max(place.y, highest), highest + room);
      top += 2 * place.radius + ROW_GAP;
    }
  };
  for (let sweep = 0; sweep < SWEEPS; sweep += 1) {
    for (const layer of sweep % 2 ? layers : layers.toReversed()) {
      stack(layer, (place) => barycentre(place, [...place.before, ...place.after]));
      keepInside(layer);
    }
    yield;
  }
  return height;
}

/**
 * Piles the components up to `heightMax`. The components of a pile share their columns. Returns the
 * piles, the size of the picture without the gaps between its columns, and the number of those.
 */
function pileUp(blocks, heightMax) {
  const piles = [];
  for (const block of blocks) {
    if (!piles.length || piles.at(-1).height + block.height > heightMax)
      piles.push({ blocks: [], widths: [], height: 0 });
    const pile = piles.at(-1);
    pile.blocks.push(block);
    pile.height += block.height + COMPONENT_GAP;
    for (const [number, layer] of block.layers.entries())
      pile.widths[number] = Math.max(
        pile.widths[number] ?? 0,
        ...layer.map((p) => 2 * halfWidth(p)),
      );
  }
  const widths = piles.flatMap((pile) => pile.widths);
  const height = Math.max(...piles.map((pile) => pile.height)) - COMPONENT_GAP;
  return { piles, width: sum(widths, (each) => each), height, gaps: widths.length - 1 };
}

/** The piles that let the picture be largest on the canvas, and that `scale`. */
function bestPiles(blocks, width, height) {
  let best = null;
  for (let heightMax = Math.max(...blocks.map((block) => block.height)); ; heightMax *= 1.1) {
    const piled = pileUp(blocks, heightMax);
    const wide = piled.width + piled.gaps * COLUMN_GAP.usual;
    const scale = Math.min(width / wide, height / piled.height, SCALE_MAX);
    if (!best || scale >= best.scale) best = { ...piled, scale };
    if (piled.piles.length === 1) return best;
  }
}

/** Sets the final places. Spare room on the canvas goes between the columns and the rows. */
function placePiles(best, width, height) {
  const spare = (width / best.scale - best.width) / Math.max(best.gaps, 1);
  const gap = Math.max(Math.min(spare, COLUMN_GAP_PX_MAX / best.scale), COLUMN_GAP.usual);
  const rowScale = Math.min(height / best.scale / best.height, ROW_SCALE_MAX);
  let left = 0;
  for (const { blocks, widths } of best.piles) {
    const middles = widths.map((each) => (left += each + gap) - gap - each / 2);
    let top = 0;
    for (const block of blocks) {
      for (const [number, layer] of block.layers.entries()) {
        for (const place of layer)
          [place.x, place.y] = [middles[number], (top + place.y) * rowScale];
      }
      top += block.height + COMPONENT_GAP;
    }
  }
}
