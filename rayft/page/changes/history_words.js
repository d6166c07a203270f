// Describes commits for people: by their time and their origin, and not by bookmarks or metadata maps.

import { plain, shorten, text } from "../client/values.js";

const OWN_PREFIX = "rayft."; // of the metadata that Rayft sets itself
const VALUE_CHARS_MAX = 120;
const TIME_FORMAT = new Intl.DateTimeFormat(undefined, {
  dateStyle: "medium",
  timeStyle: "medium",
});

/** A time in milliseconds, in the user's own format and time zone. */
export const timeText = (time) => TIME_FORMAT.format(time);

/** Names the changes of some states, the newest first, as in "the changes of Jan 9, 2027, 10:15". */
export function changesText(states) {
  const ends = [states[0].time, states.at(-1).time];
  return `the changes of ${TIME_FORMAT.formatRange(Math.min(...ends), Math.max(...ends))}`;
}

/**
 * Lines that say where the commits of a load came from, by the metadata that all of them share.
 * `statesBetween(before, after)` returns the known states of a range of bookmarks.
 */
export function originLines(load, statesBetween) {
  const isShared = ([key, { _value }]) =>
    load.every(({ typed }) => JSON.stringify(typed[key]?._value) === JSON.stringify(_value));
  const shared = Object.entries(load[0].typed).filter(isShared);
  const own = {};
  const clientLines = [];
  for (const [key, value] of shared) {
    if (key.startsWith(OWN_PREFIX)) own[key.slice(OWN_PREFIX.length)] = plain(value);
    else clientLines.push(`${key}: ${shorten(text(value), VALUE_CHARS_MAX)}`);
  }
  const undone = own.before ? statesBetween(own.before, own.after) : [];
  return [
    own.load?.files && `From ${own.load.files}`,
    own.load?.part && `Source: ${own.load.part}`,
    own.branch && `Branch: ${own.branch}`,
    own.before && `Undoes ${undone.length ? changesText(undone) : "older changes"}`,
    own.ttl && "Deletes expired data",
    own.omitted && "The details were too large to keep",
    ...clientLines,
  ].filter(Boolean);
}
