// Queries by Neo4j's HTTP Query API, at the server that this page came from.
//
// Rows come as typed JSON, one to a line, and are read on demand. The server pauses a query while
// the page does not read its rows.

import { currentLogin } from "./login.js";
import { plain, toTyped } from "./values.js";

/** The options of a statement about users, servers or databases, which needs no graph. */
export const ON_SYSTEM = { database: "system" };
/** The database that queries go to unless they name another. `databases.js` sets it. */
export const chosen = { database: "system" };
const TYPED_JSON = "application/vnd.neo4j.query.v1.2";
const LOGIN_REFUSED = /\.Security\.(Unauthorized|CredentialsExpired)$/;
const LOGIN_THROTTLED = /\.Security\.AuthenticationRateLimit$/;
const LOGIN_ENDED =
  "Your login has ended: the password has changed, or the user is suspended or gone. Log in again.";

/** The database refused; `code` is one of Neo4j's. */
export class QueryFailed extends Error {
  constructor({ code, message }) {
    super(message);
    this.code = code;
  }
}

/** The server does not answer any more. */
export class ServerLost extends Error {}

/** Sends a request of the current login. Raises ServerLost, or what `options.signal` aborts with. */
async function send(path, options) {
  try {
    return await currentLogin().fetch(path, options);
  } catch {
    options.signal?.throwIfAborted();
    throw new ServerLost("This server does not answer.");
  }
}

/** Sends a POST request. Raises QueryFailed if it is refused, and what `send` raises. */
async function post(path, options) {
  const login = currentLogin();
  const answer = await send(path, { ...options, method: "POST" });
  if (answer.ok) return answer;
  const document = await login.owned(answer.json()).catch(() => ({}));
  throw await failureOf(
    login,
    document.errors?.[0] ?? { code: "", message: `Status ${answer.status}` },
  );
}

/**
 * The error for a server's refusal. If the server refuses the login itself, that ends here. This
 * includes a refusal for too many wrong passwords, which further requests would only prolong.
 */
function failureOf(login, refusal) {
  if (login.isAccepted && LOGIN_REFUSED.test(refusal.code)) login.end(LOGIN_ENDED);
  if (login.isAccepted && LOGIN_THROTTLED.test(refusal.code))
    login.end(`Your login has ended. ${refusal.message}`);
  return login.owned(Promise.resolve(new QueryFailed(refusal)));
}

/** Begins a query. Raises QueryFailed, ServerLost, or the reason with which `signal` ends it. */
export async function run(statement, values = {}, options = {}) {
  const { read, counters = false, signal, seconds, database = chosen.database } = options;
  const parameters = Object.fromEntries(
    Object.entries(values).map(([name, value]) => [name, toTyped(value)]),
  );
  const login = currentLogin();
  const body = { statement, parameters, includeCounters: counters, bookmarks: login.bookmarks };
  if (seconds) body.maxExecutionTime = seconds;
  if (read) body.accessMode = "READ";
  const answer = await post(`/db/${encodeURIComponent(database)}/query/v2`, {
    headers: { "Content-Type": TYPED_JSON, Accept: `${TYPED_JSON}+jsonl` },
    body: JSON.stringify(body),
    signal,
  });
  const result = new Result(login, answer, signal);
  await result.read(0);
  return result;
}

/**
 * Sends files, each {name, content}, to the importer, and returns {proposal} or {report}.
 * `transfer/web/upload.py` reads them.
 */
export async function upload(database, files, request, { signal, onProgress }) {
  const sizes = files.map(({ name, content }) => ({ name, size: content.byteLength }));
  const head = JSON.stringify({ ...request, files: sizes });
  const body = new Blob([`${head}\n`, ...files.map((file) => file.content)]);
  const path = `/db/${encodeURIComponent(database)}/import`;
  const answer = await post(path, { body, signal });
  for await (const line of lines(currentLogin(), answer.body)) {
    const { progress, error, ...outcome } = JSON.parse(line);
    if (error) throw new Error(error);
    if (!progress) return outcome;
    onProgress(progress);
  }
  throw new Error(
    "The importer has ended early. With the same files, an import goes on where it stopped.",
  );
}

