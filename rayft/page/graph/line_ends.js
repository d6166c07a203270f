// A text area turns each CRLF and CR into LF. This puts the line ends of the original back.

/** Each line of a text with its end, which is empty for the last one. */
function linesOf(text) {
  const parts = text.split(/(\r\n|\r|\n)/);
  return parts.flatMap((line, place) => (place % 2 ? [] : [{ line, end: parts[place + 1] ?? "" }]));
}

/**
 * The edited text, in which each line that the original has, too, ends as it does there. A line
 * that replaces another takes its end, and a new line takes that of the line before it.
 */
export function withLineEnds(edited, original) {
  const old = linesOf(original);
  const lines = edited.split("\n");
  const sources = sourcesOf(
    lines,
    old.map(({ line }) => line),
  );
  let end = old[0].end || "\n";
  return lines
    .map((line, place) => {
      end = old[sources[place]]?.end || end;
      return place === lines.length - 1 ? line : line + end;
    })
    .join("");
}

/** For each line, the index of the old line that it is or replaces; undefined for a new line. */
function sourcesOf(lines, old) {
  const shorter = Math.min(lines.length, old.length);
  let head = 0;
  while (head < shorter && lines[head] === old[head]) head += 1;
  let tail = 0;
  while (head + tail < shorter && lines.at(-1 - tail) === old.at(-1 - tail)) tail += 1;
  const unused = new Set([...old.keys()].slice(head, old.length - tail));
  const placesOf = Map.groupBy([...unused].reverse(), (place) => old[place]);
  const sources = lines.map((line, place) => {
    if (place < head) return place;
    if (place >= lines.length - tail) return place + old.length - lines.length;
    const stays = lines.length === old.length && line === old[place];
    const source = stays ? place : placesOf.get(line)?.pop();
    unused.delete(source);
    return source;
  });
  for (const place of sources.keys()) {
    const next = place ? sources[place - 1] + 1 : 0;
    if (sources[place] === undefined && unused.delete(next)) sources[place] = next;
  }
  return sources;
}
