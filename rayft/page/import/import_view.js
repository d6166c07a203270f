// The view "Import": files, the graph that the importer proposes for them, and its questions.
//
// Each answer is a flag of the command, and stands in a field where it can be changed. The server
// keeps nothing, so each request carries the files.

import { chosen, upload } from "../client/api.js";
import { bytes } from "../client/values.js";
import { button, fill, h } from "../common/dom.js";
import { schemaPanel } from "../schema/schema_picture.js";

const BYTES_MAX = 64 * 2 ** 20; // UPLOAD_BYTES_MAX of limits.py
const sentence = (text) => text[0].toUpperCase() + text.slice(1);
const lines = (list) => h("pre", { class: "sideways" }, list.join("\n"));

export class ImportView {
  #database = chosen.database;
  #files = new Map();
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

  shown() {}

  /** Takes further files, in place of those with the same names, and proposes a graph for all. */
  add(files) {
    if (this.form.disabled) throw new Error("Wait until the running import has ended.");
    for (const file of files) this.#files.set(file.name, file);
    this.#propose();
  }

  #listFiles() {
    const chip = ({ name, size }) => {
      const remove = () => this.#files.delete(name) && this.#propose();
      const label = `Remove ${name}`;
      return button(`${name} (${bytes(size)}) ×`, remove, { class: "chip", "aria-label": label });
    };
    fill(this.list, [...this.#files.values()].map(chip));
    this.more.hidden = !this.#files.size;
    if (!this.#files.size) this.flags.value = "";
  }

  /** Sends the files in place of an earlier request. Shows a failure, and then returns {}. */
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
      const request = { flags: this.flags.value, run };
      return await upload(this.#database, files, request, { signal, onProgress });
    } catch (error) {
      const alert = h("p", { class: "card error", role: "alert" }, error.message);
      const again = h(
        "div",
        {},
        button("Try again", () => this.#propose()),
      );
      if (!signal.aborted) fill(this.outcome, alert, again);
      return {};
    } finally {
      if (!signal.aborted) this.element.removeAttribute("aria-busy");
    }
  }

  async #propose() {
    this.#listFiles();
    fill(this.outcome, this.#files.size > 0 && h("p", { class: "faint" }, "Reading the files…"));
    const { proposal } = await this.#send(false);
    if (!proposal) return;
    const choices = proposal.choices.map(({ meaning, flags }) =>
      button(sentence(meaning), () => {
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

  async #run() {
    const bar = h("progress", { "aria-label": "Progress of the import" });
    const count = h("span", {}, "Importing…");
    fill(this.outcome, h("div", { class: "card bar" }, bar, count));
    this.form.disabled = true;
    const { report } = await this.#send(true, ({ done, total }) => {
      if (total) Object.assign(bar, { max: total, value: done });
      count.textContent = `Importing… ${done.toLocaleString()}`;
    });
    this.form.disabled = false;
    this.imported();
    if (!report) return;
    this.#files.clear();
    this.#listFiles();
    const parts = [
      h("h2", {}, `Imported: ${report.summary.join("; ")}`),
      report.problems.length > 0 && h("div", { class: "warning" }, lines(report.problems)),
      h("a", { href: "#graph" }, "Show the graph"),
    ];
    fill(this.outcome, h("section", { class: "card" }, parts));
  }
}
