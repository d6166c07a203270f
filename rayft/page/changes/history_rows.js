// Finds the loads among the rows of rayft.past.states, so that the view "History" has one row for each.

// A longer pause between two commits of a client ends its load.
const PAUSE_MS_MAX = 5 * 60_000;
// So many states of one client are a load, also without metadata or with other commits in between.
// So are as many like states in a row, since a load may number its batches, or connect for each.
const LOAD_STATES_MIN = 10;
const SINGLE_OPERATIONS = ["merge", "reset", "revert"];

/**
 * The commits of one client in one state.
 * @typedef {object} State
 * @property {string} bookmark
 * @property {string | null} previous null for the oldest state, whose changes are unknown
 * @property {number} time in milliseconds
 * @property {number | null} nodeChange
 * @property {number | null} relationshipChange
 * @property {string | null} user
 * @property {string | null} operation
 * @property {any} metadata
 * @property {string | null} connection
 * @property {string | null} revertedBy the bookmark of the revert or reset that has undone it
 */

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
  const loads = [...Map.groupBy(states, (state) => keyOf(state, clientOf)).values()]
    .flatMap((own) => splitUnless(own, isSoon))
    .flatMap(divided)
    .sort((one, other) => placeOf.get(one[0]) - placeOf.get(other[0]));
  const continues = (newer, older) =>
    Math.max(newer.length, older.length) < LOAD_STATES_MIN &&
    keyOf(newer[0], kindOf) === keyOf(older[0], kindOf) &&
    isSoon(newer.at(-1), older[0]);
  return splitUnless(loads, continues).flatMap((run) =>
    run.length >= LOAD_STATES_MIN ? [run.flat()] : run,
  );
}

/** Whether a load may have begun before `oldest`, the last state that was read. */
export const mayGoOn = (load, oldest) =>
  load.length > 1 && load.at(-1).time - oldest.time <= PAUSE_MS_MAX;

/** A value that is equal for the states that can belong to one load. */
function keyOf(state, traitsOf) {
  const { previous, user, operation, revertedBy } = state;
  if (previous === null || SINGLE_OPERATIONS.includes(operation)) return state;
  return JSON.stringify([user, operation, revertedBy, traitsOf(state)]);
}

const clientOf = ({ metadata, connection }) => [metadata, connection];

/** Numbers in the metadata may count batches, and texts name the load. */
const kindOf = ({ metadata, nodeChange, relationshipChange }) => [
  Object.entries(metadata ?? {}).map(([key, value]) => [key, typeof value === "string" && value]),
  Math.sign(nodeChange),
  Math.sign(relationshipChange),
];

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
