// The corrections that a user has made in the picture of a result. They are written into the
// result's rows, so that its table, its JSON and its files agree with the picture.

export class Corrections {
  // Whether the rows have values outside nodes and relationships, which may stem from an old value.
  leavesOldValues = false;

  #result;
  #properties = { Node: new Map(), Relationship: new Map() }; // by element id

  /** @param {import("../client/api.js").Result} result */
  constructor(result) {
    this.#result = result;
  }

  /** Gives a node or relationship of the picture its properties in all rows, also in later ones. */
  add({ id, labels, properties }) {
    this.#properties[labels ? "Node" : "Relationship"].set(id, properties);
    this.#result.onRow = (row) => this.#applyToAll(row);
    for (const row of this.#result.rows) this.#applyToAll(row);
  }

  #applyToAll(values) {
    for (const { $type: type, _value: value } of values) {
      if (type === "Node" || type === "Relationship")
        value._properties = this.#properties[type].get(value._element_id) ?? value._properties;
      else if (["List", "Path", "Map"].includes(type)) this.#applyToAll(Object.values(value));
      else this.leavesOldValues = true;
    }
  }
}
