// Bends the links of a layered picture around the nodes in their way. A link that passes behind a
// node would seem to end there.

import { curveOf, pointOn } from "./graph_drawing.js";
import { gapBetween } from "./layout.js";

// The links of a larger picture stay straight: routing them would take long, and help little.
const NODES_MAX = 150;
const LINKS_MAX = 400;
const SAMPLES = 32;
const UNZOOMED = { x: 0, y: 0, scale: 1 };
const OFFSETS = [0, 30, -30, 70, -70, 120, -120, 220, -220];
// The sideways offsets of a curve's two control points, the gentlest first.
const DETOURS = OFFSETS.flatMap((first) => OFFSETS.map((second) => [first, second])).sort(
  ([a, b], [c, d]) => Math.hypot(a, b, a - b) - Math.hypot(c, d, c - d),
);

/** Sets the `detour` of each link to the gentlest one that touches the fewest nodes. */
export function routeLinks(nodes, links) {
  if (nodes.length > NODES_MAX || links.length > LINKS_MAX) return;
  for (const link of links.filter((link) => !link.isShortcut && link.bundle.length === 1)) {
    const between = nodes.filter(({ y }) => (y - link.source.y) * (y - link.target.y) < 0);
    let fewest = Infinity;
    for (const detour of DETOURS) {
      const curve = curveOf({ ...link, detour }, UNZOOMED);
      const dots = Array.from({ length: SAMPLES }, (_, index) => pointOn(curve, index / SAMPLES));
      const touched = between.filter((node) => dots.some((dot) => gapBetween(node, dot) < 4));
      if (touched.length < fewest) [fewest, link.detour] = [touched.length, detour];
      if (!fewest) break;
    }
  }
}
