// Places the nodes of a picture so that they fill a rectangle and never overlap.
//
// 1. Each connected component gets a part of the rectangle, by its number of nodes, with a margin.
// 2. Within a component, distances in the picture are made to resemble distances in the graph
//    (Zheng, Pawar and Goodman, "Graph Drawing by Stochastic Gradient Descent").
// 3. The component is stretched over its part, and evened out as far as its nodes need room.
// 4. Nodes push each other apart. A node that still touches another goes to the nearest free place.
// 5. In a small picture, nodes shrink and move to leave room for the types (`type_room.js`).
//
// Nothing here knows of the page, and the same graph always gives the same picture. A place is
// {x, y, radius}, a link is a pair of indexes of places, and a box is {x, y, width, height} with
// x and y at its middle. In a layered picture a place is a capsule: a circle whose halves are each
// moved sideways by `halfSpan`. A link may have a third item: the pixels that its type needs.

import { makeRoomForTypes } from "./type_room.js";

export const GAP = 6; // the least distance between two circles
export const SCALE_MAX = 1.25;
// With more nodes than these, the steps that compare each node with everything are left out.
const CAREFUL_NODES_MAX = 300;
const CAREFUL_LINKS_MAX = 200;
// How many pairs of nodes step 2 may move in all, and in how many rounds at least and at most.
const PAIR_MOVES = 20e6;
const ROUNDS = [6, 60];
// More nodes have no room for captions, so they shrink further, and their relationships show.
const CAPTIONED_NODES_MAX = 400;
// A picture up to this size leaves room for types, but keeps the scale at which captions fit.
const TYPED = { nodesMax: 60, linksMax: 80, scaleMin: 0.76 };
const ASPECT_RATIO_MAX = 3; // how much more one axis is stretched than the other

/**
 * Returns a place for each of `nodes` ({radius}, and x and y if it had a place before), for a
 * canvas of `width` and `height`. It yields often, so that the caller can let the browser work.
 */
export function* arrange(nodes, links, width, height) {
  const places = nodes.map(({ radius }) => ({ x: 0, y: 0, radius }));
  if (!places.length) return places;
  const neighbours = neighbourLists(places.length, links);
  const isTyped =
    places.length <= TYPED.nodesMax && links.length <= TYPED.linksMax && links[0]?.[2];
  const scale = Math.min(
    scaleFor(places, width, height),
    isTyped ? scaleForTypes(places, links, width * height) : Infinity,
  );
  const box = { x: 0, y: 0, width: width / scale, height: height / scale };
  const cell = Math.sqrt((box.width * box.height) / places.length);
  const groups = components(neighbours);
  const parts = new Map(); // the box that each place stays in
  for (const [members, whole] of divide(groups, box)) {
    const own = members.map((member) => places[member]);
    const part = groups.length > 1 ? withMargin(whole, own, cell) : whole;
    for (const place of own) parts.set(place, part);
    const points = yield* stressLayout(members, neighbours);
    turn(points, part);
    mirrorLike(
      points,
      members.map((member) => nodes[member]),
    );
    spread(points, own, part);
  }
  const wanted = Math.min((places.length > CAPTIONED_NODES_MAX ? 0.3 : 0.6) * cell, 130);
  for (let round = 0; round < 40; round += 1) {
    if (links.length <= CAREFUL_LINKS_MAX && round < 30) stepOffLinks(places, links);
    pushApart(places, wanted);
    for (const place of places) keepInside(place, parts.get(place));
    yield;
  }
  if (isTyped && scale >= TYPED.scaleMin) {
    const scaled = links.map(([a, b, pixels]) => [a, b, pixels / Math.min(scale, SCALE_MAX)]);
    yield* makeRoomForTypes(places, scaled, box);
  }
  separate(places);
  return places;
}

/** Moves places until no two overlap. The first ones stay where they are. */
export function separate(places) {
  const grid = new Grid(2 * Math.max(...places.map(halfWidth)) + GAP);
  const isFree = (place) => grid.near(place).every((other) => gapBetween(place, other) >= GAP);
  const displaced = [];
  for (const place of places) {
    if (isFree(place)) grid.add(place);
    else displaced.push(place);
  }
  for (const place of displaced) {
    const { x, y } = place;
    for (let step = 1; !isFree(place); step += 1) {
      const offset = spiral(step, 6);
      Object.assign(place, { x: x + offset.x, y: y + offset.y });
    }
    grid.add(place);
  }
}

