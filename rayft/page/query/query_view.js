// The view "Query": the editor, the sidebar, and a frame for each run with the newest on top.

import { nameField, perform } from "../client/actions.js";
import { ask, chosen, run, ServerLost } from "../client/api.js";
import { catalog, refreshCatalog } from "../client/catalog.js";
import { pieces, quoted, statements } from "../client/cypher.js";
import { refreshDatabases } from "../client/databases.js";
import { currentLogin } from "../client/login.js";
import { checkLogin } from "../client/session.js";
import { counted, shorten } from "../client/values.js";
import { button, fill, h } from "../common/dom.js";
import { corrections } from "../graph/correction.js";
import { parameterTable, runCommand } from "./commands.js";
import { Editor } from "./editor.js";
import { EXAMPLE, QUERIES } from "./example.js";
import { indexOf, offsetIn } from "./mistakes.js";
import { resultView } from "./result_view.js";
import { showLink, takeSharedQuery } from "./sharing.js";
import { Sidebar } from "./sidebar.js";

// Older frames are removed, because each holds its rows in memory.
const FRAMES_MAX = 20;
const PROFILED_ROWS_MAX = 100_000;
// How many rows are kept of a statement that is read to its end because another one follows it.
const SCRIPT_ROWS_MAX = 10_000;
const WHAT_STAYS =
  "What was committed stays: earlier statements, and the finished batches of a statement that writes in batches. This statement may also have been committed whole.";
// Memgraph's USE DATABASE applies to one session, but each HTTP request has its own session.
const USE_DATABASE = /^USE\s+DATABASE\s+(\S+)$/i;

