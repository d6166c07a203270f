// The editor's commands, which begin with a colon, as in Neo4j Browser and in the shell.

import { readAll } from "../client/api.js";
import { pieces, quoted } from "../client/cypher.js";
import { choose, findDatabase, isBranch } from "../client/databases.js";
import { h } from "../common/dom.js";
import { simpleTable } from "../common/table.js";
import { valueView } from "../common/value_view.js";
import { indexCards } from "../schema/schema_view.js";

const HELP = [
  [":param name => value", "Sets the parameter $name. The value is any Cypher expression."],
  [":param {a: 1, b: 2}", "Sets several parameters."],
  [":params", "Shows the parameters."],
  [":param clear", "Forgets all parameters."],
  [":schema", "Shows the indexes and constraints."],
  [":use name", "Shows this database or branch, and sends the following queries to it."],
  [":clear", "Removes the earlier results."],
  [":help", "Shows this list."],
];
const KEYS = [
  ["Ctrl-Enter", "Runs the editor's text. Semicolons separate statements."],
  ["Ctrl-Up, Ctrl-Down", "Go through earlier queries."],
  ["Tab", "Takes the offered completion."],
  ["Click on a node", "Shows its properties, and buttons for its neighbours and to hide it."],
  ["Double-click on a node", "Fetches its neighbours."],
  ["Shift-click on a second node", "Offers the shortest paths between the two."],
  ["Ctrl-Z in a picture", "Undoes the last step."],
  ["Wheel", "Zooms a picture that has been clicked."],
  ["Escape", "Leaves the full screen."],
];
const ASSIGNMENT = /^(?:`(?<quotedName>[^`]+)`|(?<name>[\p{L}\w]+))\s*(?:=>|:|\s)(?<value>[^]+)$/u;

/**
 * Runs a command, and returns the element that shows its outcome. Raises an error for the user.
 * `state` is {parameters, database, clear()} of the view, which the command may change.
 */
export async function runCommand(text, state, signal) {
  const [, name, rest] = /^:(\w*)\s*([^]*)$/.exec(text);
  const command = COMMANDS.get(name.toLowerCase());
  if (!command) throw new Error(`There is no command :${name}. :help lists the commands.`);
  return h("div", { class: "outcome" }, await command(rest, state, signal));
}

/** @type {Map<string, (text: string, state: any, signal: AbortSignal) => unknown>} */
const COMMANDS = new Map(
  Object.entries({
    param: parameters,
    params: parameters,
    schema: (_, { database }) => indexCards(database),
    use,
    clear: (_, state) => state.clear(),
    help,
    begin: refuseTransaction,
    commit: refuseTransaction,
    rollback: refuseTransaction,
  }),
);

function help() {
  const rows = (list, tag) =>
    list.map(([what, effect]) => [h(tag, { class: "short" }, what), effect]);
  return [
    simpleTable(["Command", "Effect"], rows(HELP, "code")),
    simpleTable(["Key or gesture", "Effect"], rows(KEYS, "span")),
  ];
}

function refuseTransaction() {
  throw new Error(
    "On this page each statement is a transaction of its own. The shell has :begin, :commit and :rollback.",
  );
}

async function parameters(text, state, signal) {
  if (text === "clear" || /^\{\s*\}$/.test(text)) state.parameters = {};
  else if (text && text !== "list") {
    const source = { signal, database: state.database };
    const [[map]] = await readAll(`RETURN ${asMap(text)} AS map`, state.parameters, source);
    if (map.$type !== "Map")
      throw new Error("Write :param name => value, or :param {name: value}.");
    // The server refuses nodes and the like as parameters. Test that now, or every later query
    // would fail.
    await readAll("RETURN 1", map._value, source);
    state.parameters = { ...state.parameters, ...map._value };
  }
  return parameterTable(state.parameters);
}

/** A table of typed parameters. */
export function parameterTable(values) {
  const rows = Object.entries(values).map(([name, value]) => [
    h("code", {}, `$${quoted(name)}`),
    valueView(value),
  ]);
  return rows.length ? simpleTable(["Parameter", "Value"], rows) : "There are no parameters.";
}

/** The argument of :param as a map of Cypher. Keys may be in quotes, as in JSON. */
function asMap(text) {
  if (!text.startsWith("{")) {
    const { quotedName, name = quotedName, value } = ASSIGNMENT.exec(text)?.groups ?? {};
    if (!value || value.trim() === "=>")
      throw new Error("Write :param name => value, such as :param limit => 10.");
    return `{${quoted(name)}: ${value.trim()}}`;
  }
  const isKey = ({ kind, text: piece, start }) =>
    kind === "string" &&
    /^\s*:(?!:)/.test(text.slice(start + piece.length, start + piece.length + 20));
  return pieces(text)
    .map((piece) => (isKey(piece) ? quoted(piece.text.slice(1, -1)) : piece.text))
    .join("");
}

async function use(text, state, signal) {
  const name = text.replace(/^`(.*)`$/, "$1");
  const database = await findDatabase(name, signal);
  if (!database) {
    throw new Error(
      `There is no ${name ? `database "${name}"` : "home database"}. ${isBranch(name) ? "SHOW BRANCHES" : "SHOW DATABASES"} lists those that you may use. Queries still go to "${state.database}".`,
    );
  }
  state.database = database;
  choose(database);
  return `Queries now go to "${database}".`;
}
