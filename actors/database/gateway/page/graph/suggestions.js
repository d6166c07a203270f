// The list below a picture's search box, with the nodes of the database that fit what is typed.

import { shorten, text } from "../client/values.js";
import { button, fill, h } from "../common/dom.js";
import { wordsOf } from "../common/words.js";
import { captionOf, decidingLabel, styleOf, swatch } from "../picture/label_styles.js";
import { FOUND_MAX, search, searchable } from "./search.js";

const PAUSE_MS = 200; // the search begins after this pause in typing

let lists = 0;

export class Suggestions {
  /** @type {import("./search.js").Match[]} */
  #matches = [];
  #picked = 0;
  #schema = null; // read anew whenever the box gets the focus
  #typing = new AbortController();
  #searched = Promise.resolve();

  /**
   * @param {HTMLInputElement} input
   * @param {string} database
   * @param {(ids: string[]) => void} take gets the nodes that the user has picked
   */
  constructor(input, database, take) {
    this.input = input;
    this.database = database;
    this.take = take;
    this.list = h("ul", {
      id: `suggestions-${++lists}`,
      role: "listbox",
      "aria-label": "Found nodes",
    });
    this.status = h("p", { class: "bar faint", role: "status" });
    const onmousedown = (event) => event.preventDefault(); // the box keeps the focus
    this.element = h(
      "div",
      { class: "suggestions", hidden: true, onmousedown },
      this.list,
      this.status,
    );
    input.after(this.element);
    Object.assign(input, {
      role: "combobox",
      ariaExpanded: "false",
      autocomplete: "off",
      maxLength: 200,
    });
    input.setAttribute("aria-controls", this.list.id);
    input.addEventListener("input", () => this.#begin());
    input.addEventListener("keydown", (event) => this.#onKey(event));
    input.addEventListener("focus", () => (this.#schema = null));
    input.parentElement.addEventListener("focusout", () => {
      setTimeout(() => input.parentElement.matches(":focus-within") || this.#close());
    });
  }

  #close() {
    this.#typing.abort();
    this.#picked = 0;
    this.#show([]);
    this.element.hidden = true;
    this.input.ariaExpanded = "false";
  }

  #begin(thorough = false) {
    this.#close();
    if (!wordsOf(this.input.value).length) return;
    this.#typing = new AbortController();
    Object.assign(this.element, { hidden: false, ariaBusy: "true" });
    this.input.ariaExpanded = "true";
    fill(this.status, "Searching…");
    this.#searched = this.#search(this.input.value.trim(), {
      signal: this.#typing.signal,
      thorough,
    });
  }

  async #search(typed, options) {
    try {
      this.#schema ??= searchable(this.database);
      const [schema] = await Promise.all([
        this.#schema,
        new Promise((resolve) => setTimeout(resolve, PAUSE_MS)),
      ]);
      const isThorough = await search(schema, typed, (matches) => this.#show(matches), options);
      options.signal.throwIfAborted();
      const { length } = this.#matches;
      const further = () => {
        this.input.focus();
        this.#begin(true);
      };
      fill(
        this.status,
        !length && "No node has these words. ",
        length === FOUND_MAX && "There may be more. ",
        schema.remark,
        length > 1 &&
          button(`Add these ${length}`, () => this.#take(this.#matches), { class: "link" }),
        !isThorough && button("Search all texts", further, { class: "link" }),
      );
    } catch (error) {
      if (options.signal.aborted) return;
      this.#schema = null;
      fill(
        this.status,
        h("span", { class: "error" }, `The search did not finish. ${error.message}`),
      );
    }
    this.element.ariaBusy = null;
  }

  #show(matches) {
    this.#matches = matches.slice(0, FOUND_MAX);
    const option = (match, index) =>
      h(
        "li",
        {
          id: `${this.list.id}-${index}`,
          role: "option",
          "aria-selected": String(index === this.#picked),
          onclick: () => this.#take([match]),
        },
        described(match),
      );
    fill(this.list, this.#matches.map(option));
    this.input.setAttribute("aria-activedescendant", this.list.children[this.#picked]?.id ?? "");
  }

  #take(matches) {
    this.#close();
    this.input.value = "";
    this.take(matches.map((match) => match.id));
  }

  async #onKey(event) {
    if (event.isComposing) return;
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    const { length } = this.#matches;
    if (step && length) {
      event.preventDefault();
      this.#picked = (this.#picked + step + length) % length;
      this.#show(this.#matches);
      this.list.children[this.#picked].scrollIntoView({ block: "nearest" });
    } else if (event.key === "Escape" && !this.element.hidden) {
      event.preventDefault(); // the words stay, and mark their nodes in the picture
      event.stopPropagation();
      this.#close();
    } else if (event.key === "Enter") {
      if (this.element.hidden) this.#begin();
      const { signal } = this.#typing;
      if (!length) await this.#searched;
      if (!signal.aborted && this.#matches.length) this.#take([this.#matches[this.#picked]]);
    }
  }
}

/** A node's caption and label, and the matching value if that is not the caption. */
function described(match) {
  const label = decidingLabel(match.labels);
  const caption = captionOf(match, styleOf(label).captionKey);
  const value = match.key ? shorten(text(match.properties[match.key]), 80) : caption;
  return [
    h(
      "div",
      { class: "entry" },
      swatch(label),
      h("span", {}, caption),
      h("span", { class: "count" }, shorten(label, 24)),
    ),
    value !== caption && h("small", { class: "faint" }, `${match.key}: ${value}`),
  ];
}
