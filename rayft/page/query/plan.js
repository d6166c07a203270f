// The plan of EXPLAIN and PROFILE as a tree: the last step on top, what feeds it below.

import { counted } from "../client/values.js";
import { h } from "../common/dom.js";

export function planTree(plan) {
  const slowest = Math.max(...times(plan), 1);
  return h("div", { class: "scroll plan" }, h("ul", {}, step(plan, slowest)));
}

const times = (node) => [node.time ?? 0, ...node.children.flatMap(times)];

function step(node, slowest) {
  const { Details: details, EstimatedRows: estimated } = node.arguments;
  const facts = [
    node.records !== undefined && counted(node.records, "row"),
    estimated !== undefined && `${Math.round(estimated).toLocaleString()} estimated`,
    node.time !== undefined && `${(node.time / 1e6).toFixed(2)} ms`,
  ].filter(Boolean);
  const bar = h("meter", {
    max: slowest,
    value: node.time ?? 0,
    "aria-label": "Share of the time",
  });
  return h(
    "li",
    {},
    h(
      "div",
      { class: "step" },
      h("strong", {}, node.operatorType),
      details && h("code", {}, details),
      h("span", { class: "faint" }, facts.join(" · ")),
      node.time !== undefined && bar,
    ),
    node.children.length > 0 &&
      h(
        "ul",
        {},
        node.children.map((child) => step(child, slowest)),
      ),
  );
}
