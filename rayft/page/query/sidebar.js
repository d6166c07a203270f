// The editor's sidebar: the database's labels, types and property keys, and saved queries.

import { catalog } from "../client/catalog.js";
import { labelQuery, quoted, typeQuery } from "../client/cypher.js";
import { currentLogin } from "../client/login.js";
import { confirmed } from "../common/dialogs.js";
import { button, download, fill, h } from "../common/dom.js";
import { swatch } from "../picture/label_styles.js";
import { isSaved, withImported } from "./sharing.js";

// The number of entries that a list shows at first. A button reveals the rest.
const ENTRIES_AT_FIRST = 15;
const roomy = matchMedia("(min-width: 1100px)");

export class Sidebar {
  #login = currentLogin();
  #unfolded = new Set(); // the titles of the lists that show all their entries

  /** `run(query)` runs a query. `edit(query)` only puts it into the editor, for it may write. */
  constructor({ run, edit }) {
    const folding = (action) => (query) => {
      this.element.open = roomy.matches;
      action(query);
    };
    this.run = folding(run);
    this.edit = folding(edit);
    this.lists = h("div", { class: "lists" });
    const summary = h("summary", {}, "Labels, types and saved queries");
    this.element = h(
      "details",
      { class: "sidebar card", open: roomy.matches },
      summary,
      this.lists,
    );
    roomy.addEventListener("change", () => (this.element.open = roomy.matches), {
      signal: this.#login.signal,
    });
  }

  get #saved() {
    return this.#login.loadList("saved", isSaved);
  }

  /** Saves a query in the browser, in place of one with the same name. */
  save(name, query) {
    this.#store([...this.#saved.filter((saved) => saved.name !== name), { name, query }]);
    this.element.open = true;
  }

  /** Shows the catalog and the saved queries as they are now. */
  refresh() {
    const entry = (content, query, number) =>
      button([content, count(number)], () => this.run(query), { class: "entry" });
    const name = (text) => h("span", {}, text);
    fill(
      this.lists,
      this.#list("Nodes", catalog.nodeCount, [...catalog.labels], ([label, number]) =>
        entry([swatch(label), name(label)], labelQuery(label), number),
      ),
      this.#list("Relationships", catalog.relationshipCount, [...catalog.types], ([type, number]) =>
        entry(name(type), typeQuery(type), number),
      ),
      this.#list(
        "Saved queries",
        null,
        this.#saved,
        (saved) => this.#savedEntry(saved),
        this.#transferButtons(),
      ),
      this.#list("Property keys", null, catalog.keys, (key) =>
        button(key, () => this.run(keyQuery(key)), { class: "kind" }),
      ),
    );
  }

  #list(title, total, items, entryOf, footer = null) {
    const shown = this.#unfolded.has(title) ? items : items.slice(0, ENTRIES_AT_FIRST);
    const unfold = () => {
      this.#unfolded.add(title);
      this.refresh();
    };
    return h(
      "section",
      {},
      h("h3", {}, title, count(total)),
      shown.map(entryOf),
      !items.length && !total && h("p", { class: "faint" }, "None"),
      shown.length < items.length &&
        button(`Show all ${items.length.toLocaleString()}`, unfold, { class: "link" }),
      footer,
    );
  }

  #transferButtons() {
    const save = () =>
      download(
        "saved-queries.json",
        new Blob([JSON.stringify(this.#saved, null, 2)], { type: "application/json" }),
      );
    const load = () => {
      const onchange = async () => this.#store(await withImported(this.#saved, picker.files[0]));
      const picker = h("input", { type: "file", accept: ".json", onchange });
      picker.click();
    };
    const link = (title, action) =>
      button(title, action, { class: "link", "aria-label": `${title} queries` });
    return h(
      "div",
      { class: "bar" },
      this.#saved.length > 0 && link("Export", save),
      link("Import", load),
    );
  }

  #savedEntry({ name, query }) {
    const remove = async () =>
      (await confirmed(`Delete the saved query "${name}"?`, "Delete")) &&
      this.#store(this.#saved.filter((saved) => saved.name !== name));
    return h(
      "div",
      { class: "saved" },
      button(h("span", {}, name), () => this.edit(query), { class: "entry", title: query }),
      button("×", remove, { class: "quiet", "aria-label": `Delete ${name}`, title: "Delete" }),
    );
  }

  #store(queries) {
    if (!this.#login.storeList("saved", queries)) {
      throw new Error("Nothing was saved: the browser's storage is full or switched off.");
    }
    this.refresh();
  }
}

const count = (number) => number != null && h("span", { class: "count" }, number.toLocaleString());

function keyQuery(key) {
  const values = (pattern, entity) =>
    `MATCH ${pattern} WHERE x.${quoted(key)} IS NOT NULL\nRETURN DISTINCT '${entity}' AS entity, x.${quoted(key)} AS value LIMIT 25`;
  return `${values("(x)", "node")}\nUNION ALL\n${values("()-[x]->()", "relationship")}`;
}
