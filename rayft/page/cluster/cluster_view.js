// The view of the servers' health and running queries. It polls every few seconds while visible.
//
// Each request has a deadline, since a statement for the leader waits for as long as there is none.
// What a poll could not learn is taken off the page.

import { perform } from "../client/actions.js";
import { ask, chosen, metrics, ON_SYSTEM, ServerLost } from "../client/api.js";
import { currentLogin } from "../client/login.js";
import { pageAt } from "../client/session.js";
import { bytes, duration, shorten } from "../client/values.js";
import { button, fill, h } from "../common/dom.js";
import { tableCard } from "../common/table.js";
import { jobAlert, jobCard, listJobs } from "./job_card.js";
import { outageParts, outageTitle } from "./outage.js";

const SECONDS = 3;
const ANSWER_SECONDS = 4;
const LATE_SECONDS = 3;
const SERVERS = "SHOW SERVERS YIELD *";
const PROBE = "MATCH (n) RETURN 1 AS hasLeader LIMIT 1";
const OWN_QUERY = /^SHOW (TRANSACTIONS|STORAGE INFO|SERVERS YIELD \*|GROUPS)$/;
const EVENTS = {
  leading: "was the leader when this list began",
  elected: "was elected leader",
  lost: "stopped, or was out of reach",
  restarted: "has restarted",
  reconnected: "is in reach again",
};

/** Calls `request(signal)`. Raises ServerLost if its answer takes too long. */
async function inTime(request) {
  const signal = AbortSignal.timeout(ANSWER_SECONDS * 1000);
  try {
    return await request(signal);
  } catch (error) {
    throw signal.aborted
      ? new ServerLost(`No answer came within ${ANSWER_SECONDS} seconds.`)
      : error;
  }
}

const poll = (statement, where = /** @type {object} */ (ON_SYSTEM)) =>
  inTime((signal) => ask(statement, {}, { ...where, signal }));

export class ClusterView {
  #login = currentLogin();
  #visits = 0;
  #wasLate = false; // the last poll took long, so what it shows already allows for that
  #sorting = {}; // of the running queries
  #eventSorting = {};
  #jobSorting = {};
  #queries = null; // how many this server had answered, and when

  /** `tell` is called with each error, and with null once requests succeed again. */
  constructor(tell) {
    this.tell = tell;
    this.summary = h("p", { role: "status" });
    this.servers = h("div", { class: "servers" });
    this.outage = h("section", { class: "card outage", role: "alert", hidden: true });
    this.refusal = h("p", { class: "card refusal", role: "alert", hidden: true });
    this.unknown = h("p", { class: "faint", hidden: true });
    this.jobs = h("div");
    this.transactions = h("div");
    this.events = h("div");
    this.element = h(
      "div",
      { class: "view cluster" },
      this.outage,
      this.refusal,
      this.summary,
      this.servers,
      this.unknown,
      this.jobs,
      this.transactions,
      this.events,
    );
  }

  async shown() {
    const visit = (this.#visits += 1);
    this.#showOnly("Asking the servers…");
    while (this.element.isConnected && visit === this.#visits) {
      await this.refresh();
      await this.#login.pause(SECONDS * 1000);
    }
  }

  #showOnly(sentence) {
    this.summary.textContent = sentence;
    this.summary.className = "";
    for (const part of [this.outage, this.refusal, this.unknown]) part.hidden = true;
    for (const part of [this.servers, this.jobs, this.transactions, this.events]) fill(part);
  }

  async refresh() {
    const polled = this.#update().then(
      () => null,
      (error) => error,
    );
    const late = this.#login.pause(LATE_SECONDS * 1000).then(() => true);
    const isLate = await Promise.race([polled.then(() => false), late]);
    if (isLate && !this.#wasLate) this.#showOnly("The servers are slow to answer. Waiting…");
    this.#wasLate = isLate;
    const failure = await polled;
    if (failure) this.#showOnly("The state of the servers is unknown.");
    if (this.element.isConnected) this.tell(failure);
  }

