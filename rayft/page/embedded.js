// The picture in a notebook. `client/display/picture.py` puts this module, what it imports, and the
// graph into one frame, which can reach no server.

import { button } from "./common/dom.js";
import { GraphPanel } from "./picture/graph_panel.js";
import { preferColours } from "./picture/label_styles.js";
import { frequentSchemaPanel } from "./schema/schema_picture.js";

const { entities, schema, labels, isPart } = JSON.parse(
  document.getElementById("content").textContent,
);
const toggle = () =>
  document.fullscreenElement ? document.exitFullscreen() : document.body.requestFullscreen();
const tools = document.fullscreenEnabled ? [button("Full screen", toggle)] : [];

function resultPanel() {
  const remainder = () =>
    isPart ? { text: "The picture has only the beginning of the result." } : null;
  const panel = new GraphPanel({ remainder, tools, limit: Infinity });
  panel.add([entities]);
  panel.show();
  return panel;
}

preferColours(labels);
const panel = schema
  ? frequentSchemaPanel(new Map(schema.counts), schema.links, { tools, isPart })
  : resultPanel();
document.body.append(panel.element);
