// Shows the questions of an import, with a button for each choice (`transfer/questions.py`).

import { button, h } from "../common/dom.js";

export const sentence = (text) => text[0].toUpperCase() + text.slice(1);

/** The text of a question, its details, and a row of buttons. */
export function questionGroup({ text, details }, buttons) {
  return h(
    "div",
    { class: "question", role: "group", "aria-label": text },
    h("p", {}, text),
    details.length > 0 && h("pre", { class: "sideways" }, details.join("\n")),
    h("div", { class: "bar" }, buttons),
  );
}

/**
 * A card with all questions. `answer(choices)` is called once each of them has an answer, or at once
 * for a choice that changes the tables, since that may change the other questions.
 */
export function questionsCard(questions, answer) {
  const chosen = new Map();
  const groups = questions.map((question) => {
    const buttons = question.choices.map((choice) => {
      const element = button(sentence(choice.meaning), () => {
        chosen.set(question, { ...choice, question: question.text });
        for (const other of buttons) other.setAttribute("aria-pressed", String(other === element));
        if (choice.reshapes || chosen.size === questions.length) answer([...chosen.values()]);
      });
      return element;
    });
    return questionGroup(question, buttons);
  });
  const count = questions.length === 1 ? "this question" : `these ${questions.length} questions`;
  return h("section", { class: "card" }, h("h2", {}, `Answer ${count} to go on`), groups);
}