/** Has the server's exporter write typed rows in a format. `transfer/web/download.py` reads them. */
export async function exported(format, fields, rows) {
  const body = new Blob([{ format, fields }, ...rows].map((line) => `${JSON.stringify(line)}\n`));
  const answer = await post("/export", { body });
  return currentLogin().owned(answer.blob());
}

/** A result that has been read to its end. Also raises an error that follows the first rows. */
export async function finished(statement, parameters, options) {
  const result = await run(statement, parameters, options);
  await result.read(Infinity);
  if (result.error) throw result.error;
  return result;
}

/** All rows of a query that only reads, as lists of typed values. */
export async function readAll(statement, parameters = {}, options = {}) {
  return (await finished(statement, parameters, { ...options, read: true })).rows;
}

/** All rows of a small result, as objects of plain values. */
export async function ask(statement, parameters = {}, options = {}) {
  const result = await finished(statement, parameters, options);
  return result.rows.map((row) =>
    Object.fromEntries(result.fields.map((field, place) => [field, plain(row[place])])),
  );
}

/** Returns a function that awaits an answer, and gives null if it was called again meanwhile. */
export function inOrder() {
  let asked = 0;
  let answered = 0;
  return async (answer) => {
    const number = ++asked;
    const value = await answer;
    if (number < answered) return null;
    answered = number;
    return value;
  };
}

/** The Prometheus metrics of this server's gateway, by name and labels. */
export async function metrics(signal) {
  const answer = await send("/metrics", { signal });
  const text = answer.ok ? await currentLogin().owned(answer.text()) : "";
  return new Map([...text.matchAll(/^(rayft_\S+) (\S+)$/gm)].map(([, name, n]) => [name, +n]));
}

/** A result, as far as it has been read. */
export class Result {
  fields = [];
  rows = [];
  count = 0; // how many rows have been read, whether they were kept or not
  summary = null; // known at the end
  error = null; // a query may fail after its first rows

  isClosed = false; // the page has given up some rows
  onRow = (_row) => {}; // is called for each row that is kept from now on

  #login;
  #lines;
  #signal;

  constructor(login, answer, signal) {
    this.#login = login;
    this.#lines = lines(login, answer.body);
    this.#signal = signal;
    // The database in which the statement ran. A USE clause may name another than the request.
    this.database = decodeURIComponent(answer.headers.get("Rayft-Database") ?? "");
  }

  /** Whether no more rows will come. */
  get complete() {
    return this.summary !== null || this.error !== null || this.isClosed;
  }

  /** Whether `rows` has all rows of the query. */
  get isWhole() {
    return this.summary !== null && !this.isClosed;
  }

  /** Reads until there are `count` rows, or no more. */
  async read(count) {
    while (!this.complete && (this.rows.length < count || !this.fields.length)) {
      const event = await this.#take(true);
      if (event === "Header" && count === 0) return;
    }
  }

  /** Reads to the end, to learn the outcome, and keeps only the first `count` rows. */
  async finish(count) {
    await this.read(count);
    while (!this.complete) await this.#take(false);
    this.isClosed = this.count > this.rows.length;
  }

  /** Takes in the next line of the answer, and returns the name of its event. */
  async #take(keepsRow) {
    const { value, done } = await this.#next();
    if (done) {
      // Another reader may have reached the end meanwhile.
      if (!this.complete)
        this.error = new ServerLost("The connection ended before the result did.");
      return "";
    }
    const { $event: event, _body: body } = JSON.parse(value);
    if (event === "Header") this.fields = body.fields;
    else if (event === "Record") {
      this.count += 1;
      if (keepsRow) {
        this.rows.push(body);
        this.onRow(body);
      }
    } else if (event === "Summary") {
      this.summary = body;
      this.#login.bookmarks = body.bookmarks ?? this.#login.bookmarks;
    } else this.error = await failureOf(this.#login, body[0]);
    return event;
  }

  async #next() {
    try {
      return await this.#login.owned(this.#lines.next());
    } catch {
      this.#signal?.throwIfAborted();
      return { value: "", done: true };
    }
  }
}

async function* lines(login, stream) {
  const reader = stream.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { value, done } = await login.owned(reader.read());
    if (done) return;
    const parts = (rest + value).split("\n");
    rest = parts.pop();
    yield* parts;
  }
}
