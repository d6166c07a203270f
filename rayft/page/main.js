// The frame of the page. It selects a view by the URL fragment, and shows the user and any errors.

import { ChangesView } from "./changes/changes_view.js";
import { HistoryView } from "./changes/history_view.js";
import { actionList, clearSuccesses } from "./client/actions.js";
import { chosen, ServerLost } from "./client/api.js";
import { choice, chooseAtFirst, databaseList, isBranch, newMenu } from "./client/databases.js";
import { beginLogin, currentLogin } from "./client/login.js";
import { checkLogin, findServers, loginForm, pageAt, recognise } from "./client/session.js";
import { ClusterView } from "./cluster/cluster_view.js";
import { button, h } from "./common/dom.js";
import { GraphView } from "./graph/graph_view.js";
import { ImportView } from "./import/import_view.js";
import { QueryView } from "./query/query_view.js";
import { SchemaView } from "./schema/schema_view.js";
import { StatisticsView } from "./statistics/statistics_view.js";

const main = document.getElementById("main");
const notice = document.getElementById("notice");
const who = document.getElementById("who");
const links = document.getElementById("views");

// The database may still be starting, or have no leader at the moment.
const RETRY_MS = 2_000;

let views = {};
const imports = new Map(); // the view of each database's import

/** The view "Import" of the chosen database. One whose import is still to be seen is kept. */
function importView() {
  const { database } = chosen;
  for (const [name, view] of imports) if (!view.isPending) imports.delete(name);
  const imported = () => {
    if (chosen.database === database) views.graph.view = new GraphView({ restores: false });
  };
  if (!imports.has(database)) imports.set(database, new ImportView(imported));
  return imports.get(database);
}

/** Makes all views anew, except the editor's if one is given, and the links to them. */
function newViews(query = new QueryView()) {
  const open = (text) => {
    location.hash = "#query";
    query.open(text).catch(tell);
  };
  const edit = (text) => {
    location.hash = "#query";
    query.editor.text = text;
  };
  views = {
    query: { title: "Query", view: query },
    graph: { title: "Graph", view: new GraphView() },
    ...(isBranch(chosen.database) && { changes: { title: "Changes", view: new ChangesView() } }),
    history: { title: "History", view: new HistoryView() },
    cluster: { title: "Cluster", view: new ClusterView(tell) },
    ...(currentLogin().isAdministrator && {
      statistics: { title: "Statistics", view: new StatisticsView(edit) },
    }),
    schema: { title: "Schema", view: new SchemaView(open) },
    import: { title: "Import", view: importView() },
  };
  links.replaceChildren(
    ...Object.entries(views).map(([name, { title }]) => h("a", { href: `#${name}` }, title)),
  );
}

/** Shows an error, or clears it for null. If this server is down, links to the other servers. */
function tell(error) {
  notice.hidden = !error;
  notice.replaceChildren();
  if (!error) return;
  const others = currentLogin().servers.filter((address) => address !== location.host);
  const elsewhere = others.map((address) => h("a", { href: pageAt(address) }, address));
  const lost = error instanceof ServerLost;
  const hint = lost && elsewhere.length > 0 && h("span", {}, " Open this page at another server: ");
  notice.replaceChildren(...[error.message, hint, lost && elsewhere].flat().filter(Boolean));
}

async function show() {
  const name = Object.hasOwn(views, location.hash.slice(1)) ? location.hash.slice(1) : "query";
  for (const link of links.querySelectorAll("a")) {
    if (link.hash === `#${name}`) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  tell(null);
  const { title, view } = views[name];
  document.title = `${title} – Rayft`;
  main.replaceChildren(view.element);
  try {
    await view.shown();
  } catch (error) {
    tell(error);
  }
}

/** Logs in with the password that `rayft serve` puts into the address, and removes it from there. */
function takePassword() {
  const [view, password] = location.hash.split("&password=");
  if (!password) return false;
  beginLogin({ name: "neo4j", password });
  history.replaceState(null, "", view);
  return true;
}

/** Takes all that a login has left off the page, and asks for the next one. It needs no server. */
function showLoginForm(remark, reason = "") {
  views = {};
  imports.clear();
  links.replaceChildren();
  who.replaceChildren();
  for (const dialog of document.querySelectorAll("dialog")) dialog.remove();
  tell(null);
  document.title = "Rayft";
  main.replaceChildren(loginForm(start, remark, reason));
  main.querySelector("input").focus();
}

async function start() {
  const login = currentLogin();
  let remark;
  try {
    const reason = await recognise();
    if (reason !== null) {
      showLoginForm("", reason);
      return;
    }
    login.signal.onabort = () => showLoginForm(login.signal.reason);
    remark = await chooseAtFirst();
  } catch (error) {
    tell(error);
    login.pause(RETRY_MS).then(start);
    return;
  }
  newViews();
  who.replaceChildren(databaseList, newMenu);
  if (login.name)
    who.append(
      h("span", {}, login.name),
      button("Log out", () => login.end()),
    );
  else who.append(h("span", { class: "faint" }, location.host));
  findServers();
  await show();
  if (remark) tell(new Error(remark));
}

notice.before(actionList);
links.addEventListener("click", clearSuccesses);
databaseList.addEventListener("change", clearSuccesses);
// An error is about the last attempt, so the next one takes it away.
const isControl = ({ target }) => target.closest("button, [type=checkbox]");
main.addEventListener("click", (event) => isControl(event) && tell(null), { capture: true });
choice.addEventListener("change", () => {
  newViews(views.query.view);
  show();
});
addEventListener("hashchange", () => (takePassword() ? start() : links.children.length && show()));
addEventListener("focus", checkLogin); // the password may have been changed in another window
const hasFiles = (event) => event.dataTransfer.types.includes("Files") && links.children.length;
addEventListener("dragover", (event) => hasFiles(event) && event.preventDefault());
addEventListener("drop", async (event) => {
  if (!hasFiles(event)) return;
  event.preventDefault();
  if ([...event.dataTransfer.items].some((item) => item.webkitGetAsEntry()?.isDirectory)) {
    throw new Error("Drop the files of the folder, not the folder itself.");
  }
  location.hash = "#import";
  views.import.view.add([...event.dataTransfer.files]);
});
addEventListener("unhandledrejection", (event) => {
  event.preventDefault();
  if (event.reason?.name !== "AbortError") tell(event.reason);
});
takePassword();
start();