  async #update() {
    // The server counts each request with an outdated password as a guess, and locks a guesser out.
    // So one request goes first. If its login is refused, it never returns, and no other is sent.
    const first = poll("SHOW TRANSACTIONS").catch((error) => error);
    if (this.#login.name) await first;
    const [groups, jobs, transactions, events, rate] = await Promise.all([
      listGroups(),
      inTime(listJobs).catch((error) => error),
      first,
      poll("CALL rayft.cluster.events()").catch((error) => error),
      this.#rate(),
    ]);
    const failure = groups.find((group) => group.failure)?.failure;
    this.unknown.hidden = !failure;
    this.unknown.textContent = `Memory, disks and refused writes are not shown. ${failure?.message}`;
    const refusal = groups
      .filter((group) => group.refusal)
      .map((group) => (group.title ? `${group.title}: ` : "") + group.refusal)
      .concat(jobAlert(jobs))
      .join(" ");
    // Screen readers announce an alert whenever its text is set.
    if (this.refusal.textContent !== refusal) {
      const whole = (word) => (word.startsWith("--") ? h("span", { class: "short" }, word) : word);
      fill(this.refusal, refusal.split(/(--\w+)/).map(whole));
    }
    this.refusal.hidden = !refusal;
    this.#showOutage(groups);
    const led = groups.filter((group) => group.leader).length;
    const state =
      groups.length > 1 ? `${led} of ${groups.length} groups have a leader.` : stateOf(groups[0]);
    this.summary.textContent = `${state} ${rate}`;
    const areAllUp = groups.every((group) => group.servers.every(({ health }) => health === "up"));
    this.summary.className = areAllUp ? "" : "warning";
    this.servers.replaceChildren(...groups.flatMap(cardsOf));
    fill(
      this.jobs,
      jobCard(jobs, this.#jobSorting, () => this.refresh()),
    );
    this.jobs.hidden = !this.jobs.firstChild;
    this.#list(transactions);
    fill(this.events, eventCard(events, this.#eventSorting));
  }

  #showOutage(groups) {
    const title = outageTitle(groups);
    // Screen readers announce an alert whenever its text is set.
    if (title && this.outage.firstChild?.textContent !== title)
      fill(this.outage, outageParts(title));
    this.outage.hidden = !title;
  }

  async #rate() {
    const found = await inTime(metrics).catch(() => new Map());
    const names = [...found.keys()].filter((name) => /_count\{.*request="(Run|Begin)"/.test(name));
    const now = {
      count: names.reduce((sum, name) => sum + found.get(name), 0),
      time: performance.now(),
    };
    const before = this.#queries;
    this.#queries = now;
    if (!before || !names.length) return "";
    const rate = (1000 * (now.count - before.count)) / (now.time - before.time);
    return `This one answers ${rate.toFixed(rate < 10 ? 1 : 0)} queries a second.`;
  }

  #list(transactions) {
    if (transactions instanceof Error) {
      const message = `The running queries are unknown: ${transactions.message}`;
      fill(this.transactions, h("p", { class: "card warning" }, message));
      return;
    }
    const age = (seconds) => ({ number: seconds, text: duration(seconds) });
    const rows = transactions
      .filter((row) => !OWN_QUERY.test(row.currentQuery) && row.currentQuery !== PROBE)
      .map((row) => [
        row.currentQuery
          ? h(
              "code",
              { class: "statement-text", title: row.currentQuery },
              shorten(row.currentQuery, 500),
            )
          : h("span", { class: "faint" }, "between two queries"),
        row.database,
        row.username || "–",
        row.clientAddress,
        age(Math.max(Date.now() - Date.parse(row.startTime), 0) / 1000),
        row.server,
        this.#login.isAdministrator || row.username === this.#login.name
          ? button("End", () => this.#end(row), {
              "aria-label": `End the query of ${row.clientAddress}`,
            })
          : "",
      ]);
    const heads = ["Query", "Database", "User", "Client", "For", "Server", ""];
    fill(this.transactions, tableCard("Running queries", heads, rows, this.#sorting));
  }

  #end({ transactionId: id, database }) {
    const work = async () => {
      const [{ message }] = await ask("TERMINATE TRANSACTIONS $id", { id }, ON_SYSTEM);
      return `${id}: ${message}`;
    };
    return perform({ database, doing: `Ending ${id}`, work, after: () => this.refresh() });
  }
}

function eventCard(events, sorting) {
  if (events instanceof Error) {
    return h("p", { class: "faint" }, `Elections and restarts are not shown. ${events.message}`);
  }
  const rows = events.map(({ time, event, server, term }) => [
    h(
      "span",
      { class: event === "lost" && "warning" },
      `Server ${server} ${EVENTS[event] ?? event}`,
    ),
    term,
    { number: Date.parse(time), text: new Date(time).toLocaleString() },
  ]);
  return tableCard("Elections and restarts", ["Event", "Term", "Time"], rows, sorting);
}

/** The servers of each group. A user who may not list the groups sees the first one. */
async function listGroups() {
  const rows = await poll("SHOW GROUPS").catch(() => []);
  if (rows.length > 1) return Promise.all(rows.map(describedGroup));
  const storage = poll("SHOW STORAGE INFO", {});
  return [await described(listServers(storage), storage)];
}

async function describedGroup({ group, servers, leader, databases, status }) {
  const where = { database: `system@${group}` };
  const storage = poll("SHOW STORAGE INFO", where);
  const withoutLeader = async () => {
    const answering = await answeringIn(storage);
    return servers.map((id) => ({ id, health: answering.has(id) ? "up" : "down" }));
  };
  const members = (rows) => rows.filter((row) => row.role !== "waiting");
  const listed = leader ? poll(SERVERS, where).then(members, withoutLeader) : withoutLeader();
  const count = databases === 1 ? "one database" : `${databases.toLocaleString()} databases`;
  const about = `It has ${count}${leader && status !== "online" ? `, and is ${status}` : ""}.`;
  return { ...(await described(listed, storage)), title: `Group ${group}`, about };
}

/** A group, from promises of its servers and of the rows of SHOW STORAGE INFO. */
async function described(listed, stored) {
  const [servers, storage] = await Promise.all([listed, stored.catch((error) => error)]);
  const failure = storage instanceof Error ? storage : null;
  const facts = new Map(
    (failure ? [] : storage).map((row) => [`${row["server id"]} ${row.item}`, row.value]),
  );
  const leader = servers.find((server) => server.role === "leader");
  const refusal = facts.get(`${leader?.id} refusal`);
  return { servers, facts, failure, leader, refusal, title: "", about: "" };
}

const isSlow = ({ health, notes }) => health === "up" && notes?.some(({ kind }) => kind === "slow");

const isBlocked = ({ notes }) => notes?.some(({ kind }) => kind === "blocked");

function problemOf(server) {
  if (isBlocked(server)) return ` Messages to or from server ${server.id} are held up.`;
  if (isSlow(server)) return ` ${nameOf(server)} is slow.`;
  return server.health === "hung" ? ` ${nameOf(server)} is hung.` : "";
}

function stateOf({ servers, leader, facts }) {
  const up = servers.filter((server) => server.health === "up").length;
  const state = leader ? `${nameOf(leader)} leads.` : "No leader answers.";
  const problems = servers.map(problemOf);
  for (const server of servers) {
    if (facts.has(`${server.id} overload`)) problems.push(` ${nameOf(server)} is overloaded.`);
  }
  const asFarAsKnown = leader || up > 0 ? "" : "known to be ";
  return `${up} of ${servers.length} servers are ${asFarAsKnown}up. ${state}${problems.join("")}`;
}

function cardsOf(group) {
  const cards = group.servers.map((server) => card(server, group));
  if (!group.title) return cards;
  const text = h("p", { class: !group.leader && "warning" }, `${group.about} ${stateOf(group)}`);
  return [h("div", { class: "group-head" }, h("h2", {}, group.title), text), ...cards];
}

/** The ids of the servers that have answered SHOW STORAGE INFO. */
const answeringIn = async (storage) =>
  new Set((await storage.catch(() => [])).map((row) => row["server id"]));

/**
 * The servers' states according to the leader. A user who may not list them gets this gateway's
 * view, which is only as new as the leader's last news. So without a leader that answers, a server
 * counts as up only if it has answered `storage` itself.
 */
async function listServers(storage) {
  const listed = await poll(SERVERS).catch((error) => error);
  if (!(listed instanceof Error)) return listed;
  const [rows, answering, hasLeader] = await Promise.all([
    poll("SHOW DATABASE system YIELD *"),
    answeringIn(storage),
    !(listed instanceof ServerLost) && leaderAnswers(),
  ]);
  const isUp = (row) => (hasLeader ? row.currentStatus === "online" : answering.has(+row.serverID));
  return rows.map((row) => ({
    id: answering.size ? +row.serverID : undefined,
    bolt_address: row.address,
    role: hasLeader && row.writer ? "leader" : "",
    health: isUp(row) ? "up" : "unknown",
    note: row.statusMessage,
  }));
}

/** Whether a read is answered, which the leader does only while a majority follows it. */
const leaderAnswers = () =>
  poll(PROBE, {}).then(
    () => true,
    (error) => error.code?.startsWith("Neo.ClientError.") ?? false,
  );

/** Names a server by its id, or by its address for a user who may not list the servers. */
const nameOf = ({ id, bolt_address: address }) => (id ? `Server ${id}` : (address ?? "A server"));

/** How much memory a server uses, with a bar if it has a limit. The bar is red if `isShort`. */
function memory(used, limit, isShort) {
  if (!used || !limit) return used ? bytes(used) : null;
  // Writes are refused well below the limit, for a server keeps room for queries and snapshots.
  const full = isShort ? used - 1 : 0.85 * limit;
  const bar = { value: used, max: limit, low: full, high: full, optimum: 0 };
  return [
    `${bytes(used)} of ${bytes(limit)}`,
    h("meter", { ...bar, "aria-label": "Share of the limit on memory" }),
  ];
}

function card(server, { facts, leader }) {
  const { id, role, health, lag, version, note, bolt_address: address } = server;
  const fact = (item) => facts.get(`${id} ${item}`);
  const lines = [
    ["Behind", lag == null ? null : lag === 0 ? "no" : `${lag.toLocaleString()} log entries`],
    ["Memory", memory(fact("memory_usage"), fact("memory_limit"), /memory/.test(note))],
    ["Waiting queries", fact("waiting_queries")?.toLocaleString()],
    ["Disk", fact("disk_usage") && bytes(fact("disk_usage"))],
    ["Database", fact("vertex_count") === undefined ? null : chosen.database],
    ["Nodes", fact("vertex_count")?.toLocaleString()],
    ["Relationships", fact("edge_count")?.toLocaleString()],
    ["Version", version],
  ].filter(([, value]) => value != null);
  return h(
    "article",
    { class: `card server ${health === "up" ? "up" : "down"}${leader ? "" : " leaderless"}` },
    h(
      "h2",
      {},
      nameOf(server),
      h("span", { class: "kind" }, health === "up" ? role || "up" : health),
    ),
    address &&
      h(
        "p",
        {},
        address === location.host
          ? `${address} (this one)`
          : h("a", { href: pageAt(address) }, address),
      ),
    h(
      "dl",
      {},
      lines.map(([name, value]) => [h("dt", {}, name), h("dd", {}, value)]),
    ),
    note && h("p", { class: "warning" }, note),
    fact("overload") && h("p", { class: "warning" }, fact("overload")),
  );
}
