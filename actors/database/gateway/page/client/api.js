// Queries by Neo4j's HTTP Query API, at the server that this page came from.
//
// Rows come as typed JSON, one to a line, and are read on demand. The server pauses a query while
// the page does not read its rows.

import { plain, toTyped } from "./values.js";

/** The options of a statement about users, servers or databases, which needs no graph. */
export const ON_SYSTEM = { database: "system" };
/** The database that queries go to unless they name another. `databases.js` sets it. */
export const chosen = { database: "system" };
const TYPED_JSON = "application/vnd.neo4j.query.v1.2";

/** The database refused; `code` is one of Neo4j's. */
export class QueryFailed extends Error {
  constructor({ code, message }) {
    super(message);
    this.code = code;
  }
}

/** The server does not answer any more. */
export class ServerLost extends Error {}

let authorization = "";
let bookmarks = [];

export function logIn(name, password) {
  const bytes = new TextEncoder().encode(`${name}:${password}`);
  authorization = `Basic ${btoa(String.fromCharCode(...bytes))}`;
}

export function logOut() {
  authorization = "";
  bookmarks = [];
}

async function send(path, options) {
  const headers = { ...options.headers, ...(authorization && { Authorization: authorization }) };
  try {
    // Without "omit" the browser would show a login window of its own.
    return await fetch(path, { ...options, headers, credentials: "omit", cache: "no-store" });
  } catch (error) {
    if (error.name === "AbortError") throw error;
    throw new ServerLost("This server does not answer.");
  }
}

/** Begins a query. Raises QueryFailed, ServerLost, or, if `signal` ends it, an AbortError. */
export async function run(statement, values = {}, options = {}) {
  const { read, counters = false, signal, seconds, database = chosen.database } = options;
  const parameters = Object.fromEntries(
    Object.entries(values).map(([name, value]) => [name, toTyped(value)]),
  );
  const body = { statement, parameters, includeCounters: counters, bookmarks };
  if (seconds) body.maxExecutionTime = seconds;
  if (read) body.accessMode = "READ";
  const answer = await send(`/db/${encodeURIComponent(database)}/query/v2`, {
    method: "POST",
    headers: { "Content-Type": TYPED_JSON, Accept: `${TYPED_JSON}+jsonl` },
    body: JSON.stringify(body),
    signal,
  });
  await refuseFailure(answer);
  const result = new Result(answer.body);
  await result.read(0);
  return result;
}

async function refuseFailure(answer) {
  if (answer.ok) return;
  const document = await answer.json().catch(() => ({}));
  throw new QueryFailed(document.errors?.[0] ?? { code: "", message: `Status ${answer.status}` });
}

/** Sends files to the importer, and returns {proposal} or {report}. `transfer/upload.py` reads them. */
export async function upload(database, files, request, { signal, onProgress }) {
  const head = { ...request, files: files.map(({ name, size }) => ({ name, size })) };
  const body = new Blob([`${JSON.stringify(head)}\n`, ...files]);
  const path = `/db/${encodeURIComponent(database)}/import`;
  const answer = await send(path, { method: "POST", body, signal });
  await refuseFailure(answer);
  for await (const line of lines(answer.body)) {
    const { progress, error, ...outcome } = JSON.parse(line);
    if (error) throw new Error(error);
    if (!progress) return outcome;
    onProgress(progress);
  }
  throw new Error(
    "The importer has ended early. With the same files, an import goes on where it stopped.",
  );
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
export async function metrics() {
  const answer = await send("/metrics", {});
  const text = answer.ok ? await answer.text() : "";
  return new Map([...text.matchAll(/^(rayft_\S+) (\S+)$/gm)].map(([, name, n]) => [name, +n]));
}

/** A result, as far as it has been read. */
export class Result {
  fields = [];
  rows = [];
  summary = null; // known at the end
  error = null; // a query may fail after its first rows

  isClosed = false; // the page has given up the rows that were not read

  #lines;

  constructor(stream) {
    this.#lines = lines(stream);
  }

  /** Whether no more rows will come. */
  get complete() {
    return this.summary !== null || this.error !== null || this.isClosed;
  }

  /** Read until there are `count` rows, or no more. */
  async read(count) {
    while (!this.complete && (this.rows.length < count || !this.fields.length)) {
      const { value, done } = await this.#next();
      if (done) {
        if (this.complete) return; // another reader has reached the end meanwhile
        this.error = new ServerLost("The connection ended before the result did.");
        return;
      }
      const { $event: event, _body: body } = JSON.parse(value);
      if (event === "Header") {
        this.fields = body.fields;
        if (count === 0) return;
      } else if (event === "Record") this.rows.push(body);
      else if (event === "Summary") {
        this.summary = body;
        bookmarks = body.bookmarks ?? bookmarks;
      } else this.error = new QueryFailed(body[0]);
    }
  }

  async #next() {
    try {
      return await this.#lines.next();
    } catch (error) {
      if (error.name === "AbortError") throw error;
      return { done: true };
    }
  }
}

async function* lines(stream) {
  const reader = stream.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { value, done } = await reader.read();
    if (done) return;
    const parts = (rest + value).split("\n");
    rest = parts.pop();
    yield* parts;
  }
}
