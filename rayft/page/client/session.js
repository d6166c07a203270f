// Who uses this page, what they may do, and which other servers there are.

import { h } from "../common/dom.js";
import { ask, finished, ON_SYSTEM, QueryFailed } from "./api.js";
import { beginLogin, currentLogin } from "./login.js";

const ANSWER_MS = 10_000;
const WRITERS = ["editor", "publisher", "architect", "admin"];
const SETTING_ACTIONS = ["graph_actions", "write", "merge", "set_property"];

const askInTime = (statement) =>
  ask(statement, {}, { ...ON_SYSTEM, signal: AbortSignal.timeout(ANSWER_MS) });

/** Asks the server who the current login is. Returns why somebody must log in first, or null. */
export async function recognise() {
  const login = currentLogin();
  let user;
  try {
    [user] = await askInTime("SHOW CURRENT USER YIELD *");
  } catch (error) {
    if (error instanceof QueryFailed && error.code.includes(".Security.")) return error.message;
    throw error;
  }
  if (user.passwordChangeRequired) return "Log in to choose a password of your own.";
  const everything = !user.user; // this database has no users
  login.name = user.user ?? "";
  login.id = user.id ?? "";
  login.adoptLists();
  login.mayWrite = everything || user.roles.some((role) => WRITERS.includes(role));
  login.isAdministrator = everything || user.roles.includes("admin");
  login.privileges = everything ? null : await askInTime("SHOW USER PRIVILEGES").catch(() => null);
  login.isAccepted = true;
  return null;
}

/**
 * Ends the login if the server no longer accepts it. This takes one request, because the server
 * counts each request with an outdated password as a guess, and locks a guesser out.
 */
export async function checkLogin() {
  const login = currentLogin();
  if (!login.name || !login.isAccepted) return;
  const [user] = await askInTime("SHOW CURRENT USER").catch(() => []);
  if (user?.passwordChangeRequired)
    login.end("Your login has ended: you must choose a new password.");
}

/** Whether to offer a change of this property. True if in doubt: the server checks it anyway. */
export function maySet(database, { labels, type }, key) {
  const [parent, branch] = database.split("@");
  if (database.includes(":")) return false; // a past state
  const { privileges } = currentLogin();
  if (!privileges) return true;
  const segments = ["*", ...(labels ?? [type])].map(
    (name) => `${labels ? "NODE" : "RELATIONSHIP"}(${name})`,
  );
  const applies = ({ action, resource, segment }) =>
    SETTING_ACTIONS.includes(action) &&
    ["graph", "all_properties", `property(${key})`].includes(resource) &&
    [...segments, "database"].includes(segment);
  const rows = (access, graphs) =>
    privileges.filter((row) => row.access === access && graphs.includes(row.graph));
  const grants = rows("GRANTED", ["*", parent, database, "HOME"]);
  return (
    grants.some((row) => applies(row) || (branch && row.action === "branch")) &&
    !rows("DENIED", ["*", parent]).some(applies)
  );
}

/** Remembers the other servers' URLs, if the user has the right to list them. */
export async function findServers() {
  const rows = await ask("SHOW DATABASE system YIELD address", {}, ON_SYSTEM).catch(() => []);
  currentLogin().servers = [...new Set(rows.map((row) => row.address).filter(Boolean))];
}

export const pageAt = (address) =>
  `${location.protocol}//${address}/${location.search}${location.hash}`;

/** A form that calls `done()` once somebody has logged in. It shows `remark` at first. */
export function loginForm(done, remark = "", reason = "") {
  const failure = h("p", { class: "error", role: "alert" }, remark);
  const name = h("input", { name: "username", autocomplete: "username", required: true });
  const password = h("input", {
    type: "password",
    autocomplete: "current-password",
    required: true,
  });
  const renewed = h("input", { type: "password", autocomplete: "new-password" });
  const newPassword = h("label", { hidden: true }, "New password", renewed);

  const logIn = () => beginLogin({ name: name.value, password: password.value });

  async function submit(event) {
    event.preventDefault();
    failure.textContent = "";
    logIn();
    try {
      if (renewed.value) {
        const passwords = { old: password.value, new: renewed.value };
        await finished("ALTER CURRENT USER SET PASSWORD FROM $old TO $new", passwords, ON_SYSTEM);
        password.value = renewed.value;
        renewed.value = "";
        logIn();
      }
      const [user] = await ask("SHOW CURRENT USER", {}, ON_SYSTEM);
      if (!user.passwordChangeRequired) return done();
      newPassword.hidden = false;
      renewed.required = true;
      failure.textContent = "Choose a password of your own first.";
      renewed.focus();
    } catch (error) {
      currentLogin().end();
      failure.textContent = error.message;
    }
    return undefined;
  }

  return h(
    "form",
    { class: "card login", onsubmit: submit },
    h("h1", {}, "Log in"),
    h("p", { class: "faint", hidden: !reason }, reason),
    h("label", {}, "User", name),
    h("label", {}, "Password", password),
    newPassword,
    h("button", { class: "primary" }, "Log in"),
    failure,
  );
}
