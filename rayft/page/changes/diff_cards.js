// A diff as a graph and as tables: that of a branch, or that of two past states.

import { ask, readAll } from "../client/api.js";
import { counted, plain } from "../client/values.js";
import { fill, fullScreenButton, h } from "../common/dom.js";
import { tableCard } from "../common/table.js";
import { NODES_MAX } from "../picture/graph_model.js";
import { GraphPanel } from "../picture/graph_panel.js";
import { captionOf } from "../picture/label_styles.js";
import { target } from "../schema/schema_view.js";
import { changeName, differences } from "./change_inspector.js";

const ROW = "RETURN change, entity, id, elementId, before, after";
const OF_KIND = `AND change = $change AND entity = $entity ${ROW} LIMIT $limit`;
const WITH_IDS = `AND entity = $entity AND id IN $ids ${ROW}`;
const SCHEMA = "AND id IS NULL RETURN change, entity, coalesce(after, before) AS rule";
const NODES = "MATCH (n) WHERE id(n) IN $ids RETURN id(n), n";
const CHANGED = "The branch has changed while its changes were read. Press Refresh.";
// Each changed relationship adds up to two nodes, and a small window has room for 100 nodes.
const changesAtFirst = () => (innerWidth * innerHeight < 600_000 ? 50 : 100);
export const TABLE_ROWS_MAX = 500;

export class DiffCards {
  #query;
  #conflicts;

  /**
   * `query.seen` yields the rows of the procedure call `query.call`, and ends with a condition.
   * It runs with `query.parameters` and the options `query.source`. `conflicts` are marked.
   */
  constructor(query, conflicts) {
    this.#query = query;
    this.#conflicts = conflicts;
  }

  /** The elements of a diff, for `counts` with {change, entity, total}. Each may be absent. */
  async of(counts) {
    const kinds = counts.filter(({ entity }) => entity === "node" || entity === "relationship");
    const [picture, schema] = await Promise.all([
      kinds.length > 0 && this.#picture(kinds),
      kinds.length < counts.length && this.#schemaCard(),
    ]);
    const [graph, table] = picture || [];
    return { graph, table, schema };
  }

  /** The graph and the table of the changes. `kinds` has {change, entity, total} for each kind. */
  async #picture(kinds) {
    const total = kinds.reduce((sum, kind) => sum + kind.total, 0);
    const table = h("div");
    let [limit, loaded] = [changesAtFirst() / 2, 0];
    const load = async () => {
      limit *= 2;
      const entities = await this.#entities(shares(kinds, limit));
      const changed = entities.filter(({ _value }) => _value._change !== "unchanged");
      loaded = changed.length;
      panel.add([entities]);
      const isStale = loaded < Math.min(limit, total);
      fill(
        table,
        isStale && h("p", { class: "warning" }, CHANGED),
        changesCard(changed, entities, total, this.#query.call),
      );
    };
    const remainder = () =>
      loaded >= total
        ? null
        : {
            load: limit < Math.min(total, NODES_MAX) ? load : undefined,
            text: `Fetched: ${loaded.toLocaleString()} of ${counted(total, "change")}.`,
          };
    const tools = [fullScreenButton(() => panel.element)];
    const panel = new GraphPanel({ remainder, isDiff: true, tools });
    await load();
    panel.show();
    return [panel.element, table];
  }

  /** Reads a limited number of changes of each kind, and their relationships' end nodes. */
  async #entities(limits) {
    const { seen, parameters, source } = this.#query;
    const read = (rest, more) => readAll(`${seen} ${rest}`, { ...parameters, ...more }, source);
    const withIds = (entity, ids) => (ids.length ? read(WITH_IDS, { entity, ids }) : []);
    const drawn = this.#conflicts.slice(0, TABLE_ROWS_MAX);
    const conflicts = (entity) => drawn.filter((conflict) => conflict.entity === entity);
    const conflictsAt = (entity, id) => conflicts(entity).filter((one) => one.id === plain(id));
    const rows = await Promise.all([
      ...["node", "relationship"].map((entity) =>
        withIds(
          entity,
          conflicts(entity).map(({ id }) => id),
        ),
      ),
      ...limits.map((kind) => read(OF_KIND, kind)),
    ]);
    const changes = [...new Map(rows.flat().map((row) => [row[3]._value, changeOf(row)])).values()];
    for (const { entity, id, common } of changes) common._conflicts = conflictsAt(entity, id);
    const links = changes.filter(({ entity }) => entity === "relationship");
    const nodes = new Map();
    const addNodes = (list) => {
      for (const node of list) nodes.set(node.id._value, nodeValue(node));
    };
    const missing = () =>
      links.flatMap(({ state }) => [state.start, state.end]).filter((id) => !nodes.has(id._value));
    addNodes(changes.filter(({ entity }) => entity === "node"));
    // An end may be a changed node that was beyond the limit, and must not look unchanged.
    addNodes((await withIds("node", missing())).map(changeOf));
    for (const [id, node] of missing().length
      ? await readAll(NODES, { ids: missing() }, source)
      : []) {
      const marks = { _change: "unchanged", _conflicts: conflictsAt("node", id) };
      nodes.set(id._value, { ...node, _value: { ...node._value, ...marks } });
    }
    // The branch may have changed between these queries.
    const hasEnds = ({ state }) => nodes.has(state.start._value) && nodes.has(state.end._value);
    return [...nodes.values(), ...links.filter(hasEnds).map((link) => linkValue(link, nodes))];
  }

  async #schemaCard() {
    const { seen, parameters, source } = this.#query;
    const rows = await ask(`${seen} ${SCHEMA}`, parameters, source);
    if (rows.length === 0) return h("p", { class: "warning" }, CHANGED);
    const cells = ({ change, entity, rule }) => [
      changeName(change),
      `${rule.type} ${entity}`,
      rule.name,
      h("code", {}, [target(rule), ...detailsOf(rule)].join(" ")),
    ];
    return tableCard("Indexes and constraints", ["Change", "Type", "Name", "On"], rows.map(cells));
  }
}

