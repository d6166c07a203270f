// Fits captions into nodes, and writes them. A shape is {node, x, y, radius, halfSpan} in pixels.

const FONT_PX_MIN = 9;
const RADIUS_PX_MIN = 10.5;
// In a narrower node, too little of a cut caption would remain.
const CUT_WIDTH_PX_MIN = 42;
const LINE_HEIGHT = 1.15;
// A line may end after a space, a hyphen or another separator, and between the words of camelCase.
const LINE_BREAKS = /(?<=.[ _/@:-])(?![ _/@:-])|(?<=\.)(?=\p{L})|(?<=\p{Ll}{2})(?=\p{Lu})/u;
// A capsule holds its caption in one line. These are its measures for a node of the usual size.
const CAPSULE = { fontPx: 13, radius: 9, widthPxMax: 260, usualNodeRadius: 30, fontPxMin: 6.5 };
// How many of the nodes in sight get a name tag at most. Tags would hide the dots of a large picture.
const tagsMax = (nodeCount) => (nodeCount > 600 ? 25 : 150);
const TAG_PX = { font: 10, height: 14, widthMax: 150 };

export const font = (pixels) => `${pixels}px system-ui, sans-serif`;

export const ruler = document.createElement("canvas").getContext("2d");

const piecesOf = (caption) => caption.trim().replace(/\s+/g, " ").split(LINE_BREAKS);

/** The radius and halfSpan of a flat node that holds its caption in one line. */
export function capsuleFor({ caption, radius }) {
  ruler.font = font(CAPSULE.fontPx);
  const width = Math.min(ruler.measureText(piecesOf(caption).join("")).width, CAPSULE.widthPxMax);
  const size = radius / CAPSULE.usualNodeRadius;
  return { radius: CAPSULE.radius * size, halfSpan: Math.max(width / 2, 8) * size };
}

/** Writes a caption in the largest font in which it fits. Returns "whole", "cut" or "omitted". */
export function drawCaption(context, shape) {
  const { node, x, y, radius, halfSpan } = shape;
  if (halfSpan) return drawInCapsule(context, shape);
  if (radius < RADIUS_PX_MIN) return "omitted";
  let pixels = Math.round(Math.min(Math.max(radius * 0.42, 10), 15)) + 1;
  let wrapped;
  do {
    pixels -= 1;
    context.font = font(pixels);
    wrapped = wrap(context, node.caption, shape, pixels);
  } while (!wrapped.isWhole && pixels > FONT_PX_MIN);
  const prefersTag = 2 * radius < CUT_WIDTH_PX_MIN && !node.change;
  if (!wrapped.isWhole && prefersTag) return "omitted";
  context.fillStyle = "#fff";
  wrapped.lines.forEach((line, index, { length }) => {
    context.fillText(line.trim(), x, y + (index - (length - 1) / 2) * pixels * LINE_HEIGHT + 0.5);
  });
  return wrapped.isWhole ? "whole" : "cut";
}

function drawInCapsule(context, { node, x, y, radius, halfSpan }) {
  const pixels = (CAPSULE.fontPx * radius) / CAPSULE.radius;
  if (pixels < CAPSULE.fontPxMin) return "omitted";
  Object.assign(context, { font: font(Math.min(pixels, 16)), fillStyle: "#fff" });
  const whole = piecesOf(node.caption).join("");
  const line = cutToFit(
    whole,
    (short) => context.measureText(short).width <= 2 * halfSpan + radius,
  );
  context.fillText(line, x, y + 0.5);
  return line === whole ? "whole" : "cut";
}

/** Breaks a caption into lines that fit into a circle. An ellipsis marks a cut. */
function wrap(context, caption, { radius }, pixels) {
  const pieces = piecesOf(caption);
  const height = 1.6 * radius;
  const linesMax = Math.min(Math.floor(height / (LINE_HEIGHT * pixels)), pieces.length);
  for (let count = 1; ; count += 1) {
    const fits = (line, index) => {
      const offset = (Math.abs(index - (count - 1) / 2) * LINE_HEIGHT + 0.3) * pixels;
      const room = 2 * Math.sqrt(radius ** 2 - offset ** 2) - 2;
      return context.measureText(line.trim()).width <= room;
    };
    const lines = [pieces[0]];
    for (const piece of pieces.slice(1)) {
      const last = lines.length - 1;
      if (lines.length === count || fits(lines[last] + piece, last)) lines[last] += piece;
      else lines.push(piece);
    }
    if (lines.every(fits)) return { lines, isWhole: true };
    if (count >= linesMax)
      return { lines: lines.map((line, index) => cutToFit(line, (short) => fits(short, index))) };
  }
}

function cutToFit(line, fits) {
  if (fits(line)) return line;
  const letters = [...line].slice(0, 50);
  while (letters.length > 1 && !fits(`${letters.join("")}…`)) letters.pop();
  return `${letters.join("")}…`;
}

/** The node whose tag covers a point, if any. */
export const taggedAt = (tags, x, y) =>
  tags.find((tag) => tag.left <= x && x <= tag.right && Math.abs(tag.y - y) <= TAG_PX.height / 2)
    ?.node;

/** Puts name tags on the best connected of these shapes without captions. Returns the tags. */
export function drawTags(context, shapes, { text, panel }) {
  Object.assign(context, { font: font(TAG_PX.font), lineWidth: 1.5 });
  const widthOf = (words) => context.measureText(words).width + 8;
  const ranked = shapes.toSorted((a, b) => b.node.degree - a.node.degree);
  const limit = tagsMax(shapes.length);
  const tags = [];
  for (const { node, x, y } of ranked.slice(0, 4 * limit)) {
    const words = cutToFit(node.caption, (short) => widthOf(short) <= TAG_PX.widthMax);
    const width = widthOf(words);
    const left = Math.max(Math.min(x - width / 2, context.canvas.clientWidth - width), 0);
    const overlaps = (tag) =>
      Math.abs(tag.y - y) < TAG_PX.height + 2 &&
      left < tag.right + 4 &&
      tag.left < left + width + 4;
    if (!words || tags.some(overlaps)) continue;
    Object.assign(context, { fillStyle: panel, strokeStyle: node.colour });
    context.beginPath();
    context.roundRect(left, y - TAG_PX.height / 2, width, TAG_PX.height, TAG_PX.height / 2);
    context.fill();
    context.stroke();
    context.fillStyle = text;
    context.fillText(words, left + width / 2, y + 0.5);
    if (tags.push({ node, left, right: left + width, y }) === limit) break;
  }
  return tags;
}
