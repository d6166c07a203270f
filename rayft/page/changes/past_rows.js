// Turns the rows of rayft.past.states into those of the view "Past": one for all commits of a load,
// with a mark on what has been undone. It asks no database.

// A longer pause between two commits of a client ends its load.
const PAUSE_MS_MAX = 5 * 60_000;
// So many states of one client are a load, also without metadata or with other commits in between.
const LOAD_STATES_MIN = 10;
const SINGLE_OPERATIONS = ["merge", "reset", "revert"];

/**
 * The commits of one client in one state.
 * @typedef {object} State
 * @property {string} bookmark
 * @property {string | null} previous null for the oldest state, whose changes are unknown
 * @property {number} time in milliseconds
 * @property {string | null} user
 * @property {string | null} operation
 * @property {any} metadata
 * @property {string | null} connection
 * @property {string} [undoneBy] the bookmark of the revert or reset that has undone it
 */

/** Sets `undoneBy` in states, the newest first. A revert that was undone itself undoes nothing. */
export function markUndone(states) {
  const placeOf = new Map(states.map(({ bookmark }, place) => [bookmark, place]).reverse());
  for (const [place, { metadata, bookmark, undoneBy }] of states.entries()) {
    const target = metadata?.["rayft.before"] ?? metadata?.["rayft.to"];
    if (undoneBy || !target) continue;
    const last = metadata["rayft.after"];
    for (const state of states.slice(last ? (placeOf.get(last) ?? states.length) : place + 1)) {
      if (isReached(state, target)) break;
      state.undoneBy ??= bookmark;
    }
  }
}

/** Whether a state had begun at a bookmark or a timestamp. */
function isReached({ bookmark, time }, position) {
  if (!position.startsWith("rayft:")) return !(time > Date.parse(position.toUpperCase()));
  const numberOf = (name) => BigInt(name.split(":").at(-1));
  return numberOf(bookmark) <= numberOf(position);
}

/**
 * Divides states, the newest first, into loads and single states, each a list in that order.
 * @param {State[]} states
 * @returns {State[][]}
 */
export function loadsOf(states) {
  const placeOf = new Map(states.map((state, place) => [state, place]));
  const isAdjacent = (newer, older) => newer.previous === older.bookmark;
  const isSoon = (newer, older) => newer.time - older.time <= PAUSE_MS_MAX;
  const divided = (run) =>
    run.length >= LOAD_STATES_MIN
      ? [run]
      : splitUnless(run, (newer, older) => isNamed(newer) && isAdjacent(newer, older));
  return [...Map.groupBy(states, clientOf).values()]
    .flatMap((own) => splitUnless(own, isSoon))
    .flatMap(divided)
    .sort((one, other) => placeOf.get(one[0]) - placeOf.get(other[0]));
}

/** Whether a load may have begun before `oldest`, the last state that was read. */
export const mayGoOn = (load, oldest) =>
  load.length > 1 && load.at(-1).time - oldest.time <= PAUSE_MS_MAX;

/** A value that is equal for the states that can belong to one load. */
function clientOf(state) {
  const { previous, user, operation, metadata, connection, undoneBy } = state;
  if (previous === null || SINGLE_OPERATIONS.includes(operation)) return state;
  return JSON.stringify([user, operation, metadata, connection, undoneBy]);
}

const isNamed = ({ metadata }) => Object.keys(metadata ?? {}).length > 0;

/** Splits a list between all neighbours that do not `belong` together. */
function splitUnless(list, belong) {
  const parts = [];
  for (const [place, item] of list.entries()) {
    if (place > 0 && belong(list[place - 1], item)) parts.at(-1).push(item);
    else parts.push([item]);
  }
  return parts;
}
