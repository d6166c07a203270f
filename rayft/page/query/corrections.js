// The corrections that a user has made, in any picture, since a query ran. They are written into
// the result's rows, so that its table, its JSON and its files agree with the database.

export class Corrections {
  // Whether the rows have values outside nodes and relationships, which may stem from an old value.
  leavesOldValues = false;

  #result;
  #replacedCount = 0;
  #properties = { Node: new Map(), Relationship: new Map() }; // by element id

  /** @param {import("../client/api.js").Result} result */
  constructor(result) {
    this.#result = result;
  }

  /** Gives an entity its properties in all rows, also in later ones. Returns whether a row has it. */
  add({ id, labels, properties }) {
    this.#properties[labels ? "Node" : "Relationship"].set(id, properties);
    this.#result.onRow = (row) => this.#applyToAll(row);
    const countBefore = this.#replacedCount;
    for (const row of this.#result.rows) this.#applyToAll(row);
    return this.#replacedCount > countBefore;
  }

  #applyToAll(values) {
    for (const { $type: type, _value: value } of values) {
      if (type === "Node" || type === "Relationship") {
        const properties = this.#properties[type].get(value._element_id) ?? value._properties;
        if (properties !== value._properties) this.#replacedCount += 1;
        value._properties = properties;
      } else if (["List", "Path", "Map"].includes(type)) this.#applyToAll(Object.values(value));
      else this.leavesOldValues = true;
    }
  }
}
