// Moves the nodes of a small picture until its links have room for their types.
//
// This is simulated annealing (Davidson and Harel, "Drawing Graphs Nicely Using Simulated
// Annealing") from a layout that is good already. A link is [index, index, room], where the room is
// the length that it needs between the outlines of its nodes.

const ROUNDS = 1_000;
const NODE_GAP = 24; // two nodes that are nearer look like one group
const LINK_GAP = 12; // a link that passes nearer to a node leaves no room for its type
const LENGTH_MAX = 170; // links get no longer than this only to fill the box
// The cost of each flaw. Those of distances are for each unit that is missing.
const COSTS = { shortLink: 2, length: 0.12, nearNode: 4, nodeOnLink: 5, crossing: 45 };
const FIRST_TEMPERATURE = 14;

const distance = (a, b) => Math.sqrt((a.x - b.x) ** 2 + (a.y - b.y) ** 2);
const outlineGap = (a, b) => distance(a, b) - a.radius - b.radius;
const side = (a, b, point) => (b.x - a.x) * (point.y - a.y) - (b.y - a.y) * (point.x - a.x);
const crosses = (one, other) =>
  side(one.a, one.b, other.a) * side(one.a, one.b, other.b) < 0 &&
  side(other.a, other.b, one.a) * side(other.a, other.b, one.b) < 0;

/** Moves `places` within a box, unless all links have room already. It yields often. */
export function* makeRoomForTypes(places, pairs, { width, height }) {
  const usual = Math.min(0.9 * Math.sqrt((width * height) / places.length), LENGTH_MAX);
  const links = pairs
    .filter(([a, b]) => a !== b)
    .map(([a, b, room]) => ({ a: places[a], b: places[b], room, usual }));
  if (links.every(({ a, b, room }) => outlineGap(a, b) >= room)) return;
  const own = places.map((place) => links.filter(({ a, b }) => a === place || b === place));
  let seed = 1;
  const random = () => (seed = (seed * 48271) % 2147483647) / 2147483647;
  const moved = (position, reach, limit) =>
    Math.min(Math.max(position + (2 * random() - 1) * reach, -limit), limit);
  for (let round = 0; round < ROUNDS; round += 1) {
    const heat = 1 - round / ROUNDS;
    places.forEach((place, index) => {
      const { x, y, radius } = place;
      const before = costAt(place, own[index], places, links);
      const reach = 6 + 260 * heat * random() ** 2;
      place.x = moved(x, reach, width / 2 - radius);
      place.y = moved(y, reach, height / 2 - radius);
      const rise = costAt(place, own[index], places, links) - before;
      if (rise > -FIRST_TEMPERATURE * heat * Math.log(random())) Object.assign(place, { x, y });
    });
    yield;
  }
}

/** The cost of all flaws that depend on one place. `own` are its links. */
function costAt(place, own, places, links) {
  let cost = 0;
  for (const other of places) {
    if (other !== place) cost += COSTS.nearNode * Math.max(NODE_GAP - outlineGap(place, other), 0);
  }
  for (const link of links) cost += costOnLink(place, link);
  for (const link of own) {
    const spare = outlineGap(link.a, link.b) - link.room;
    cost += spare < 0 ? COSTS.shortLink * (10 - spare) : 0;
    cost += COSTS.length * Math.abs(distance(link.a, link.b) - link.usual);
    for (const other of places) cost += costOnLink(other, link);
    for (const other of links) if (crosses(link, other)) cost += COSTS.crossing;
  }
  return cost;
}

function costOnLink(place, { a, b }) {
  if (place === a || place === b) return 0;
  const length = distance(a, b) || 1;
  const along = ((place.x - a.x) * (b.x - a.x) + (place.y - a.y) * (b.y - a.y)) / length;
  if (along < 0 || along > length) return 0;
  const gap = Math.abs(side(a, b, place)) / length - place.radius;
  return COSTS.nodeOnLink * Math.max(LINK_GAP - gap, 0);
}
