// Leads the links of a network picture around the nodes. A link that passed behind a node would
// seem to end there.
//
// The layout moves nodes off links, but in a dense graph it cannot clear them all. Such a link first
// follows the outline of each node in its way, which always works, because no two nodes touch. It is
// then pulled taut like a string, while the nodes push it away. A loop turns to a free side.

import { curveOf, pointOn } from "./graph_drawing.js";
import { GAP, gapBetween } from "./layout.js";

// In a larger picture, nobody follows single lines.
const NODES_MAX = 100;
const LINKS_MAX = 200;
const STEP = 8; // the distance between two points of a link
const CLEARANCE = { min: GAP / 2 - 0.1, wanted: 12, perLane: 6 };
const ROUNDS = 60;
const UNSCALED = { x: 0, y: 0, scale: 1 };
// The angles by which a loop may turn: 0, then further and further to both sides.
const TURNS = Array.from(
  { length: 24 },
  (_, at) => (Math.ceil(at / 2) * (-1) ** at * Math.PI) / 12,
);

/** Sets the `route` of each link that needs a detour, and clears that of all others. */
export function detourLinks(nodes, links) {
  for (const link of links) link.route = null;
  if (nodes.length > NODES_MAX || links.length > LINKS_MAX) return;
  for (const link of links) {
    const others = nodes.filter((node) => node !== link.source && node !== link.target);
    const inTheWay = (points, room) =>
      others.filter((node) => points.some((point) => gapBetween(node, point) < room));
    const isClear = (curve) => !inTheWay(pointsOf(curve), CLEARANCE.min).length;
    const curve = curveOf(link, UNSCALED);
    if (!inTheWay(pointsOf(curve), GAP).length) continue;
    if (curve.isLoop) {
      link.route = TURNS.map((turn) => curveOf(link, UNSCALED, turn)).find(isClear)?.points ?? null;
    } else {
      const points = inTheWay(pointsOf(curve), CLEARANCE.min).reduce(around, pointsOf(curve));
      const room = CLEARANCE.wanted + CLEARANCE.perLane * Math.min(link.lane, 4);
      tighten(points, inTheWay(points, 2 * room), room);
      link.route = smoothCurves(points);
    }
  }
}

function pointsOf(curve) {
  const sides = curve.points.slice(1).map((point, at) => gapBetween(point, curve.points[at]));
  const count = Math.ceil((3 * Math.max(...sides)) / STEP) || 1;
  return Array.from({ length: count + 1 }, (_, at) => pointOn(curve, at / count));
}

/** Replaces the points within a node by the shorter arc around it. The two ends stay. */
function around(points, node) {
  const isInside = (point) => gapBetween(node, point) < CLEARANCE.min;
  const inner = points.slice(1, -1);
  const [before, after] = [inner.findIndex(isInside), inner.findLastIndex(isInside) + 2];
  if (before < 0) return points;
  const [from, to] = [before, after].map((at) =>
    Math.atan2(points[at].y - node.y, points[at].x - node.x),
  );
  const sweep = Math.atan2(Math.sin(to - from), Math.cos(to - from));
  const reach = node.radius + CLEARANCE.min;
  const count = Math.ceil((Math.abs(sweep) * reach) / STEP) || 1;
  const arc = Array.from({ length: count + 1 }, (_, at) => {
    const angle = from + (sweep * at) / count;
    return { x: node.x + reach * Math.cos(angle), y: node.y + reach * Math.sin(angle) };
  });
  return [...points.slice(0, before + 1), ...arc, ...points.slice(after)];
}

/** Moves each point between its neighbours, and `room` away from the nodes where there is space. */
function tighten(points, nodes, room) {
  const pushOut = (point, clearance, share) => {
    for (const node of nodes) {
      const gap = gapBetween(node, point);
      const push = (share * Math.max(clearance - gap, 0)) / (gap + node.radius || 1);
      point.x += (point.x - node.x) * push;
      point.y += (point.y - node.y) * push;
    }
  };
  for (let round = 0; round < ROUNDS; round += 1) {
    for (let at = 1; at < points.length - 1; at += 1) {
      for (const axis of ["x", "y"])
        points[at][axis] = (points[at - 1][axis] + points[at + 1][axis]) / 2;
      pushOut(points[at], room, 0.2);
      pushOut(points[at], CLEARANCE.min, 1);
    }
  }
}

/** A chain of cubic Bézier curves through the points (a Catmull-Rom spline). */
function smoothCurves(points) {
  const control = (at, side) => {
    const [before, after] = [points[at - 1] ?? points[at], points[at + 1] ?? points[at]];
    const along = (axis) => points[at][axis] + (side * (after[axis] - before[axis])) / 6;
    return { x: along("x"), y: along("y") };
  };
  return points.flatMap((point, at) => (at ? [control(at - 1, 1), control(at, -1), point] : point));
}