/** A point of a spiral around the origin. Its points cover a disc evenly, from the inside out. */
export function spiral(step, spacing) {
  const angle = step * 2.39996; // the golden angle
  const reach = spacing * Math.sqrt(step);
  return { x: reach * Math.cos(angle), y: reach * Math.sin(angle) };
}

/** The distance between the outlines of two places or points. It is negative if they overlap. */
export function gapBetween(a, b) {
  const across = Math.max(Math.abs(a.x - b.x) - (a.halfSpan ?? 0) - (b.halfSpan ?? 0), 0);
  return Math.sqrt(across ** 2 + (a.y - b.y) ** 2) - (a.radius ?? 0) - (b.radius ?? 0);
}

export const halfWidth = ({ radius, halfSpan = 0 }) => radius + halfSpan;
const distance = (a, b) => Math.hypot(a.x - b.x, a.y - b.y);
export const sum = (items, of) => items.reduce((total, item, index) => total + of(item, index), 0);
export const largestRadius = (places) => Math.max(...places.map((place) => place.radius));

/** The scale at which a link of the usual length has room for a type of the usual width. */
function scaleForTypes(places, links, area) {
  const length = 0.95 * Math.sqrt(area / places.length);
  const room = sum(links, (link) => link[2]) / links.length;
  const diameter = sum(places, ({ radius }) => 2 * radius) / places.length;
  return Math.max((length - room) / diameter, TYPED.scaleMin);
}

/** The scale at which the places fill a canvas. As nodes get many, the room between them shrinks first. */
function scaleFor(places, width, height) {
  const squares = sum(places, ({ radius }) => (2 * radius) ** 2);
  const scaleAt = (spacing) => Math.sqrt((width * height) / squares) / spacing;
  return places.length > CAPTIONED_NODES_MAX
    ? scaleAt(3.5)
    : Math.max(
        Math.min(scaleAt(2.5), SCALE_MAX),
        Math.min(scaleAt(1.75), 0.85),
        Math.min(scaleAt(1.32), 0.55),
        scaleAt(5), // a handful of nodes stays together
      );
}

/** A box without a margin of up to two cells, as far as its places can spare the room. */
function withMargin(box, places, cell) {
  const needed = sum(places, ({ radius }) => (2 * radius + 2 * GAP) ** 2);
  const share = Math.min(Math.max(Math.sqrt(needed / (box.width * box.height)), 0.72), 1);
  const inner = (side) =>
    Math.max(side * share, side - (places.length > CAREFUL_NODES_MAX ? 4 : 2) * cell);
  return { ...box, width: inner(box.width), height: inner(box.height) };
}

export function neighbourLists(count, links) {
  const sets = Array.from({ length: count }, () => new Set());
  for (const [a, b] of links) {
    sets[a].add(b);
    sets[b].add(a);
  }
  return sets.map((set) => [...set]);
}

/** The connected components as lists of indexes, the largest first. */
export function components(neighbours) {
  const seen = new Set();
  const found = [];
  for (const start of neighbours.keys()) {
    if (seen.has(start)) continue;
    const members = new Set([start]);
    for (const member of members) {
      seen.add(member);
      for (const other of neighbours[member]) members.add(other);
    }
    found.push([...members]);
  }
  return found.sort((a, b) => b.length - a.length);
}

/** Cuts a box in two across its longer side; the first part gets `share` of it. */
function cut(box, share) {
  const [axis, side] = box.width >= box.height ? ["x", "width"] : ["y", "height"];
  const [first, second] = [box[side] * share, box[side] * (1 - share)];
  return [
    { ...box, [axis]: box[axis] - second / 2, [side]: first },
    { ...box, [axis]: box[axis] + first / 2, [side]: second },
  ];
}

/** Pairs of a component and its part of the box. */
function divide(groups, box) {
  if (groups.length === 1) return [[groups[0], box]];
  const total = sum(groups, (group) => group.length);
  let [count, weight] = [1, groups[0].length];
  while (weight + groups[count].length <= total / 2) weight += groups[count++].length;
  const [first, second] = cut(box, weight / total);
  return [...divide(groups.slice(0, count), first), ...divide(groups.slice(count), second)];
}

