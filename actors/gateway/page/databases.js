// Which database the page shows, and the list in the header with which the user chooses another.
//
// The choice stands in the page's address as ?db=name, so it survives a reload and can be sent on.

import { ON_SYSTEM, ask, chosen } from "./api.js";
import { fill, h } from "./dom.js";

// A longer list is of no use to a person, who can name any database with :use.
const LISTED_MAX = 500;
const NAMES = `SHOW DATABASES YIELD name, type WHERE type <> 'system'
RETURN DISTINCT name ORDER BY name LIMIT ${LISTED_MAX + 1}`;

/** Dispatches "change" when another database has been chosen. */
export const choice = new EventTarget();
export const databaseList = h("select", {
  "aria-label": "Database",
  hidden: true,
  onchange: () => choose(databaseList.value),
});

let listed = [];

/** Chooses the database in the page's address if the user has it, and else one that they have. */
export async function chooseAtFirst() {
  const wanted = new URLSearchParams(location.search).get("db");
  await refreshDatabases();
  const found = wanted && (await findDatabase(wanted));
  chosen.database = found || (await findDatabase("")) || listed[0] || "system";
  showChoice(Boolean(found));
  if (wanted && !found) return `There is no database "${wanted}". This is "${chosen.database}".`;
  return "";
}

/** The name of the database that is called `name`, or of the home database for "". */
export async function findDatabase(name, signal) {
  const statement = `SHOW ${name ? "DATABASE $name" : "HOME DATABASE"} YIELD name`;
  const [row] = await ask(statement, { name }, { ...ON_SYSTEM, signal });
  return row?.name;
}

/** Sends all further queries to a database. */
export function choose(name) {
  const isNew = name !== chosen.database;
  chosen.database = name;
  showChoice(true);
  if (isNew) choice.dispatchEvent(new Event("change"));
}

/** Reads the list of databases again. */
export async function refreshDatabases() {
  listed = (await ask(NAMES, {}, ON_SYSTEM)).map((row) => row.name);
  fillList();
}

function showChoice(inAddress) {
  const address = new URL(location.href);
  if (inAddress) address.searchParams.set("db", chosen.database);
  else address.searchParams.delete("db");
  history.replaceState(null, "", address);
  fillList();
}

function fillList() {
  const names = [...new Set([...listed.slice(0, LISTED_MAX), chosen.database])];
  fill(
    databaseList,
    names.map((name) => h("option", { value: name }, name)),
    listed.length > LISTED_MAX && h("option", { disabled: true }, "For the others, run :use name"),
  );
  databaseList.value = chosen.database;
  databaseList.hidden = names.length < 2;
}
