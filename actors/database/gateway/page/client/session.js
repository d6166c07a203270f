// Who uses this page, what they may do, and which other servers there are.

import { h } from "../common/dom.js";
import { ask, logIn, logOut, ON_SYSTEM, QueryFailed, run } from "./api.js";

const ANSWER_MS = 10_000;
const WRITERS = ["editor", "publisher", "architect", "admin"];
const SETTING_ACTIONS = ["graph_actions", "write", "merge", "set_property"];

export const session = {
  name: "",
  mayWrite: false,
  isAdministrator: false,
  privileges: null, // the rows of SHOW USER PRIVILEGES; null without users, or if they are unknown
  servers: [], // the URLs of this page on the cluster's servers
};

/** Loads the current user. Returns false if a login is required first. */
export async function recognise() {
  let user;
  try {
    const signal = AbortSignal.timeout(ANSWER_MS);
    [user] = await ask("SHOW CURRENT USER", {}, { ...ON_SYSTEM, signal });
  } catch (error) {
    if (error instanceof QueryFailed && error.code.includes(".Security.")) return false;
    throw error;
  }
  const everything = !user.user; // this database has no users
  session.name = user.user;
  session.mustChangePassword = user.passwordChangeRequired;
  session.mayWrite = everything || user.roles.some((role) => WRITERS.includes(role));
  session.isAdministrator = everything || user.roles.includes("admin");
  session.privileges = everything
    ? null
    : await ask(
        "SHOW USER PRIVILEGES",
        {},
        { ...ON_SYSTEM, signal: AbortSignal.timeout(ANSWER_MS) },
      ).catch(() => null);
  return true;
}

/** Whether to offer a change of this property. True if in doubt: the server checks it anyway. */
export function maySet(database, { labels, type }, key) {
  const [parent, branch] = database.split("@");
  if (database.includes(":")) return false; // a past state
  if (!session.privileges) return true;
  const segments = ["*", ...(labels ?? [type])].map(
    (name) => `${labels ? "NODE" : "RELATIONSHIP"}(${name})`,
  );
  const applies = ({ action, resource, segment }) =>
    SETTING_ACTIONS.includes(action) &&
    ["graph", "all_properties", `property(${key})`].includes(resource) &&
    [...segments, "database"].includes(segment);
  const rows = (access, graphs) =>
    session.privileges.filter((row) => row.access === access && graphs.includes(row.graph));
  const grants = rows("GRANTED", ["*", parent, database, "HOME"]);
  return (
    grants.some((row) => applies(row) || (branch && row.action === "branch")) &&
    !rows("DENIED", ["*", parent]).some(applies)
  );
}

/** Remembers the other servers' URLs, if the user has the right to list them. */
export async function findServers() {
  const rows = await ask("SHOW DATABASE system YIELD address", {}, ON_SYSTEM).catch(() => []);
  session.servers = [...new Set(rows.map((row) => row.address).filter(Boolean))];
}

export const pageAt = (address) =>
  `${location.protocol}//${address}/${location.search}${location.hash}`;

/** A form that calls `done()` once somebody has logged in. */
export function loginForm(done) {
  const failure = h("p", { class: "error", role: "alert" });
  const name = h("input", { name: "username", autocomplete: "username", required: true });
  const password = h("input", {
    type: "password",
    autocomplete: "current-password",
    required: true,
  });
  const renewed = h("input", { type: "password", autocomplete: "new-password" });
  const newPassword = h("label", { hidden: true }, "New password", renewed);

  async function submit(event) {
    event.preventDefault();
    failure.textContent = "";
    logIn(name.value, password.value);
    try {
      if (renewed.value) {
        const passwords = { old: password.value, new: renewed.value };
        await run("ALTER CURRENT USER SET PASSWORD FROM $old TO $new", passwords, ON_SYSTEM);
        password.value = renewed.value;
        renewed.value = "";
        logIn(name.value, password.value);
      }
      const [user] = await ask("SHOW CURRENT USER", {}, ON_SYSTEM);
      if (!user.passwordChangeRequired) return done();
      newPassword.hidden = false;
      renewed.required = true;
      failure.textContent = "Choose a password of your own first.";
      renewed.focus();
    } catch (error) {
      logOut();
      failure.textContent = error.message;
    }
    return undefined;
  }

  return h(
    "form",
    { class: "card login", onsubmit: submit },
    h("h1", {}, "Log in"),
    h("label", {}, "User", name),
    h("label", {}, "Password", password),
    newPassword,
    h("button", { class: "primary" }, "Log in"),
    failure,
  );
}
