// The view "Import": files, the graph that the importer proposes for them, and its questions.
//
// Each answer is a flag of the command, and stands in a field where it can be changed. The server
// keeps nothing, so each request carries the files. An import is an action (`client/actions.js`), and
// goes on while other views and databases are shown.

import { clearOutcomes, perform } from "../client/actions.js";
import { chosen, upload } from "../client/api.js";
import { bytes } from "../client/values.js";
import { button, fill, h } from "../common/dom.js";
import { schemaPanel } from "../schema/schema_picture.js";

const BYTES_MAX = 64 * 2 ** 20; // UPLOAD_BYTES_MAX of limits.py
const sentence = (text) => text[0].toUpperCase() + text.slice(1);
const lines = (list) => h("pre", { class: "sideways" }, list.join("\n"));

/** The name and the bytes of a file. Browsers refuse to read one that has changed since its choice. */
async function contentOf(file) {
  try {
    return { name: file.name, content: await file.arrayBuffer() };
  } catch {
    throw new Error(
      `${file.name} has changed on your disk since you chose it, or is gone. Choose or drop it again.`,
    );
  }
}

export class ImportView {
  isPending = false; // an import runs, or its outcome has not been shown yet

  #database = chosen.database;
  #files = new Map();
  #answers = []; // the flags that were added by a click on an answer
  #request = new AbortController();

  /** `imported()` is called when the graph may have changed. */
  constructor(imported) {
    this.imported = imported;
    const picker = h("input", { type: "file", multiple: true, hidden: true });
    picker.onchange = () => {
      this.add([...picker.files]);
      picker.value = "";
    };
    this.list = h("div", { class: "bar" });
    this.flags = h("input", { spellcheck: "false", onchange: () => this.#propose() });
    this.more = h(
      "label",
      { class: "bar", hidden: true },
      "Answers, as flags of rayft import",
      this.flags,
    );
    this.form = h(
      "fieldset",
      { class: "card drop view" },
      h("h2", {}, `Import into ${this.#database}`),
      h(
        "div",
        { class: "bar" },
        button("Choose files", () => picker.click()),
        `or drop them here: CSV, Excel, JSON, Parquet, SQLite or GraphML, up to ${bytes(BYTES_MAX)}.`,
        picker,
      ),
      this.list,
      this.more,
    );
    this.outcome = h("div", { class: "view schema", "aria-live": "polite" });
    this.element = h("div", { class: "view import" }, this.form, this.outcome);
  }

  shown() {
    this.isPending = this.form.disabled;
  }

  /** Takes further files, in place of those with the same names, and proposes a graph for all. */
  add(files) {
    if (this.form.disabled) throw new Error("Wait until the running import has ended.");
    this.#forgetAnswers();
    for (const file of files) this.#files.set(file.name, file);
    this.#propose();
  }

  /** An answer was about the files that were there, and may be wrong for others. */
  #forgetAnswers() {
    for (const flags of this.#answers.splice(0))
      this.flags.value = ` ${this.flags.value} `.replace(` ${flags} `, " ").trim();
  }

  #listFiles() {
    const chip = ({ name, size }) => {
      const remove = () => {
        this.#files.delete(name);
        this.#forgetAnswers();
        this.#propose();
      };
      const label = `Remove ${name}`;
      return button(`${name} (${bytes(size)}) ×`, remove, { class: "chip", "aria-label": label });
    };
    fill(this.list, [...this.#files.values()].map(chip));
    this.more.hidden = !this.#files.size;
    if (!this.#files.size) this.flags.value = "";
  }

  /** Sends the files in place of an earlier request. Shows a failure, and returns {error}. */
  async #send(run, onProgress) {
    this.#request.abort();
    const { signal } = (this.#request = new AbortController());
    const files = [...this.#files.values()];
    this.element.setAttribute("aria-busy", "true");
    try {
      if (!files.length) return {};
      if (files.reduce((sum, file) => sum + file.size, 0) > BYTES_MAX) {
        throw new Error(
          `The files have more than ${bytes(BYTES_MAX)}. Use the command: rayft import`,
        );
      }
      const contents = await Promise.all(files.map(contentOf));
      const request = { flags: this.flags.value, run };
      return await upload(this.#database, contents, request, { signal, onProgress });
    } catch (error) {
      const alert = h("p", { class: "card error", role: "alert" }, error.message);
      const again = h(
        "div",
        {},
        button("Try again", () => this.#propose()),
      );
      if (!signal.aborted) fill(this.outcome, alert, again);
      return { error };
    } finally {
      if (!signal.aborted) this.element.removeAttribute("aria-busy");
    }
  }

  async #propose() {
    clearOutcomes();
    this.#listFiles();
    fill(this.outcome, this.#files.size > 0 && h("p", { class: "faint" }, "Reading the files…"));
    const { proposal } = await this.#send(false);
    if (!proposal) return;
    const choices = proposal.choices.map(({ meaning, flags }) =>
      button(sentence(meaning), () => {
        this.#answers.push(flags);
        this.flags.value = `${this.flags.value} ${flags}`.trim();
        this.#propose();
      }),
    );
    if (proposal.question) {
      const question = [h("h2", {}, proposal.question), h("div", { class: "bar" }, choices)];
      fill(this.outcome, h("section", { class: "card" }, question));
      return;
    }
    const panel = schemaPanel(proposal.labels, proposal.relationships);
    const start = button("Import", () => this.#run(), { class: "primary" });
    const notes = proposal.notes.map((note) => h("p", { class: "warning" }, note));
    fill(
      this.outcome,
      h("div", { class: "bar" }, start, choices),
      panel.size > 0 && panel.element,
      h("section", { class: "card" }, h("h2", {}, "Files"), notes, lines(proposal.tables)),
    );
  }

  #run() {
    const work = (showProgress) => this.#import(showProgress);
    return perform({ database: this.#database, doing: "Importing", controls: this.form, work });
  }

  async #import(showProgress) {
    fill(this.outcome, h("p", { class: "card" }, "The import is running."));
    this.isPending = true;
    const { report, error } = await this.#send(true, showProgress);
    this.isPending = !this.element.isConnected;
    this.imported();
    if (error) throw error;
    const summary = `Imported: ${report.summary.join("; ")}`;
    this.#answers = [];
    this.#files.clear();
    this.#listFiles();
    const parts = [
      h("h2", {}, summary),
      report.problems.length > 0 && h("div", { class: "warning" }, lines(report.problems)),
      h("a", { href: "#graph" }, "Show the graph"),
    ];
    fill(this.outcome, h("section", { class: "card" }, parts));
    return report.problems.length
      ? "The import has ended with remarks, which Import shows."
      : "The import has ended.";
  }
}
