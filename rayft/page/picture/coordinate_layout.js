// Places nodes by their coordinates, as on a map. The layout has the arguments and the result of
// `arrange` in `layout.js`, and no two nodes overlap.

import { largestRadius, range, separate } from "./layout.js";
import { numberOf } from "./property_styles.js";

const AXES = [
  [/^(longitude|long|lon|lng)$/i, /^(latitude|lat)$/i],
  [/^x$/i, /^y$/i],
];

/** A node's first point, its longitude and latitude, or its x and y; null if it has none. */
export function coordinatesOf(node) {
  const point = Object.values(node.properties).find(({ $type }) => $type === "Point");
  const named = (name) =>
    numberOf(
      node,
      Object.keys(node.properties).find((key) => name.test(key)),
    );
  const pairs = point
    ? [/\((.*)\)/.exec(point._value)[1].split(" ").map(Number)]
    : AXES.map((names) => names.map(named));
  const pair = pairs.find((numbers) => numbers.every((number) => Math.abs(number) < 1e100));
  return pair ? { x: pair[0], y: pair[1] } : null;
}

/** Places nodes by their coordinates, with north on top, and the others in rows at the bottom. */
export function* byCoordinates(nodes, _links, width, height) {
  const points = nodes.map(coordinatesOf);
  const [across, down] = ["x", "y"].map((axis) => range(points.filter(Boolean), axis));
  const cell = 2 * largestRadius(nodes) + 12;
  // A larger map displaces fewer overlapping nodes. With few nodes, the map stays small enough for
  // readable captions.
  const zoom = Math.max(
    (nodes.length > 300 ? 5 : 2.5) * cell * Math.sqrt(nodes.length / (width * height)),
    1,
  );
  const scale = zoom * Math.min(width / across.size, height / down.size);
  const places = nodes.map(({ radius }, index) => {
    const { x, y } = points[index] ?? {};
    return { x: (x - across.middle) * scale, y: (down.middle - y) * scale, radius };
  });
  const known = places.filter((_, index) => points[index]);
  yield;
  separate(known);
  const top = Math.max(0, ...known.map((place) => place.y)) + cell + 30 * zoom;
  const others = places.filter((_, index) => !points[index]);
  const columns = Math.min(Math.ceil((width * zoom) / cell), others.length);
  for (const [index, place] of others.entries()) {
    place.x = ((index % columns) - (columns - 1) / 2) * cell;
    place.y = top + Math.floor(index / columns) * cell;
  }
  return places;
}
