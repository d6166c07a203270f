// Paints a graph on a canvas: circles or capsules with captions, and arrows with types.
//
// Everything is computed in pixels of the screen, so that no text gets too small to read. A text
// without room is left out, and `draw` says so.

import { drawCaption, drawTags, font, ruler } from "./captions.js";
import { CHANGE_STYLES } from "./label_styles.js";
import { Grid, gapBetween, halfWidth } from "./layout.js";

const TYPE_FONT_PX = 9;
const TYPE_MARGINS_PX = 17; // for the arrowhead, and for the gap at the other end
const TYPE_ROOM_PX_MAX = 130; // a longer type gets no more room than this
// A type is not written if more visible relationships than this have it: text would hide the graph.
const LINKS_OF_TYPE_MAX = 60;
const FADED = 0.15;
const SHORTCUT_ALPHA = 0.2;

/** The shape of a node on the screen. `view` is {x, y, scale}: where the origin is, and the zoom. */
export const shapeOf = (node, view) => ({
  x: node.x * view.scale + view.x,
  y: node.y * view.scale + view.y,
  radius: node.radius * view.scale,
  halfSpan: node.halfSpan * view.scale,
});

/** The length in pixels that an arrow needs to show its type. */
export function roomForType(type) {
  ruler.font = font(TYPE_FONT_PX);
  return Math.min(ruler.measureText(type).width + TYPE_MARGINS_PX, TYPE_ROOM_PX_MAX);
}

/**
 * Paints `scene`: {nodes, links, chosen, origin, pathEnds, marked}. If `marked` is a set, what is not in it fades.
 * Returns the name `tags`, and a list of what was `omitted` for lack of room, such as "captions".
 */
export function draw(canvas, { nodes, links, chosen, origin, pathEnds, marked }, view) {
  const context = canvas.getContext("2d");
  const style = getComputedStyle(canvas);
  const [text, line, panel, accent] = ["--text", "--graph-line", "--panel", "--accent"].map(
    (name) => style.getPropertyValue(name).trim(),
  );
  const { clientWidth: width, clientHeight: height } = canvas;
  const inSight = ({ x, y, radius = 0, halfSpan = 0 }) =>
    Math.abs(x - width / 2) < width / 2 + radius + halfSpan && y > -radius && y < height + radius;
  context.setTransform(canvas.width / width, 0, 0, canvas.height / height, 0, 0);
  Object.assign(context, { fillStyle: panel, textAlign: "center", textBaseline: "middle" });
  context.fillRect(0, 0, width, height);

  const isFaded = (entity) => marked && !marked.has(entity);
  const weightOf = (link) =>
    marked?.has(link) ? 1 : link.isShortcut ? SHORTCUT_ALPHA : link.isOther ? 0.6 : 1;
  const curves = links.map((link) => ({ link, ...curveOf(link, view) }));
  const inFront = curves.filter(({ link }) => !isFaded(link));
  // Lines that would cover the canvas are paler, so that they do not merge into a surface. So are
  // those that only pass by.
  const lengthOf = (curve) => {
    const [start, end] = endsOf(curve);
    return Math.min(Math.hypot(start.x - end.x, start.y - end.y), width);
  };
  const paleness = (some) => {
    const ink = some.reduce((sum, curve) => sum + lengthOf(curve) * weightOf(curve.link), 0);
    const cover = ink / (width * height);
    return Math.min(Math.max((0.06 / cover) ** 0.6, 0.03), 1);
  };
  const endsInSight = (curve) => endsOf(curve).some(inSight);
  const [front, back] = [paleness(inFront.filter(endsInSight)), paleness(curves)];
  for (const curve of [...curves.filter(({ link }) => isFaded(link)), ...inFront]) {
    const { link } = curve;
    const alpha = isFaded(link) ? FADED * back : endsInSight(curve) ? front : back;
    context.globalAlpha = link === chosen ? 1 : alpha * weightOf(link);
    const change = CHANGE_STYLES[link.change];
    context.strokeStyle = context.fillStyle =
      link === chosen ? accent : (change?.colour ?? link.colour ?? line);
    context.lineWidth = link === chosen ? 3 : link.isOther || view.scale < 0.6 ? 1 : 1.5;
    if (change) context.lineWidth += 1;
    context.setLineDash(change?.dashes ?? []);
    drawCurve(context, curve, view.scale);
  }
  context.setLineDash([]);

  const unnamed = [];
  const omitted = new Set();
  const shapes = nodes.map((node) => ({ node, ...shapeOf(node, view) })).filter(inSight);
  const typed = inFront.filter((curve) => inSight(pointOn(curve, 0.5)));
  Object.assign(context, { globalAlpha: 1, fillStyle: text, strokeStyle: panel, lineWidth: 5 });
  const allTyped = drawTypes(context, typed, shapes);
  for (const shape of shapes) {
    context.globalAlpha = isFaded(shape.node) ? 0.35 : 1;
    const isEnd = shape.node === origin || pathEnds.includes(shape.node);
    drawNode(context, shape, shape.node === chosen ? text : isEnd && accent);
    const caption = drawCaption(context, shape);
    if (caption === "omitted") unnamed.push(shape);
    if (caption !== "whole") omitted.add(caption === "cut" ? "whole captions" : "captions");
    if (CHANGE_STYLES[shape.node.change]?.sign) drawChange(context, shape, { text, panel });
  }
  context.globalAlpha = 1;
  for (const shape of shapes.filter(({ node }) => pathEnds.includes(node)))
    drawPathEnd(context, shape, shape.node === pathEnds[0] ? "Start" : "End", { accent, panel });
  // A tag would cover the sign of a change.
  const needsTag = (shape) => !isFaded(shape.node) && !shape.node.change;
  const tags = drawTags(context, unnamed.filter(needsTag), { text, panel });
  if (omitted.has("captions")) omitted.delete("whole captions");
  if (!allTyped) omitted.add("all relationship types");
  return { tags, omitted: [...omitted] };
}

