// A text area for Cypher. It is transparent, and lies over a highlighted copy of its text.

import { pieces } from "../client/cypher.js";
import { currentLogin } from "../client/login.js";
import { h } from "../common/dom.js";
import { complete } from "./completion.js";
import { findMistake } from "./mistakes.js";

const HISTORY_MAX = 200;
const PAUSE_MS = 500; // the text is checked after this pause in typing

export class Editor {
  #offers = [];
  #start = 0;
  #picked = 0;
  #typing = new AbortController(); // cancels pending work when the text changes
  #login = currentLogin();
  // A user's history may hold secrets, so it must not outlive a tab that is closed without Log out.
  #historyPlace = { inTab: Boolean(this.#login.name) };
  #history = this.#login.loadList(
    "history",
    (query) => typeof query === "string",
    this.#historyPlace,
  );
  #place = this.#history.length;

  /** `run()` is called for Ctrl-Enter. */
  constructor(run) {
    this.area = h("textarea", {
      rows: "3",
      spellcheck: "false",
      autocapitalize: "off",
      autocomplete: "off",
      placeholder: "Write a query, or :help",
      "aria-label": "Cypher query",
      "aria-describedby": "editor-keys",
      "aria-controls": "offers",
      oninput: () => this.#typed(),
      onscroll: () => this.#follow(),
      onblur: () => this.#offer([]),
      onkeydown: (event) => this.#key(event, run),
    });
    this.colours = h("pre", { "aria-hidden": "true" });
    this.list = h("ul", {
      class: "offers",
      id: "offers",
      role: "listbox",
      "aria-label": "Completions",
      hidden: true,
    });
    this.remark = h("p", { class: "remark", role: "status" });
    const keys = "Ctrl-Enter runs. Ctrl-Up and Ctrl-Down: earlier queries. Tab takes a completion.";
    this.element = h(
      "div",
      {},
      h("div", { class: "editor" }, this.colours, this.area, this.list),
      this.remark,
      h("p", { id: "editor-keys", class: "unseen" }, keys),
    );
    new ResizeObserver(() => requestAnimationFrame(() => this.#fitHeight())).observe(this.element);
  }

  get text() {
    return this.area.value;
  }

  set text(query) {
    this.area.value = query;
    this.#changed();
  }

  /** Underlines the word at this index of the text, until the text changes. */
  markError(index) {
    this.#paint(Math.min(index, this.text.trimEnd().length - 1));
    this.area.setSelectionRange(index, index);
    const mark = this.colours.querySelector(".mistake");
    if (mark instanceof HTMLElement)
      this.area.scrollTop = mark.offsetTop - this.area.clientHeight / 2;
  }

  /** Adds a query to the history, unless it may contain a password. */
  remember(query) {
    if (/password/i.test(query)) return;
    this.#history = [...this.#history.filter((old) => old !== query), query].slice(-HISTORY_MAX);
    this.#place = this.#history.length;
    this.#login.storeList("history", this.#history, this.#historyPlace);
  }

  get history() {
    return [...this.#history].reverse();
  }

  /** Clears the previous diagnostics, and returns a signal that aborts at the next edit. */
  #changed() {
    this.#typing.abort();
    this.#typing = new AbortController();
    this.remark.textContent = "";
    this.#paint();
    this.#offer([]);
    return this.#typing.signal;
  }

  async #typed() {
    const signal = this.#changed();
    this.#checkAfterPause(signal);
    const { start, offers } = await complete(this.text, this.area.selectionStart);
    if (signal.aborted || document.activeElement !== this.area) return;
    this.#start = start;
    this.#offer(offers);
  }

  async #checkAfterPause(signal) {
    await this.#login.pause(PAUSE_MS);
    if (signal.aborted) return;
    const mistake = await findMistake(this.text, signal);
    // A word for which completions are offered is not finished.
    if (signal.aborted || !mistake || (this.#offers.length && mistake.index >= this.#start)) return;
    this.#paint(Math.min(mistake.index, this.text.trimEnd().length - 1), mistake.isWarning);
    this.remark.className = `remark ${mistake.isWarning ? "warning" : "error"}`;
    this.remark.textContent = mistake.message;
  }

  #paint(errorIndex = -1, isWarning = false) {
    const spans = pieces(this.text).map(({ kind, text, start }) => {
      const isWrong = start <= errorIndex && errorIndex < start + text.length;
      return h(
        "span",
        { class: isWrong ? `${kind} ${isWarning ? "doubt" : "mistake"}` : kind },
        text,
      );
    });
    this.colours.replaceChildren(...spans, "\n");
    this.area.setAttribute("aria-invalid", String(errorIndex >= 0 && !isWarning));
    this.#fitHeight();
    this.#follow();
  }

  /** Makes the text area as high as its text, including lines that wrap. */
  #fitHeight() {
    this.area.style.height = "";
    if (this.area.scrollHeight) this.area.style.height = `${this.area.scrollHeight + 2}px`;
  }

  #follow() {
    this.colours.scrollTop = this.area.scrollTop;
    this.colours.scrollLeft = this.area.scrollLeft;
  }

  #offer(offers) {
    this.#offers = offers;
    this.#picked = 0;
    this.#showOffers();
  }

  #showOffers() {
    this.list.hidden = !this.#offers.length;
    this.list.replaceChildren(
      ...this.#offers.map((offer, place) =>
        h(
          "li",
          {
            role: "option",
            id: `offer-${place}`,
            "aria-selected": String(place === this.#picked),
            onmousedown: (event) => {
              event.preventDefault(); // the text area keeps the focus
              this.#take(offer);
            },
          },
          offer,
        ),
      ),
    );
    this.area.setAttribute(
      "aria-activedescendant",
      this.#offers.length ? `offer-${this.#picked}` : "",
    );
    const lines = this.text.slice(0, this.#start).split("\n");
    this.list.style.left = `calc(${lines.at(-1).length}ch + 12px)`;
    this.list.style.top = `calc(${lines.length * 1.5}em + 14px - ${this.area.scrollTop}px)`;
  }

  #take(offer) {
    this.area.setRangeText(offer, this.#start, this.area.selectionStart, "end");
    this.#checkAfterPause(this.#changed());
  }

  #key(event, run) {
    const offered = this.#offers.length;
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) {
      this.#offer([]);
      run();
    } else if (step && event.ctrlKey) this.#recall(step);
    else if (step && offered) {
      this.#picked = (this.#picked + step + offered) % offered;
      this.#showOffers();
    } else if (event.key === "Tab" && offered) this.#take(this.#offers[this.#picked]);
    else if (event.key === "Escape" && offered) this.#offer([]);
    else return;
    event.preventDefault();
  }

  #recall(step) {
    this.#place = Math.min(Math.max(this.#place + step, 0), this.#history.length);
    this.text = this.#history[this.#place] ?? "";
  }
}
