// Which database or branch the page shows, and the list in the header with which the user chooses another.
//
// The choice is kept in the URL as ?db=name, so it survives a reload and can be shared. It ends with
// the login, because the next user may not know the database.

import { fill, h } from "../common/dom.js";
import { nameField, perform } from "./actions.js";
import { ask, chosen, inOrder, ON_SYSTEM, QueryFailed } from "./api.js";
import { atLogout } from "./login.js";

// The maximum length of the list. The command :use reaches the databases that it omits.
const LISTED_MAX = 500;
const NAMES = `SHOW DATABASES YIELD name, type WHERE type <> 'system'
RETURN DISTINCT name ORDER BY name LIMIT ${LISTED_MAX + 1}`;
const BRANCHES = `SHOW BRANCHES YIELD name ORDER BY name LIMIT ${LISTED_MAX + 1}`;

/** Dispatches "change" when another database has been chosen. */
export const choice = new EventTarget();
export const databaseList = h("select", {
  "aria-label": "Database",
  hidden: true,
  onchange: () => choose(databaseList.value),
});

let listed = [];
let branches = [];
let isInAddress = null; // whether the URL names the choice; null until there is one
const unlessOvertaken = inOrder();
atLogout(() => {
  listed = [];
  branches = [];
  fill(databaseList);
  chosen.database = "system";
  if (isInAddress !== null) showInAddress(false);
});
// Earlier entries of the browser's history have the choice of their time.
addEventListener("popstate", () => isInAddress !== null && showInAddress(isInAddress));

/**
 * Whether this is the name of a branch, such as neo4j@trial. Names of past states also have an @,
 * but contain a colon.
 */
export const isBranch = (name) => /@[^:]*$/.test(name);

/** The database that a branch or a past state belongs to. */
export const parentOf = (name) => name.split("@")[0];

/** The menu in the header that creates a database or a branch, and goes to it. */
export const newMenu = h(
  "select",
  { "aria-label": "New", onchange: create },
  ["New…", "Database", "Branch"].map((kind, place) => h("option", { hidden: !place }, kind)),
);

async function create() {
  const parent = newMenu.value === "Branch" ? parentOf(chosen.database) : "";
  newMenu.selectedIndex = 0;
  const statement = parent ? "CREATE BRANCH $name FROM $parent" : "CREATE DATABASE $name";
  const { fields, read } = nameField();
  const fullName = () => (parent ? `${parent}@${read()}` : read());
  await perform({
    question: `New ${parent ? `branch of ${parent}` : "database"}`,
    verb: "Create",
    fields,
    doing: `Creating a ${parent ? `branch of ${parent}` : "database"}`,
    work: async () => {
      await ask(statement, { name: read(), parent }, ON_SYSTEM);
      return `Created ${fullName()}.`;
    },
    after: () => chooseNew(fullName()),
  });
}

/** Goes to a database or branch that has just been created. */
export async function chooseNew(name) {
  await refreshDatabases();
  choose(await findDatabase(name));
}

/** Makes all views reload the chosen database. */
export const reopen = () => {
  choice.dispatchEvent(new Event("change"));
};

/** Chooses the database in the URL if the user can access it, and otherwise an accessible one. */
export async function chooseAtFirst() {
  const wanted = new URLSearchParams(location.search).get("db");
  await refreshDatabases();
  const found = wanted && (await findDatabase(wanted));
  chosen.database = found || (await findDatabase("")) || listed[0] || "system";
  showChoice(Boolean(found));
  if (!wanted || found) return "";
  return `There is no database "${wanted}" that you can use. This is "${chosen.database}".`;
}

/** The name of the database that is called `name`, or of the home database for "". */
export async function findDatabase(name, signal) {
  const [, database, position] = name.match(/^(.*)(@[^@]*:[^@]*)$/) ?? [];
  if (position) {
    const found = await findDatabase(database, signal);
    return found && found + position;
  }
  const statement = `SHOW ${name ? "DATABASE $name" : "HOME DATABASE"} YIELD name`;
  const [row] = await ask(statement, { name }, { ...ON_SYSTEM, signal });
  // A number that names no branch is a bookmark.
  const [, parent, number] = name.match(/^(.*)@(\d+)$/) ?? [];
  if (row || !number) return row?.name;
  const kept = await ask("SHOW PAST OF $parent", { parent }, ON_SYSTEM).catch(() => []);
  return kept.length > 0 ? findDatabase(`${parent}@rayft:v1:${number}`, signal) : undefined;
}

/** Sends all further queries to a database. */
export function choose(name) {
  const isNew = name !== chosen.database;
  chosen.database = name;
  showChoice(true);
  if (isNew) reopen();
}

/** Reads the list of databases and branches again. */
export async function refreshDatabases() {
  const names = async (statement) => (await ask(statement, {}, ON_SYSTEM)).map((row) => row.name);
  // During a rolling upgrade, a server that knows no branches may get the request.
  const known = (error) => (error instanceof QueryFailed ? branches : Promise.reject(error));
  const lists = await unlessOvertaken(Promise.all([names(NAMES), names(BRANCHES).catch(known)]));
  if (!lists) return;
  [listed, branches] = lists;
  fillList();
}

function showChoice(inAddress) {
  showInAddress(inAddress);
  fillList();
}

function showInAddress(inAddress) {
  isInAddress = inAddress;
  const address = new URL(location.href);
  if (inAddress) address.searchParams.set("db", chosen.database);
  else address.searchParams.delete("db");
  history.replaceState(null, "", address);
}

function fillList() {
  const first = [listed, branches].flatMap((list) => list.slice(0, LISTED_MAX));
  const names = [...new Set([...first, chosen.database])];
  const option = (name) => h("option", { value: name }, name);
  fill(
    databaseList,
    names.filter((name) => !isBranch(name)).map(option),
    names.some(isBranch) &&
      h("optgroup", { label: "Branches" }, names.filter(isBranch).map(option)),
    Math.max(listed.length, branches.length) > LISTED_MAX &&
      h("option", { disabled: true }, "For the others, run :use name"),
  );
  databaseList.value = chosen.database;
  databaseList.hidden = names.length < 2;
}