/** What an index or a constraint has besides its labels and properties. */
const detailsOf = ({ propertyType, enforcedLabel, options }) =>
  [propertyType, enforcedLabel, options && JSON.stringify(options)].filter(Boolean);

/** Divides `limit` among the kinds, so that a few deletions show beside a million new nodes. */
function shares(kinds, limit) {
  let left = limit;
  return [...kinds]
    .sort((a, b) => a.total - b.total)
    .map(({ change, entity, total }, index) => {
      const share = Math.min(total, Math.ceil(left / (kinds.length - index)));
      left -= share;
      return { change, entity, limit: share };
    });
}

/** How a sentence begins for each kind of change: as it was made, and as a revert undoes it. */
const DONE = { created: "Created", changed: "Changed", deleted: "Deleted" };
export const UNDONE = {
  created: "Will be deleted",
  changed: "Will be changed back",
  deleted: "Will be restored",
};
export const REVERTED = { created: "Deleted", changed: "Changed back", deleted: "Restored" };

/** Sentences that count the changes, each with its remark `about`; empty if there are none. */
export function summaryOf(counts, words = DONE) {
  const noun = (entity, total) =>
    entity === "index" && total > 1 ? `${total} indexes` : counted(total, entity);
  const sentences = Object.entries(words).flatMap(([kind, word]) => {
    const own = counts.filter(({ change }) => change === kind);
    const parts = own.map(
      ({ entity, total, about }) => noun(entity, total) + (about ? ` (${about})` : ""),
    );
    return parts.length ? [`${word}: ${parts.join(", ")}.`] : [];
  });
  return sentences.join(" ");
}

function changesCard(changed, entities, total, call) {
  const nodes = new Map(entities.filter(isNode).map(({ _value }) => [_value._element_id, _value]));
  const caption = (node) => captionOf({ labels: node._labels, properties: node._properties });
  const cells = (entity) => {
    const { _change: change, _before: before, _labels: labels, ...value } = entity._value;
    const ends = [value._start_node_element_id, value._end_node_element_id];
    return [
      changeName(change),
      labels?.map((label) => `:${label}`).join(" ") ?? `[:${value._type}]`,
      labels ? caption(entity._value) : ends.map((id) => caption(nodes.get(id))).join(" → "),
      h("div", {}, differences({ change, before, labels, properties: value._properties })),
    ];
  };
  const rows = changed.slice(0, TABLE_ROWS_MAX).map(cells);
  const card = tableCard("Nodes and relationships", ["Change", "Kind", "Which", "Values"], rows);
  if (rows.length < total) {
    const listed = `Listed: ${rows.length} of ${counted(total, "change")}. `;
    const all = [h("code", {}, `CALL ${call}`), " returns all."];
    card.append(h("p", { class: "faint" }, listed, all));
  }
  return card;
}

const isNode = ({ $type }) => $type === "Node";

/** A row of the diff. `state` is the entity as it is, or as it was when it was deleted. */
function changeOf([change, entity, id, elementId, before, after]) {
  const old = before._value;
  return {
    entity: entity._value,
    id,
    state: after._value ?? old,
    common: {
      _element_id: elementId._value,
      _properties: (after._value ?? old).properties._value,
      _change: change._value,
      _before: old && {
        labels: old.labels && plain(old.labels),
        properties: old.properties._value,
      },
    },
  };
}

const nodeValue = ({ state, common }) => ({
  $type: "Node",
  _value: { ...common, _labels: plain(state.labels) },
});

const linkValue = ({ state, common }, nodes) => ({
  $type: "Relationship",
  _value: {
    ...common,
    _type: state.type._value,
    _start_node_element_id: nodes.get(state.start._value)._value._element_id,
    _end_node_element_id: nodes.get(state.end._value)._value._element_id,
  },
});
