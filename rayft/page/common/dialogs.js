// Questions to the user, in a dialog of the page. `client/actions.js` asks those before a change.

import { button, h } from "./dom.js";

/**
 * Shows a dialog, and resolves to whether `action` was pressed and `perform` has succeeded. While
 * that runs, nothing can be cancelled, so the dialog is disabled. It stays open if `perform` fails.
 */
export function askToPerform(title, content, action, perform = () => {}) {
  const failure = h("p", { class: "error", role: "alert" });
  const accept = h("button", { class: "primary" }, action);
  let attempt = Promise.resolve(false);
  const onsubmit = (event) => {
    event.preventDefault();
    attempt = tryToPerform();
  };
  const tryToPerform = async () => {
    const focused = /** @type {HTMLElement} */ (document.activeElement);
    controls.disabled = true;
    failure.textContent = "";
    try {
      await perform();
      dialog.close();
      return true;
    } catch (error) {
      failure.textContent = error.message;
      controls.disabled = false;
      focused.focus();
      return false;
    }
  };
  const buttons = h(
    "div",
    { class: "bar" },
    h("progress", { "aria-label": "Working" }),
    button(action ? "Cancel" : "Close", () => dialog.close()),
    action && accept,
  );
  const controls = h("fieldset", {}, content, failure, buttons);
  const form = h("form", { onsubmit }, h("h2", {}, title), controls);
  // Browsers let a second Escape close the dialog anyway.
  const oncancel = (event) => controls.disabled && event.preventDefault();
  const dialog = h("dialog", { class: "card", "aria-label": title, oncancel }, form);
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.addEventListener("close", () => {
      dialog.remove();
      resolve(attempt);
    });
  });
}

/** Shows something until the user closes it. */
export const inform = (title, content) => askToPerform(title, content, null);

/** Asks whether to do something. `details` are sentences on what will happen, below `heading`. */
export function confirmed(question, action, details = [], heading = null) {
  const sentences = details.map((sentence) => h("p", {}, sentence));
  return askToPerform(question, [heading, sentences], action);
}
