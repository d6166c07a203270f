// The list below a picture's search box, with the nodes of the database that fit what is typed.

import { currentLogin } from "../client/login.js";
import { shorten, text } from "../client/values.js";
import { button, fill, h } from "../common/dom.js";
import { wordsOf } from "../common/words.js";
import { captionOf, decidingLabel, styleOf, swatch } from "../picture/label_styles.js";
import { FOUND_MAX, search, searchable } from "./search.js";

const PAUSE_MS = 200; // the search begins after this pause in typing
const TELLING_KEYS_MAX = 3;
const VALUE_CHARACTERS = 80;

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
      const [schema] = await Promise.all([this.#schema, currentLogin().pause(PAUSE_MS)]);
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
        described(match, this.#matches),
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

const captionFor = (match) => captionOf(match, styleOf(decidingLabel(match.labels)).captionKey);
const textAt = ({ properties }, key) =>
  Object.hasOwn(properties, key) ? text(properties[key]) : "";

/** The properties that tell a node from the matches with the same caption, unique keys first. */
function tellingKeys(match, matches) {
  let namesakes = matches.filter(
    (other) =>
      decidingLabel(other.labels) === decidingLabel(match.labels) &&
      captionFor(other) === captionFor(match),
  );
  const isBrief = (key) =>
    !["List", "Map", "Vector"].includes(match.properties[key].$type) &&
    textAt(match, key).length <= 4 * VALUE_CHARACTERS;
  const keys = [];
  for (const key of [...match.uniqueKeys, ...Object.keys(match.properties).filter(isBrief)]) {
    const equal = namesakes.filter((other) => textAt(other, key) === textAt(match, key));
    if (equal.length < namesakes.length) keys.push(key);
    namesakes = equal;
  }
  return keys.slice(0, TELLING_KEYS_MAX);
}

/** Long keys, such as paths, often differ only near their ends. */
function withoutMiddle(value) {
  const letters = [...value];
  if (letters.length <= VALUE_CHARACTERS) return value;
  const head = VALUE_CHARACTERS / 4;
  return [...letters.slice(0, head), "…", ...letters.slice(head - VALUE_CHARACTERS)].join("");
}

/** A node's caption and label, what tells it apart, and the matching value if that is another. */
function described(match, matches) {
  const label = decidingLabel(match.labels);
  const caption = captionFor(match);
  const details = new Map(
    tellingKeys(match, matches).map((key) => [key, withoutMiddle(textAt(match, key))]),
  );
  const matching = match.key ? shorten(textAt(match, match.key), VALUE_CHARACTERS) : caption;
  if (matching !== caption && !details.has(match.key)) details.set(match.key, matching);
  return [
    h(
      "div",
      { class: "entry" },
      swatch(label),
      h("span", {}, caption),
      h("span", { class: "count" }, shorten(label, 24)),
    ),
    ...Array.from(details, ([key, value]) => h("small", { class: "faint" }, `${key}: ${value}`)),
  ];
}