/**
 * A relationship on the screen, as a chain of cubic Bézier curves (`link_routes.js`). A loop is
 * turned around its node by the angle `loopTurn`.
 */
export function curveOf({ source, target, lane, bundle, route }, view, loopTurn = 0) {
  if (route) {
    const onScreen = ({ x, y }) => ({ x: x * view.scale + view.x, y: y * view.scale + view.y });
    return { points: route.map(onScreen), isLoop: source === target };
  }
  const [from, to] = [shapeOf(source, view), shapeOf(target, view)];
  if (source === target) {
    const angle = loopTurn - Math.PI / 2 + (lane * 2 * Math.PI) / Math.max(bundle.length, 4);
    const at = (turn, reach) => ({
      x: from.x + Math.cos(angle + turn) * (from.radius + reach * view.scale),
      y: from.y + Math.sin(angle + turn) * (from.radius + reach * view.scale),
    });
    return { points: [at(-0.45, 0), at(-0.55, 55), at(0.55, 55), at(0.45, 1)], isLoop: true };
  }
  const [x, y] = [to.x - from.x, to.y - from.y];
  const length = Math.hypot(x, y) || 1;
  // Several relationships between two nodes bend to both sides.
  const lanes = Math.min(20, 110 / bundle.length) * Math.min(view.scale, 1.5);
  const bend = (lane - (bundle.length - 1) / 2) * lanes * (source.id < target.id ? 1 : -1);
  const control = (share) => ({
    x: from.x + x * share - (y / length) * bend,
    y: from.y + y * share + (x / length) * bend,
  });
  const free = (length - from.radius - to.radius) / length / 3;
  const [first, second] = [1, 2].map((third) => control(from.radius / length + third * free));
  return { points: [towards(from, first, 0), first, second, towards(to, second, 1)] };
}

export const endsOf = ({ points }) => [points[0], points.at(-1)];

/** The point at `along` (0 to 1) of a chain of curves. */
export function pointOn({ points }, along) {
  const count = (points.length - 1) / 3;
  const number = Math.min(Math.floor(along * count), count - 1);
  const [a, b, c, d] = points.slice(3 * number);
  const share = along * count - number;
  const rest = 1 - share;
  const mix = (axis) =>
    rest ** 3 * a[axis] +
    3 * rest * share * (rest * b[axis] + share * c[axis]) +
    share ** 3 * d[axis];
  return { x: mix("x"), y: mix("y") };
}

/** The point `gap` outside a circle, in the direction of `aim`. */
function towards(circle, aim, gap) {
  const share = (circle.radius + gap) / (Math.hypot(aim.x - circle.x, aim.y - circle.y) || 1);
  return { x: circle.x + (aim.x - circle.x) * share, y: circle.y + (aim.y - circle.y) * share };
}

function drawCurve(context, { points }, scale) {
  const tip = points.at(-1);
  context.beginPath();
  context.moveTo(points[0].x, points[0].y);
  if (scale < 0.25 && points.length === 4) {
    context.lineTo(tip.x, tip.y); // such a bend could not be seen
  } else {
    for (let at = 1; at < points.length; at += 3) {
      const [first, second, end] = points.slice(at, at + 3);
      context.bezierCurveTo(first.x, first.y, second.x, second.y, end.x, end.y);
    }
  }
  context.stroke();
  if (scale < 0.25) return; // nor could an arrowhead
  const angle = Math.atan2(tip.y - points.at(-2).y, tip.x - points.at(-2).x);
  const size = Math.min(4 + 5 * scale, 11);
  context.beginPath();
  context.moveTo(tip.x, tip.y);
  for (const side of [0.4, -0.4]) {
    context.lineTo(tip.x - size * Math.cos(angle + side), tip.y - size * Math.sin(angle + side));
  }
  context.fill();
}