/** How many relationships lie between each two members, as a square matrix in one array. */
function* hopCounts(members, neighbours) {
  const count = members.length;
  const indexOf = new Map(members.map((member, index) => [member, index]));
  const lists = members.map((member) => neighbours[member].map((other) => indexOf.get(other)));
  const hops = new Uint16Array(count * count);
  const queue = new Uint16Array(count);
  for (let start = 0; start < count; start += 1) {
    breadthFirst(lists, start, hops.subarray(start * count, (start + 1) * count), queue);
    if (start % 50 === 49) yield;
  }
  return hops;
}

function breadthFirst(lists, start, hops, queue) {
  queue[0] = start;
  for (let head = 0, tail = 1; head < tail && tail < lists.length; head += 1) {
    for (const other of lists[queue[head]]) {
      if (hops[other] || other === start) continue;
      hops[other] = hops[queue[head]] + 1;
      queue[tail++] = other;
    }
  }
}

/** Points whose distances resemble the numbers of hops between the members. */
function* stressLayout(members, neighbours) {
  const count = members.length;
  const hops = yield* hopCounts(members, neighbours);
  let seed = 1;
  const random = () => (seed = (seed * 48271) % 2147483647) / 2147483647;
  const [xs, ys] = [Float64Array.from(members, random), Float64Array.from(members, random)];
  const order = Uint16Array.from(members.keys());
  const rounds = Math.min(Math.max(Math.round(PAIR_MOVES / count ** 2), ROUNDS[0]), ROUNDS[1]);
  const firstRate = (2 * Math.max(...hops.subarray(0, count), 1)) ** 2;
  for (let round = 0; round < rounds; round += 1) {
    const rate = firstRate * (0.02 / firstRate) ** (round / (rounds - 1));
    for (let last = count - 1; last > 0; last -= 1) {
      const other = Math.floor(random() * (last + 1));
      [order[last], order[other]] = [order[other], order[last]];
    }
    for (let first = 0; first < count; first += 1) {
      movePairs(xs, ys, hops, order, first, rate);
      if (first % 100 === 99) yield;
    }
  }
  return members.map((_, index) => ({ x: xs[index], y: ys[index] }));
}

/** Moves one node and each that follows it in `order` towards their right distance. */
function movePairs(xs, ys, hops, order, first, rate) {
  const i = order[first];
  for (let second = first + 1; second < order.length; second += 1) {
    const j = order[second];
    const wanted = hops[i * order.length + j];
    const x = xs[i] - xs[j];
    const y = ys[i] - ys[j];
    const length = Math.sqrt(x * x + y * y) || 1e-9;
    const move = (Math.min(rate / (wanted * wanted), 1) * (length - wanted)) / (2 * length);
    xs[i] -= move * x;
    ys[i] -= move * y;
    xs[j] += move * x;
    ys[j] += move * y;
  }
}

/** Centres the points, and turns them so that their longest extent lies along the box's. */
function turn(points, box) {
  const [x, y] = ["x", "y"].map((axis) => sum(points, (point) => point[axis]) / points.length);
  const mixed = sum(points, (point) => (point.x - x) * (point.y - y));
  const difference = sum(points, (point) => (point.x - x) ** 2 - (point.y - y) ** 2);
  const angle = Math.atan2(2 * mixed, difference) / 2 - (box.height > box.width ? Math.PI / 2 : 0);
  const [cos, sin] = [Math.cos(angle), Math.sin(angle)];
  for (const point of points) {
    const [dx, dy] = [point.x - x, point.y - y];
    Object.assign(point, { x: dx * cos + dy * sin, y: dy * cos - dx * sin });
  }
}

/** Mirrors the points so that nodes stay on the side of the picture where they were. */
function mirrorLike(points, before) {
  for (const axis of ["x", "y"]) {
    if (sum(points, (point, index) => point[axis] * (before[index][axis] ?? 0)) >= 0) continue;
    for (const point of points) point[axis] *= -1;
  }
}