export class QueryView {
  #running = new AbortController(); // ends the statements of the latest run
  // Gives up the unread rows of the latest result. They hold memory in the server, and one of the
  // six connections that a browser opens to it.
  #closeResult = () => {};
  #state = {
    parameters: {},
    database: "", // of the running script. Only :use changes it, and the list in the header does not
    clear: () => fill(this.results, this.results.firstChild),
  };

  constructor() {
    this.editor = new Editor(() => this.run());
    this.sidebar = new Sidebar({
      run: (query) => this.open(query),
      edit: (query) => this.#edit(query),
    });
    this.runButton = button("Run", () => this.run(), { class: "primary", title: "Ctrl-Enter" });
    this.stopButton = button("Stop", () => this.#running.abort(), { disabled: true });
    this.history = h("select", { "aria-label": "Earlier queries", onchange: () => this.#recall() });
    this.settings = h("span", { class: "faint" });
    this.results = h("div", { class: "results" });
    this.shared = h("div");
    this.start = h("div");
    const save = button("Save", () => this.#save(), { title: "Keep this query in the browser" });
    const bar = h(
      "div",
      { class: "bar" },
      this.runButton,
      this.stopButton,
      save,
      button("Share", () => this.#share(), { title: "Make a link to this query" }),
      this.history,
      this.settings,
    );
    this.element = h(
      "div",
      { class: "query" },
      this.sidebar.element,
      h(
        "div",
        { class: "view" },
        h("div", { class: "card" }, this.editor.element, bar),
        this.shared,
        this.start,
        this.results,
      ),
    );
    this.#listHistory();
    const passOn = ({ type, detail }) => {
      for (const result of this.results.querySelectorAll(".result"))
        result.dispatchEvent(new CustomEvent(type, { detail }));
    };
    corrections.addEventListener("corrected", /** @type {any} */ (passOn), {
      signal: currentLogin().signal,
    });
  }

  async shown() {
    this.editor.area.focus();
    try {
      this.#receive(takeSharedQuery());
    } finally {
      await this.#refresh();
    }
  }

  /** Puts the query of a link into the editor, and shows the parameters with which it would run. */
  #receive(shared) {
    if (!shared) return;
    const table = Object.keys(shared.parameters).length > 0 && parameterTable(shared.parameters);
    if (this.editor.text.trim()) this.editor.remember(this.editor.text.trim());
    this.#listHistory();
    this.#edit(shared.text);
    this.#state.parameters = { ...this.#state.parameters, ...shared.parameters };
    const advice = "Read it before you press Run: it runs with your rights.";
    fill(
      this.shared,
      h(
        "div",
        { class: "card" },
        h("h2", {}, "This query has not been run"),
        h("p", {}, advice),
        table,
      ),
    );
  }

  #share() {
    const query = this.editor.text.trim();
    if (query) showLink(query, this.#state.parameters);
    else this.editor.area.focus();
  }

  /** Brings the sidebar up to date, and offers the example graph or its queries. */
  async #refresh() {
    const { database } = chosen;
    await Promise.all([refreshDatabases(), refreshCatalog()]);
    this.sidebar.refresh();
    const queries = QUERIES.map(([title, query]) =>
      button(title, () => this.open(query), { class: "chip" }),
    );
    const example = button("Load the example graph", () => this.#loadExample(database, example));
    const invitation = currentLogin().mayWrite && [
      h(
        "p",
        {},
        "Write a query above, drop your own files on this page, or begin with a small graph about the pioneers of computing.",
      ),
      h(
        "div",
        { class: "bar" },
        button("Import files", () => (location.hash = "#import"), { class: "primary" }),
        example,
      ),
    ];
    const hasExample = catalog.labels.has("Work") && catalog.types.has("BUILDS_ON");
    fill(
      this.start,
      !catalog.nodeCount &&
        chosen.database !== "system" &&
        h("div", { class: "card" }, h("h2", {}, "This database is empty"), invitation),
      hasExample && h("div", { class: "bar" }, "Try:", queries),
    );
  }

  #loadExample(database, controls) {
    return perform({
      database,
      controls,
      doing: "Loading the example graph",
      work: async () => {
        await ask(EXAMPLE, {}, { database });
        fill(this.start);
        return "Loaded the example graph.";
      },
      after: () => this.open(QUERIES[0][1]),
    });
  }

  /** Puts a query into the editor, and runs it. */
  async open(query) {
    this.#edit(query);
    await this.run();
  }

  #edit(query) {
    this.editor.text = query;
    this.editor.area.focus();
  }

  /** Runs the editor's statements in turn, up to the first that fails. Ends an earlier run. */
  async run() {
    const { text } = this.editor;
    const all = statements(text);
    if (!all.length) return;
    this.#running.abort();
    const running = new AbortController();
    this.#running = running;
    this.#state.database = chosen.database;
    this.editor.text = text; // without the mark of an earlier error
    this.editor.remember(text.trim());
    this.#listHistory();
    this.#setBusy(true);
    fill(this.shared);
    const used = new Set();
    const badges = h("span", { class: "databases" });
    const showDatabase = (database) =>
      fill(
        badges,
        [...used.add(database)].map((name) =>
          h("span", { class: "kind", title: "Database" }, name),
        ),
      );
    const body = this.#newFrame(text.trim(), badges, running);
    for (const [index, statement] of all.entries()) {
      const later = all.length - index - 1;
      const waiting = h("p", { class: "outcome faint" }, "Running…");
      if (all.length > 1)
        body.append(h("pre", { class: "statement" }, shorten(statement.text, 300)));
      body.append(waiting);
      try {
        waiting.replaceWith(
          await this.#execute(statement, later > 0, running.signal, showDatabase),
        );
      } catch (error) {
        waiting.replaceWith(failure(error, later));
        if (this.editor.text === text) this.#markError(error, statement);
        break;
      }
    }
    if (this.#running !== running) return;
    if (/^:clear$/i.test(all.at(-1).text)) fill(this.results);
    this.#setBusy(false);
    this.#refresh().catch(() => {}); // the frame already shows what is wrong with the server
  }

  /** Runs a statement, and returns the element for its result. Calls `ranIn` with its database. */
  async #execute(statement, isFollowed, runSignal, ranIn) {
    runSignal.throwIfAborted();
    this.#closeResult();
    // Neo4j Browser needs :auto before an autocommit statement. Here every statement is autocommit.
    const text = statement.text.replace(/^:auto\b/i, "     ").replace(USE_DATABASE, ":use $1");
    if (/^:schema/i.test(text)) ranIn(this.#state.database);
    if (text.startsWith(":")) return runCommand(text, this.#state, runSignal);
    const { parameters, database } = this.#state;
    const closing = new AbortController();
    const signal = AbortSignal.any([runSignal, closing.signal]);
    const begun = performance.now();
    const result = await run(text, parameters, { counters: true, signal, database });
    const milliseconds = performance.now() - begun;
    ranIn(result.database);
    // An error or a profile comes after the last row.
    if (isFollowed) await result.finish(SCRIPT_ROWS_MAX);
    else if (isProfile(text)) await result.read(PROFILED_ROWS_MAX + 1);
    const element = await resultView(result, milliseconds, signal);
    if (isProfile(text) && !result.complete) {
      const note = `There is no plan, because the query returns more than ${counted(PROFILED_ROWS_MAX, "row")}. End it with RETURN count(*), or use EXPLAIN.`;
      element.prepend(h("div", { class: "notes" }, h("p", {}, note)));
    }
    if (result.error) throw result.error;
    if (result.summary?.counters.containsSystemUpdates) await checkLogin();
    this.#closeResult = () => closing.abort();
    return element;
  }

  #markError(error, statement) {
    const offset = offsetIn(error);
    if (offset === undefined || /^:(?!auto)/i.test(statement.text)) return;
    this.editor.markError(indexOf(statement, offset));
  }

  /** Puts a frame for a run on top of the others, and returns the element for its results. */
  #newFrame(text, badges, running) {
    const body = h("div");
    const fold = button(
      "Fold",
      () => {
        body.hidden = !body.hidden;
        fold.textContent = body.hidden ? "Unfold" : "Fold";
      },
      { class: "quiet" },
    );
    const close = () => {
      running.abort();
      frame.remove();
    };
    const head = h(
      "div",
      { class: "head" },
      badges,
      h("code", { title: shorten(text, 2_000) }, shorten(text.replace(/\s+/g, " "), 300)),
      button("Edit", () => this.#edit(text), { class: "quiet", title: "Put into the editor" }),
      fold,
      button("×", close, { class: "quiet", "aria-label": "Close this result", title: "Close" }),
    );
    const frame = h("article", { class: "frame" }, head, body);
    this.results.prepend(frame);
    this.results.children[FRAMES_MAX]?.remove();
    return body;
  }

  #setBusy(isBusy) {
    if (isBusy) this.results.setAttribute("aria-busy", "true");
    else this.results.removeAttribute("aria-busy");
    this.runButton.disabled = isBusy;
    this.stopButton.disabled = !isBusy;
    const names = Object.keys(this.#state.parameters).map((name) => `$${quoted(name)}`);
    this.settings.textContent = names.length ? `Parameters: ${names.join(", ")}` : "";
  }

  async #save() {
    const query = this.editor.text.trim();
    if (!query) return this.editor.area.focus();
    const firstLine = query.split("\n")[0].replace(/^\/\/\s*/, "");
    const { fields, read } = nameField(shorten(firstLine, 60));
    await perform({
      question: "Save this query in the browser",
      verb: "Save",
      fields,
      doing: "Saving the query",
      work: () => {
        this.sidebar.save(read(), query);
        return `Saved the query "${read()}" in this browser.`;
      },
    });
  }

  #listHistory() {
    const options = this.editor.history.map((query, place) =>
      h("option", { value: place }, shorten(query.replace(/\s+/g, " "), 80)),
    );
    this.history.replaceChildren(h("option", { value: "" }, "History"), ...options);
  }

  #recall() {
    const query = this.editor.history[Number(this.history.value)];
    if (this.history.value !== "" && query) this.#edit(query);
    this.history.value = "";
  }
}

/** Whether PROFILE stands among the options before a statement's first clause. */
function isProfile(statement) {
  const keywords = pieces(statement).filter(({ kind }) => kind === "keyword");
  return keywords[0]?.text.toUpperCase() === "PROFILE";
}

/** An error's message. The line that it quotes does not wrap, so that the caret points right. */
function failure(error, skipped) {
  const isStopped = error.name === "AbortError";
  const message = isStopped ? "Stopped." : error.message;
  const [, words = message, excerpt] = /^([^]*)\n(".*"\n *\^)$/.exec(message) ?? [];
  return h(
    "div",
    { class: "outcome", role: "alert" },
    h("p", { class: "error" }, words),
    excerpt && h("pre", { class: "sideways" }, excerpt),
    (isStopped || error instanceof ServerLost) && h("p", {}, WHAT_STAYS),
    skipped > 0 && h("p", {}, `Not run: ${counted(skipped, "later statement")}.`),
  );
}
