// The view "Import": files, the importer's questions, a preview, and the import or refresh itself.
//
// The server keeps nothing between requests, so each one carries the files and all answers. An
// import is an action (`client/actions.js`), and goes on while other views and databases are shown.

import { clearOutcomes, perform } from "../client/actions.js";
import { chosen, upload } from "../client/api.js";
import { bytes } from "../client/values.js";
import { button, fill, h } from "../common/dom.js";
import { previewParts } from "./preview.js";
import { questionsCard, sentence } from "./questions.js";

const BYTES_MAX = 64 * 2 ** 20; // UPLOAD_BYTES_MAX of limits.py
const lines = (list) => h("pre", { class: "sideways" }, list.join("\n"));
// For each button that writes: the server's action, and the words for its progress and its result.
const LOADS = {
  Import: { action: "import", doing: "Importing", done: "Imported" },
  Update: { action: "import", doing: "Updating", done: "Updated" },
  Refresh: { action: "refresh", doing: "Refreshing", done: "Refreshed" },
};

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
  #answers = []; // the choices that the user has made about the files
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
    this.answerList = h("div", { class: "bar", hidden: true });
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
      this.answerList,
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
    this.#answers = []; // they were about other files
    for (const file of files) this.#files.set(file.name, file);
    this.#propose();
  }

  #listFiles() {
    const chip = ({ name, size }) => {
      const remove = () => {
        this.#files.delete(name);
        this.#answers = [];
        this.#propose();
      };
      const label = `Remove ${name}`;
      return button(`${name} (${bytes(size)}) ×`, remove, { class: "chip", "aria-label": label });
    };
    fill(this.list, [...this.#files.values()].map(chip));
    const answerChip = (choice, index) => {
      const text = sentence(choice.meaning);
      const takeBack = () => {
        this.#answers.splice(index); // later answers may depend on this one
        this.#propose();
      };
      const label = `Take back: ${text}`;
      return button(`${text} ×`, takeBack, {
        class: "chip",
        "aria-label": label,
        title: choice.question,
      });
    };
    this.answerList.hidden = !this.#answers.length;
    fill(this.answerList, "Your answers:", this.#answers.map(answerChip));
  }

  /** Sends the files in place of an earlier request. Shows a failure, and returns {error}. */
  async #send(action, answers, onProgress = (_progress) => {}) {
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
      const request = { action, answers: answers.flatMap((choice) => choice.flags) };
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
    const { questions, preview } = await this.#send("preview", this.#answers);
    const answer = (choices) => {
      this.#answers.push(...choices);
      this.#propose();
    };
    if (questions) fill(this.outcome, questionsCard(questions, answer));
    if (preview)
      fill(
        this.outcome,
        previewParts(preview, answer, (name) => this.#run(LOADS[name], [])),
      );
  }

  /** `rowAnswers` answer the questions about rows, and hold only for this import or refresh. */
  #run(load, rowAnswers) {
    const work = (showProgress) => this.#load(load, rowAnswers, showProgress);
    return perform({ database: this.#database, doing: load.doing, controls: this.form, work });
  }

  async #load(load, rowAnswers, showProgress) {
    fill(this.outcome, h("p", { class: "card" }, `The ${load.action} is running.`));
    this.isPending = true;
    const answers = [...this.#answers, ...rowAnswers];
    const { report, questions, error } = await this.#send(load.action, answers, showProgress);
    this.isPending = !this.element.isConnected;
    this.imported();
    if (error) throw error;
    if (questions) {
      const answer = (choices) => this.#run(load, [...rowAnswers, ...choices]);
      const cancel = h(
        "div",
        {},
        button("Cancel", () => this.#propose()),
      );
      fill(this.outcome, questionsCard(questions, answer), cancel);
      return `Nothing was written yet. The ${load.action} needs an answer in the Import view.`;
    }
    this.#answers = [];
    this.#files.clear();
    this.#listFiles();
    const parts = [
      h("h2", {}, `${load.done}: ${report.summary.join("; ")}`),
      report.problems.length > 0 && h("div", { class: "warning" }, lines(report.problems)),
      h("a", { href: "#graph" }, "Show the graph"),
    ];
    fill(this.outcome, h("section", { class: "card" }, parts));
    return report.problems.length
      ? `The ${load.action} has ended with warnings, which the Import view shows.`
      : `The ${load.action} has ended.`;
  }
}
