// Queries that leave the browser: as a link, or as a file of saved queries.
//
// A link has its query behind "#", which browsers send to no server. Whoever opens it gets the
// query in the editor, and nothing runs.

import { chosen } from "../client/api.js";
import { quoted } from "../client/cypher.js";
import { plain } from "../client/values.js";
import { inform } from "../common/dialogs.js";
import { button, h } from "../common/dom.js";

const PREFIX = "#query?";
// This limit is about the capacity of the browser's local storage.
const FILE_BYTES_MAX = 5_000_000;

/** @typedef {{name: string, query: string}} Saved */

/** The end of an address that carries a query, and those of the typed parameters that it names. */
export function queryFragment(text, parameters) {
  const names = new Set(text.match(/(?<=\$)([\p{L}\p{N}_]+|(`[^`]*`)+)/gu));
  const used = Object.entries(parameters).filter(([name]) =>
    [name, quoted(name), `\`${name}\``].some((form) => names.has(form)),
  );
  // The text is not the last part, so that a link that was cut short is noticed.
  return (
    PREFIX + new URLSearchParams({ text, parameters: JSON.stringify(Object.fromEntries(used)) })
  );
}

/** Takes {text, parameters} out of the page's address; null if it carries no query. */
export function takeSharedQuery() {
  if (!location.hash.startsWith(PREFIX)) return null;
  const parts = new URLSearchParams(location.hash.slice(PREFIX.length));
  history.replaceState(null, "", "#query");
  try {
    const parameters = JSON.parse(parts.get("parameters"));
    const isTyped = (value) => typeof value.$type === "string" && plain(value) !== undefined;
    if (parts.has("text") && Object.values(parameters).every(isTyped))
      return { text: parts.get("text"), parameters };
  } catch {
    // The error below says what to do.
  }
  throw new Error("This link is incomplete or damaged. Ask for it again, and copy all of it.");
}

/** Shows the link to a query in the chosen database. */
export function showLink(text, parameters) {
  const address = new URL(queryFragment(text, parameters), location.href);
  address.searchParams.set("db", chosen.database);
  const input = h("input", { readonly: true, value: address.href, "aria-label": "Link" });
  const copy = async ({ target }) => {
    await navigator.clipboard.writeText(address.href);
    target.textContent = "Copied";
  };
  inform("Share this query", [
    h(
      "p",
      {},
      "Whoever has this link can read the query and its parameters. Opening it runs nothing.",
    ),
    // Browsers give the clipboard only to pages on localhost or with TLS.
    h("div", { class: "bar" }, input, navigator.clipboard && button("Copy", copy)),
  ]);
  input.select();
}

export const isSaved = (saved) =>
  typeof saved?.name === "string" && typeof saved.query === "string";

/**
 * Merges a file's queries into the saved ones. If two queries share a name, the new one is
 * numbered.
 * @param {Saved[]} saved
 * @param {File} file
 */
export async function withImported(saved, file) {
  const imported =
    file.size <= FILE_BYTES_MAX && (await new Response(file).json().catch(() => null));
  if (!Array.isArray(imported) || !imported.every(isSaved)) {
    throw new Error(
      `Nothing was imported from ${file.name}. Choose a file of at most 5 MB that "Export" has written.`,
    );
  }
  const queries = new Map(saved.map(({ name, query }) => [name, query]));
  for (const { name, query } of imported) {
    let free = name;
    for (let number = 2; (queries.get(free) ?? query) !== query; number += 1)
      free = `${name} (${number})`;
    queries.set(free, query);
  }
  return [...queries].map(([name, query]) => ({ name, query }));
}
