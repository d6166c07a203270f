// Pictures whose nodes are labels, and whose arrows are the relationship types between them.

import { counted } from "../client/values.js";
import { fullScreenButton, h } from "../common/dom.js";
import { GraphPanel } from "../picture/graph_panel.js";

const DRAWN_LABELS_MAX = 30;
const DRAWN_LINKS_MAX = 60;

const byName = ({ labels, type }) => h("h3", {}, labels?.[0] ?? type);

/** A picture of these labels. `links` has [start, type, end] for each arrow. */
export function schemaPanel(
  labels,
  links,
  { describe = byName, remainder = null, tools = null } = {},
) {
  const entity = ($type, id, more) => ({
    $type,
    _value: { _element_id: id, _properties: {}, ...more },
  });
  const all = [...labels, ...links.flatMap(([start, , end]) => [start, end])];
  const panel = new GraphPanel({
    describeSchema: describe,
    tools: tools ?? [fullScreenButton(() => panel.element)],
    remainder: () => remainder,
  });
  panel.add([
    all.map((label) => entity("Node", label, { _labels: [label] })),
    links.map(([start, _type, end], id) =>
      entity("Relationship", id, {
        _type,
        _start_node_element_id: start,
        _end_node_element_id: end,
      }),
    ),
  ]);
  panel.show();
  return panel;
}

/**
 * A picture of the most frequent labels and types. `counts` is a map with the nodes of each label.
 * `fits(name)` is the user's filter, if there is one. `isPart` says that there are more than these.
 */
export function frequentSchemaPanel(counts, allLinks, { fits = null, isPart = false, ...options }) {
  const isWanted = fits ?? (() => true);
  const links = allLinks.filter((link) => link.some(isWanted));
  const frequent = (list) => [...list].sort((a, b) => (counts.get(b) ?? 0) - (counts.get(a) ?? 0));
  const ends = new Set(links.flatMap(([start, , end]) => [start, end]));
  const all = [...new Set([...frequent(counts.keys()).filter(isWanted), ...frequent(ends)])];
  const drawn = all.slice(0, DRAWN_LABELS_MAX);
  const between = links.filter(([start, , end]) => drawn.includes(start) && drawn.includes(end));
  const pairs = Map.groupBy(between, ([start, , end]) => JSON.stringify([start, end]));
  const among = [...pairs.values()]
    .sort((a, b) => b.length - a.length)
    .flatMap((same) => (same.length > 3 ? [same[0].with(1, counted(same.length, "type"))] : same));
  const isCut = isPart || drawn.length < all.length || among.length > DRAWN_LINKS_MAX;
  const text = `Only the most frequent labels and connections are drawn.${fits ? " The filter finds the others." : ""}`;
  return schemaPanel(drawn, among.slice(0, DRAWN_LINKS_MAX), {
    ...options,
    remainder: isCut ? { text } : null,
  });
}
