// The pictures that the browser keeps for one user and one database.
//
// A saved picture holds element ids and positions, but no labels, types or property values. Opening
// it reads the elements again, so it shows nothing that was erased or that the user may not see.

import { perform } from "../client/actions.js";
import { currentLogin } from "../client/login.js";
import { confirmed } from "../common/dialogs.js";
import { button, fill, h } from "../common/dom.js";
import { LAYOUTS } from "../picture/graph_canvas.js";

const isPicture = (picture) =>
  typeof picture?.name === "string" &&
  Object.hasOwn(LAYOUTS, picture.style?.layout) &&
  [picture.nodes, picture.links].every(Array.isArray);

/** The saved form of the picture that a model draws. */
function pictureOf(model, name) {
  const { drawnLayout: layout, colourKey, sizeKey, isScale } = model;
  // On a map, a position would reveal the node's coordinates.
  const position = ({ x, y }) => (layout === "coordinates" ? [] : [x, y]);
  return {
    name,
    style: { layout, colourKey, sizeKey, isScale },
    nodes: model.drawnNodes.map((node) => [node.id, ...position(node)]),
    links: model.drawnLinks.filter((link) => !link.isOther).map((link) => link.id),
    withOthers: model.drawnLinks.some((link) => link.isOther),
  };
}

export class SavedPictures {
  #login = currentLogin();
  #database;

  constructor(database) {
    this.#database = database;
  }

  #load(inTab = false) {
    return this.#login.loadList("pictures", isPicture, { database: this.#database, inTab });
  }

  #store(pictures, inTab = false) {
    return this.#login.storeList("pictures", pictures, { database: this.#database, inTab });
  }

  /** The unnamed picture that this tab shows again after a reload, if there is one. */
  loadDraft() {
    return this.#load(true)[0];
  }

  storeDraft(model) {
    if (!this.#store([pictureOf(model, "")], true)) this.dropDraft();
  }

  dropDraft() {
    this.#store([], true);
  }

  /** Lets the user save the model's picture, delete a saved one, or choose one for `open`. */
  showDialog(model, open) {
    const list = h("div", { class: "section" });
    const entry = (picture) => {
      const { name } = picture;
      const choose = () => {
        list.closest("dialog").close();
        open(picture);
      };
      const remove = async () => {
        if (await confirmed(`Delete the saved picture "${name}"?`, "Delete"))
          this.#replace(name, []);
        refresh();
      };
      return h(
        "div",
        { class: "saved" },
        button(h("span", {}, name), choose, { class: "entry action" }),
        button("×", remove, { class: "quiet", "aria-label": `Delete ${name}`, title: "Delete" }),
      );
    };
    const refresh = () => fill(list, this.#load().map(entry));
    refresh();
    const input = h("input", { required: true, pattern: ".*\\S.*", autofocus: true });
    const save = () => {
      const name = input.value.trim();
      if (!model.drawnNodes.length) throw new Error("Nothing was saved: the picture is empty.");
      this.#replace(name, [pictureOf(model, name)]);
      return `Saved the picture "${name}" in this browser.`;
    };
    const field = h("label", { class: "field" }, "Name for the current picture", input);
    perform({
      database: this.#database,
      question: "Saved pictures",
      verb: "Save",
      fields: [list, field],
      doing: "Saving the picture",
      work: save,
    });
  }

  #replace(name, pictures) {
    const others = this.#load().filter((picture) => picture.name !== name);
    if (!this.#store([...others, ...pictures]))
      throw new Error("Nothing was saved: the browser's storage is full or switched off.");
  }
}
