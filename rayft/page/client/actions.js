// Runs everything that a button changes, from the question to the outcome.
//
// An action names its database when it is offered, so the list in the header cannot redirect it.
// Its work and its outcome are shown below the header, whichever view and database are chosen.

import { askToPerform, confirmed } from "../common/dialogs.js";
import { button, fill, h } from "../common/dom.js";
import { chosen, ServerLost } from "./api.js";
import { atLogout } from "./login.js";

const MAY_BE_DONE = "The change may have been made. Look before you try again.";

/** The running actions, and the outcomes of the latest ones. */
export const actionList = h("div", { id: "actions", "aria-live": "polite" });

const running = new Set();
atLogout(() => {
  running.clear();
  fill(actionList);
});
// Closing the page ends an import, and hides the outcome of any other action.
addEventListener("beforeunload", (event) => running.size > 0 && event.preventDefault());

/** Takes the reports of success off the page. */
export function clearSuccesses() {
  for (const line of actionList.querySelectorAll(".done")) line.remove();
}

/** Takes all outcomes off the page, since the user begins something new. */
export function clearOutcomes() {
  for (const line of actionList.querySelectorAll(".done, .failed")) line.remove();
}

/**
 * @typedef {object} Action
 * @property {string} [database] the database that it changes
 * @property {string} doing what it does, such as "Merging trial". Equal actions do not run at once
 * @property {(showProgress: (progress: {done: number, total: number}) => void) => any} work makes
 *   the change, and returns a sentence on its outcome
 * @property {string} [question] is asked first
 * @property {string} [verb] the button that agrees
 * @property {string[]} [details] sentences on the state that was shown, and on what will happen
 * @property {any} [fields] inputs below the question. They stay open if the work fails
 * @property {HTMLFieldSetElement | HTMLButtonElement} [controls] are disabled during the work
 * @property {() => any} [after] follows a success, unless another database has been chosen by then
 */

/**
 * Asks an action's question, does its work, and reports the outcome. Resolves to whether it was done.
 * @param {Action} action
 */
export async function perform(action) {
  const { database, question, verb, details = [], fields, after } = action;
  const shownDatabase = chosen.database;
  const place = database && h("p", {}, "Database: ", badge(database));
  let isDone = false;
  const attempt = async () => {
    await reported(action);
    isDone = true;
  };
  if (fields) await askToPerform(question, [place, fields], verb, attempt);
  else if (!question || (await confirmed(question, verb, details, place)))
    await attempt().catch(() => {}); // the list shows the error
  if (isDone && chosen.database === shownDatabase) await after?.();
  return isDone;
}

const badge = (database) => h("span", { class: "kind" }, database);

/**
 * Does an action's work, with a line in the list. Raises the error of the work.
 * @param {Action} action
 */
async function reported({ database, doing, work, controls, fields }) {
  clearOutcomes();
  const line = h("div");
  actionList.append(line);
  const show = (state, sentence, last) => {
    line.className = state;
    fill(line, database && badge(database), h("p", {}, sentence), last);
  };
  const dismiss = button("×", () => line.remove(), { class: "quiet", "aria-label": "Dismiss" });
  const key = JSON.stringify([database, doing]);
  const bar = h("progress", { "aria-label": doing });
  const showProgress = ({ done, total }) => {
    if (total) Object.assign(bar, { max: total, value: done });
    line.querySelector("p").textContent = `${doing}… ${done.toLocaleString()}`;
  };
  const isRepeated = running.has(key);
  running.add(key);
  if (controls) controls.disabled = true;
  show("running", `${doing}…`, bar);
  try {
    if (isRepeated) throw new Error("This is already running. Wait for its outcome.");
    show("done", await work(showProgress), dismiss);
  } catch (error) {
    const message = error instanceof ServerLost ? `${error.message} ${MAY_BE_DONE}` : error.message;
    if (fields && document.querySelector("dialog[open]")) line.remove();
    else show("failed", `${doing}: ${message}`, dismiss);
    throw new Error(message);
  } finally {
    if (!isRepeated) running.delete(key);
    if (controls) controls.disabled = false;
  }
}

/** The `fields` of an action that needs a name, and a function that reads the name. */
export function nameField(proposal = "") {
  const input = h("input", {
    value: proposal,
    required: true,
    pattern: ".*\\S.*",
    spellcheck: "false",
    onfocus: () => input.select(),
  });
  return { fields: h("label", { class: "field" }, "Name", input), read: () => input.value.trim() };
}