/** Sets `places` to the points, stretched over the box, and evened out if they are crowded. */
function spread(points, places, box) {
  const cell = Math.sqrt((box.width * box.height) / points.length);
  const margin = Math.min(cell * 0.8, 3.5 * largestRadius(places));
  const [across, down] = [range(points, "x"), range(points, "y")];
  const wide = Math.max(box.width - margin, 1) / across.size;
  const high = Math.max(box.height - margin, 1) / down.size;
  for (const point of points) {
    point.x = box.x + (point.x - across.middle) * Math.min(wide, high * ASPECT_RATIO_MAX);
    point.y = box.y + (point.y - down.middle) * Math.min(high, wide * ASPECT_RATIO_MAX);
  }
  evenOut([...points], box);
  const least = Math.min(cell / 2, points.length > CAPTIONED_NODES_MAX ? 40 : 100);
  for (const share of [0, 0.2, 0.4, 0.6, 0.8, 1]) {
    points.forEach(({ x, y, even }, index) => {
      Object.assign(places[index], { x: x + (even.x - x) * share, y: y + (even.y - y) * share });
    });
    const grid = new Grid(least);
    for (const place of places) grid.add(place);
    const isCrowded = (place) =>
      grid.near(place).some((other) => other !== place && distance(place, other) < least);
    if (places.filter(isCrowded).length <= places.length / 5) return;
  }
}

export function range(points, axis) {
  const values = points.map((point) => point[axis]);
  const [low, high] = [Math.min(...values), Math.max(...values)];
  return { middle: (low + high) / 2, size: Math.max(high - low, 1e-6) };
}

/** Gives each point an equal part of the box (`even`), and keeps their order on both axes. */
function evenOut(points, box) {
  if (points.length === 1) {
    points[0].even = box;
    return;
  }
  const axis = box.width >= box.height ? "x" : "y";
  points.sort((a, b) => a[axis] - b[axis]);
  const half = Math.floor(points.length / 2);
  const [first, second] = cut(box, half / points.length);
  evenOut(points.slice(0, half), first);
  evenOut(points.slice(half), second);
}

/** Moves places off links that are not theirs, which would seem to end at them. */
function stepOffLinks(places, links) {
  if (places.length > CAREFUL_NODES_MAX) return;
  for (const [a, b] of links.map((link) => link.map((index) => places[index]))) {
    const length = distance(a, b);
    if (!length) continue;
    const [x, y] = [(b.x - a.x) / length, (b.y - a.y) / length];
    for (const place of places) {
      const along = (place.x - a.x) * x + (place.y - a.y) * y;
      const aside = (place.y - a.y) * x - (place.x - a.x) * y;
      const lack = place.radius + 2 * GAP - Math.abs(aside);
      if (place === a || place === b || along < 0 || along > length || lack <= 0) continue;
      place.x -= y * lack * (aside < 0 ? -0.3 : 0.3);
      place.y += x * lack * (aside < 0 ? -0.3 : 0.3);
    }
  }
}

/** Moves each two places apart that touch, or whose middles are nearer than `wanted`. */
function pushApart(places, wanted) {
  const grid = new Grid(Math.max(2 * largestRadius(places) + 2 * GAP, wanted));
  for (const place of places) {
    for (const other of grid.near(place)) {
      const length = distance(place, other);
      const lack = Math.max(place.radius + other.radius + 2 * GAP, wanted) - length;
      if (lack <= 0 || !length) continue;
      for (const axis of ["x", "y"]) {
        const move = ((place[axis] - other[axis]) / length) * (lack / 2);
        place[axis] += move;
        other[axis] -= move;
      }
    }
    grid.add(place);
  }
}

function keepInside(place, box) {
  const [x, y] = [box.width, box.height].map((side) => Math.max(side / 2 - place.radius, 0));
  place.x = Math.min(Math.max(place.x, box.x - x), box.x + x);
  place.y = Math.min(Math.max(place.y, box.y - y), box.y + y);
}

/** Finds the points near a point without looking at all. */
export class Grid {
  #cells = new Map();

  constructor(cellSize) {
    this.cellSize = cellSize;
  }

  add(point) {
    const key = this.#key(point, 0, 0);
    if (!this.#cells.has(key)) this.#cells.set(key, []);
    this.#cells.get(key).push(point);
  }

  /** All points within `cellSize` of this one, and some that are further away. */
  near(point) {
    const found = [];
    for (const across of [-1, 0, 1]) {
      for (const down of [-1, 0, 1]) {
        found.push(...(this.#cells.get(this.#key(point, across, down)) ?? []));
      }
    }
    return found;
  }

  #key({ x, y }, across, down) {
    return (Math.floor(x / this.cellSize) + across) * 65_536 + Math.floor(y / this.cellSize) + down;
  }
}
