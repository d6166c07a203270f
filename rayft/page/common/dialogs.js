// Questions to the user, in a dialog of the page.

import { button, h } from "./dom.js";

/**
 * Shows a dialog, and resolves to whether `action` was pressed. The dialog stays open if `perform`
 * fails.
 */
export function askToPerform(title, content, action, perform = () => {}) {
  const failure = h("p", { class: "error", role: "alert" });
  const accept = h("button", { class: "primary" }, action);
  const onsubmit = async (event) => {
    event.preventDefault();
    accept.disabled = true;
    try {
      await perform();
      dialog.close("yes");
    } catch (error) {
      failure.textContent = error.message;
    }
    accept.disabled = false;
  };
  const buttons = h(
    "div",
    { class: "bar" },
    button(action ? "Cancel" : "Close", () => dialog.close()),
    action && accept,
  );
  const form = h("form", { onsubmit }, h("h2", {}, title), content, failure, buttons);
  const dialog = h("dialog", { class: "card", "aria-label": title }, form);
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.addEventListener("close", () => {
      dialog.remove();
      resolve(dialog.returnValue === "yes");
    });
  });
}

/** Shows something until the user closes it. */
export const inform = (title, content) => askToPerform(title, content, null);

/** Asks whether to do something. `details` are sentences on what will happen. */
export function confirmed(question, action, details = []) {
  return askToPerform(
    question,
    details.map((sentence) => h("p", {}, sentence)),
    action,
  );
}

/** Asks for a name, and calls `use(name)`. If that fails, the user can correct the name. */
export function askForName(title, action, use, proposal = "") {
  const input = h("input", {
    value: proposal,
    required: true,
    pattern: ".*\\S.*",
    spellcheck: "false",
  });
  const closed = askToPerform(title, h("label", { class: "field" }, "Name", input), action, () =>
    use(input.value.trim()),
  );
  input.select();
  return closed;
}
