// Leads the links of a layered picture around its nodes. A link that passed behind a node would
// seem to end there.
//
// A link bends only in the empty space between two columns (`columns.js`). It crosses a column in a
// level line, through a gap between two nodes. A route is a chain of cubic Bézier curves: its first
// point, and three more for each curve.

import { COLUMN_GAP, columnsOf, nearestFree, ROW_GAP } from "./columns.js";

const CLEARANCE = ROW_GAP / 2 - 0.5;
const LANE_GAP = 14; // between the middles of several links that join the same two nodes
const TURN_REACH = COLUMN_GAP.min - 4;

/** Sets the `route` of each link. The nodes must stand in columns. */
export function routeLinks(nodes, links) {
  const columns = columnsOf(nodes);
  const numberAt = new Map(columns.map(({ x }, number) => [x, number]));
  for (const link of links) {
    const [from, to] = [numberAt.get(link.source.x), numberAt.get(link.target.x)];
    const passed = columns.slice(Math.min(from, to), Math.max(from, to) + 1);
    link.route =
      from === to ? turnBack(link, passed[0]) : across(link, from < to ? passed : passed.reverse());
  }
}

/** Where a link meets the right (`side` 1) or left (-1) end of a node. `lean` goes from -1 to 1. */
function port({ x, y, radius, halfSpan = 0 }, side, lean) {
  const rise = 0.8 * lean * radius;
  return { x: x + side * (halfSpan + Math.sqrt(radius ** 2 - rise ** 2)), y: y + rise };
}

/** The place of a link among those between its two nodes, from -1 to 1. */
const leanOf = ({ lane, bundle }) => (2 * lane + 1) / bundle.length - 1;

/** Extends a route by a curve that begins and ends level, and is bent down by `bend`. */
function curveTo(route, end, bend = 0) {
  const start = route.at(-1);
  const x = (start.x + end.x) / 2;
  route.push({ x, y: start.y + bend }, { x, y: end.y + bend }, end);
}

/** The route through `columns`, which go from that of the link's source to that of its target. */
function across(link, columns) {
  const side = Math.sign(link.target.x - link.source.x);
  const lean = leanOf(link);
  const [start, end] = [port(link.source, side, lean), port(link.target, -side, lean)];
  const bend = lean * Math.min(link.bundle.length, 6) * (LANE_GAP / 2);
  const route = [start];
  for (const [index, { x, half, nodes }] of columns.entries()) {
    const isLast = index === columns.length - 1;
    let y = isLast ? end.y : start.y;
    if (index && !isLast) {
      const goal = start.y + ((end.y - start.y) * index) / (columns.length - 1);
      y = nearestFree(nodes, goal, CLEARANCE).y;
    }
    if (index) curveTo(route, { x: x - side * (half + 1), y }, bend);
    curveTo(route, isLast ? end : { x: x + side * (half + 1), y });
  }
  return route;
}

/** The route between two nodes of one column, or of a loop. It turns on the column's right. */
function turnBack(link, { x, half }) {
  const share = (link.lane + 1) / link.bundle.length;
  const leans = link.source === link.target ? [-share, share] : [leanOf(link), leanOf(link)];
  const [start, end] = [port(link.source, 1, leans[0]), port(link.target, 1, leans[1])];
  const edge = x + half + 1;
  const turn = edge + (TURN_REACH * (1 + share)) / 2;
  const route = [start];
  curveTo(route, { x: edge, y: start.y });
  route.push({ x: turn, y: start.y }, { x: turn, y: end.y }, { x: edge, y: end.y });
  curveTo(route, end);
  return route;
}
