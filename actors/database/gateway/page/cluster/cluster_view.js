// How the servers are, and which queries run. Asked again every few seconds while it is looked at.

import { ask, metrics, ON_SYSTEM, QueryFailed } from "../client/api.js";
import { pageAt, session } from "../client/session.js";
import { bytes, duration, shorten } from "../client/values.js";
import { button, fill, h } from "../common/dom.js";
import { tableCard } from "../common/table.js";

const SECONDS = 3;
const EVENTS = {
  leading: "was the leader when this list began",
  elected: "was elected leader",
  lost: "stopped, or was out of reach",
  restarted: "has restarted",
  reconnected: "is in reach again",
};

export class ClusterView {
  #timer = 0;
  #sorting = {}; // of the running queries
  #eventSorting = {};
  #queries = null; // how many this server had answered, and when

  /** `tell(error)` hears of failures, and null when they are over. */
  constructor(tell) {
    this.tell = tell;
    this.summary = h("p", { role: "status" });
    this.servers = h("div", { class: "servers" });
    this.refusal = h("p", { class: "card refusal", role: "alert", hidden: true });
    this.unknown = h("p", { class: "faint", hidden: true });
    this.transactions = h("div");
    this.events = h("div");
    this.element = h(
      "div",
      { class: "view cluster" },
      this.refusal,
      this.summary,
      this.servers,
      this.unknown,
      this.transactions,
      this.events,
    );
  }

  async shown() {
    clearTimeout(this.#timer);
    try {
      await this.refresh();
      this.tell(null);
    } finally {
      const again = () => this.element.isConnected && this.shown().catch(this.tell);
      this.#timer = setTimeout(again, SECONDS * 1000);
    }
  }

  async refresh() {
    const [servers, storage, transactions, events, rate] = await Promise.all([
      listServers(),
      ask("SHOW STORAGE INFO").catch((error) => error),
      ask("SHOW TRANSACTIONS", {}, ON_SYSTEM).catch((error) => error),
      ask("CALL rayft.cluster.events()", {}, ON_SYSTEM).catch((error) => error),
      this.#rate(),
    ]);
    const hasFacts = !(storage instanceof Error);
    this.unknown.hidden = hasFacts;
    this.unknown.textContent = `Memory, disks and refused writes are not shown. ${storage.message}`;
    const facts = new Map(
      (hasFacts ? storage : []).map((row) => [`${row["server id"]} ${row.item}`, row.value]),
    );
    const leader = servers.find((server) => server.role === "leader");
    const up = servers.filter((server) => server.health === "up").length;
    const state = leader
      ? `${nameOf(leader)} leads.`
      : "No server leads: writes wait until a majority is back.";
    const refusal = facts.get(`${leader?.id} refusal`) ?? "";
    // An alert is read aloud whenever its text is set.
    if (this.refusal.textContent !== refusal) {
      const whole = (word) => (word.startsWith("--") ? h("span", { class: "short" }, word) : word);
      fill(this.refusal, refusal.split(/(--\w+)/).map(whole));
    }
    this.refusal.hidden = !refusal;
    this.summary.textContent = `${up} of ${servers.length} servers are up. ${state} ${rate}`;
    this.servers.replaceChildren(...servers.map((server) => card(server, facts)));
    this.#list(transactions);
    fill(this.events, eventCard(events, this.#eventSorting));
  }

  async #rate() {
    const found = await metrics().catch(() => new Map());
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
      .filter((row) => !/^SHOW (TRANSACTIONS|STORAGE INFO|SERVERS)$/.test(row.currentQuery))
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
        session.isAdministrator || row.username === session.name
          ? button("End", () => this.#end(row.transactionId), {
              "aria-label": `End the query of ${row.clientAddress}`,
            })
          : "",
      ]);
    const heads = ["Query", "Database", "User", "Client", "For", "Server", ""];
    fill(this.transactions, tableCard("Running queries", heads, rows, this.#sorting));
  }

  async #end(id) {
    await ask("TERMINATE TRANSACTIONS $id", { id }, ON_SYSTEM).catch(this.tell);
    await this.refresh();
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

/** What the leader says of the servers; without one, or the right to ask, what this gateway knows. */
async function listServers() {
  try {
    return await ask("SHOW SERVERS", {}, ON_SYSTEM);
  } catch (error) {
    if (!(error instanceof QueryFailed)) throw error;
  }
  const rows = await ask("SHOW DATABASE system", {}, ON_SYSTEM);
  return rows.map((row) => ({
    bolt_address: row.address,
    role: row.writer ? "leader" : "",
    health: row.currentStatus === "online" ? "up" : "unknown",
    note: row.statusMessage,
  }));
}

/** Without the right to ask the leader, nobody tells us the numbers of servers. */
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

function card(server, facts) {
  const { id, role, health, lag, version, note, bolt_address: address } = server;
  const fact = (item) => facts.get(`${id} ${item}`);
  const lines = [
    ["Behind", lag == null ? null : lag === 0 ? "no" : `${lag.toLocaleString()} log entries`],
    ["Memory", memory(fact("memory_usage"), fact("memory_limit"), /memory/.test(note))],
    ["Waiting queries", fact("waiting_queries")?.toLocaleString()],
    ["Disk", fact("disk_usage") && bytes(fact("disk_usage"))],
    ["Nodes", fact("vertex_count")?.toLocaleString()],
    ["Relationships", fact("edge_count")?.toLocaleString()],
    ["Version", version],
  ].filter(([, value]) => value != null);
  return h(
    "article",
    { class: `card server ${health === "up" ? "up" : "down"}` },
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
  );
}