/** Writes each type where it covers no node and no other type. Returns whether all had room. */
function drawTypes(context, curves, shapes) {
  const counts = new Map();
  for (const { link } of curves) counts.set(link.type, (counts.get(link.type) ?? 0) + 1);
  Object.assign(context, { font: font(TYPE_FONT_PX), lineJoin: "round" });
  const taken = new Grid(Math.max(...shapes.map(halfWidth), 10) + TYPE_FONT_PX);
  for (const shape of shapes) taken.add(shape);
  const isFree = (dot) => taken.near(dot).every((other) => gapBetween(other, dot) > 0);
  const written = curves.filter((curve) => {
    if (counts.get(curve.link.type) > LINKS_OF_TYPE_MAX) return false;
    const end = curve.points.at(-1);
    const { type, change } = curve.link;
    const words = change ? `${CHANGE_STYLES[change].sign} ${type}` : type;
    const width = context.measureText(words).width;
    // For collision tests, the text is approximated by a row of points.
    const count = Math.ceil(width / 8);
    const dotsAround = ({ x, y, angle }) =>
      Array.from({ length: count + 1 }, (_, index) => {
        const along = (index / count - 0.5) * width;
        return { x: x + along * Math.cos(angle), y: y + along * Math.sin(angle), radius: 4 };
      });
    const middles = [0.5, 0.47, 0.44, 0.56, 0.62, 0.38, 0.74, 0.26].map((share) => {
      const [before, after] = [pointOn(curve, share - 0.02), pointOn(curve, share + 0.02)];
      const slope = (after.y - before.y) / (after.x - before.x || 1e-9);
      return { ...pointOn(curve, share), angle: curve.isLoop ? 0 : Math.atan(slope) };
    });
    const leavesArrowhead = (dot) => Math.hypot(dot.x - end.x, dot.y - end.y) > 9;
    const fits = (dot) => isFree(dot) && leavesArrowhead(dot);
    const middle = middles.find((point) => dotsAround(point).every(fits));
    if (!middle) return false;
    for (const dot of dotsAround(middle)) taken.add(dot);
    context.save();
    context.translate(middle.x, middle.y);
    context.rotate(middle.angle);
    context.strokeText(words, 0, 0);
    context.fillText(words, 0, 0);
    context.restore();
    return true;
  });
  return written.length === curves.length;
}

function drawNode(context, { node, x, y, radius, halfSpan }, ringColour) {
  const outline = (reach) => {
    context.beginPath();
    context.roundRect(x - halfSpan - reach, y - reach, 2 * (halfSpan + reach), 2 * reach, reach);
  };
  outline(radius);
  context.fillStyle = node.colour;
  context.fill();
  if (!ringColour) return;
  outline(radius + 3.5);
  Object.assign(context, { lineWidth: 3, strokeStyle: ringColour });
  context.stroke();
}

/** Writes a word on a badge at the top of a node. */
function drawPathEnd(context, { x, y, radius }, word, { accent, panel }) {
  const height = 18;
  const top = y - radius - height + 2;
  context.font = `bold ${font(12)}`;
  const width = context.measureText(word).width + height;
  context.beginPath();
  context.roundRect(x - width / 2, top, width, height, height / 2);
  context.fillStyle = accent;
  context.fill();
  context.fillStyle = panel;
  context.fillText(word, x, top + height / 2 + 0.5);
}

/** Marks a changed node with a ring in the line of its change, and with a badge for its sign. */
function drawChange(context, { node, x, y, radius }, { text, panel }) {
  const { sign, colour, dashes } = CHANGE_STYLES[node.change];
  const ring = radius + Math.min(radius * 0.2, 4);
  Object.assign(context, { lineWidth: Math.min(radius * 0.15, 2.5), strokeStyle: colour });
  context.setLineDash(dashes);
  context.beginPath();
  context.arc(x, y, ring, 0, 2 * Math.PI);
  context.stroke();
  context.setLineDash([]);
  const size = Math.min(Math.max(radius * 0.33, 5), 11);
  const [badgeX, badgeY] = [x + ring * Math.SQRT1_2, y - ring * Math.SQRT1_2];
  context.beginPath();
  context.arc(badgeX, badgeY, size, 0, 2 * Math.PI);
  context.fillStyle = text;
  context.fill();
  Object.assign(context, { fillStyle: panel, font: `bold ${font(Math.round(size * 1.7))}` });
  context.fillText(sign, badgeX, badgeY + 0.5);
}
