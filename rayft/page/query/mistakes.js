// What is wrong with the text in the editor, before it is run. The server plans each statement with
// EXPLAIN, which executes nothing.

import { QueryFailed, run } from "../client/api.js";
import { statements } from "../client/cypher.js";

const STATEMENTS_MAX = 10;
const CHARACTERS_MAX = 20_000;
const PREFIX = "EXPLAIN ";
// Commands have no plan. They are not sent, because one may hold a password, and is audited.
const COMMAND =
  /^(:|(ALTER|BACKUP|DENY|DROP|GRANT|RENAME|RESET|RESTORE|REVOKE|SHOW|TERMINATE|USE\s+DATABASE)\b|(CREATE|MERGE)\s+(?!\w*\s*[=(]))|password/i;
// These errors only mean that the user has not finished typing.
const UNFINISHED = /^(Unexpected end of input|Query cannot conclude)|is not closed/;

/** The index in the editor's text of a place in a statement, which the server gives in characters. */
export const indexOf = ({ text, start }, offset) =>
  start + [...text].slice(0, offset).join("").length;

/** The place that an error's message names in its statement, if it names one. */
export function offsetIn({ message }) {
  const offset = /\(offset: (\d+)\)\)/.exec(message)?.[1];
  return offset && Number(offset);
}

/** The first mistake as {index, message, isWarning}, or null. */
export async function findMistake(text, signal) {
  if (text.length > CHARACTERS_MAX) return null;
  const all = statements(text).slice(0, STATEMENTS_MAX);
  for (const statement of all.filter((one) => !COMMAND.test(one.text))) {
    const query = statement.text.replace(
      /(?<=^(CYPHER\s+(\d+\s+)?(\w+\s*=\s*\w+\s+)*)?)(EXPLAIN|PROFILE)\b/i,
      "       ",
    );
    const at = (offset) => indexOf(statement, offset - PREFIX.length);
    try {
      const result = await run(PREFIX + query, {}, { signal });
      await result.read(Infinity);
      if (result.error) throw result.error;
      // A later statement may use names that an earlier one creates.
      const notes = statement === all[0] ? (result.summary.notifications ?? []) : [];
      const note = notes.find(({ category, position }) => category === "UNRECOGNIZED" && position);
      if (note)
        return { index: at(note.position.offset), message: note.description, isWarning: true };
    } catch (error) {
      if (!(error instanceof QueryFailed)) return null; // a run will say that the server is lost
      const offset = offsetIn(error);
      const message = error.message.replace(/ \(line \d+, column [^]*/, "");
      if (offset >= PREFIX.length && !UNFINISHED.test(message))
        return { index: at(offset), message };
    }
  }
  return null;
}
