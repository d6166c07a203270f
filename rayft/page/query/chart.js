// A result as bars or as a line. Each column of numbers has a chart of its own, for their units differ.
//
// A column of times is the axis of a line, and each category then has its own line. Categories alone
// name bars. In a result with nothing but numbers, the first column is the axis.

import { counted, shorten, text } from "../client/values.js";
import { fill, h, svg, tabs } from "../common/dom.js";
import { COLOURS } from "../picture/label_styles.js";

export const CHART_ROWS_MAX = 10_000;
const BARS_MAX = 200;
const CHARTS_MAX = 8;
const PALETTE = Object.values(COLOURS);
const FRAME = { height: 300, left: 72, right: 16, top: 12, bottom: 28 };
const KINDS = { number: /^(Integer|Float)$/, time: /Date|Time/, category: /^(String|Boolean)$/ };

/** @typedef {{axis: number | undefined, categories: number[], measures: number[]}} Columns */

/**
 * Assigns the columns their roles; null if the rows cannot be charted. @returns {Columns | null}
 */
export function chartColumns({ fields, rows }) {
  const kinds = fields.map((_, column) => {
    const types = rows.map((row) => row[column].$type).filter((type) => type !== "Null");
    return (
      types.length &&
      Object.keys(KINDS).find((kind) => types.every((type) => KINDS[kind].test(type)))
    );
  });
  const [measures, times, categories] = Object.keys(KINDS).map((kind) =>
    [...fields.keys()].filter((column) => kinds[column] === kind),
  );
  const axis = times[0] ?? (categories.length ? undefined : measures.shift());
  return measures.length && rows.length > 1 ? { axis, categories, measures } : null;
}

/** A number, or a time in milliseconds; NaN for anything else. */
function positionOf({ $type, _value }) {
  if (KINDS.number.test($type)) return Number.isFinite(Number(_value)) ? Number(_value) : NaN;
  if (!KINDS.time.test($type)) return NaN;
  const day = $type.includes("Date") ? "" : "1970-01-01T";
  return Date.parse(`${day}${_value.replace(/\[.*/, "")}${$type.startsWith("Local") ? "Z" : ""}`);
}

const nameOf = (row, columns) => columns.map((column) => text(row[column])).join(" · ");

function numberText(value) {
  if (value.$type === "Integer") return BigInt(value._value).toLocaleString();
  const number = positionOf(value);
  return Number.isNaN(number)
    ? text(value)
    : number.toLocaleString(undefined, { maximumSignificantDigits: 7 });
}

/** The charts of the rows that have been read. @param {Columns} columns */
export function chartView(result, columns) {
  const notes = h("div", { class: "notes" });
  const charts = h("div", { class: "scroll charts", tabindex: "0" });
  const show = (form) => {
    const rows = result.rows.slice(0, form === "Line" ? CHART_ROWS_MAX : BARS_MAX);
    const isPart = rows.length < result.rows.length || !result.isWhole;
    fill(
      notes,
      isPart &&
        h(
          "p",
          {},
          `The chart is of the first ${counted(rows.length, "row")}, and the result has more.`,
        ),
      columns.measures.length > CHARTS_MAX &&
        h("p", {}, `Only the first ${CHARTS_MAX} columns of numbers are drawn.`),
    );
    const figure = (measure) =>
      h(
        "figure",
        {},
        h("figcaption", {}, result.fields[measure]),
        (form === "Line" ? lines : bars)(rows, columns, measure),
      );
    fill(charts, columns.measures.slice(0, CHARTS_MAX).map(figure));
  };
  const hasAxis = columns.axis !== undefined;
  const forms = tabs(["Line", "Bars"], show, "Forms of the chart");
  forms.choose(hasAxis ? "Line" : "Bars");
  return [notes, hasAxis && h("div", { class: "tools" }, forms.element), charts];
}

function bars(rows, { axis, categories }, measure) {
  const numbers = rows.map((row) => positionOf(row[measure]) || 0);
  const [low, high] = [Math.min(0, ...numbers), Math.max(0, ...numbers)];
  const percent = (length) => `${(100 * length) / (high - low || 1)}%`;
  const line = (row, index) => {
    const bar = h("i");
    bar.style.marginLeft = percent(Math.min(numbers[index], 0) - low);
    bar.style.width = percent(Math.abs(numbers[index]));
    const name = nameOf(row, axis === undefined ? categories : [axis, ...categories]);
    return [
      h("span", { title: name }, shorten(name, 80)),
      h("div", {}, bar),
      h("span", { class: "count" }, numberText(row[measure])),
    ];
  };
  return h("div", { class: "bars" }, rows.map(line));
}

function lines(rows, { axis, categories }, measure) {
  const points = rows
    .map((row) => ({
      x: positionOf(row[axis]),
      y: positionOf(row[measure]),
      at: text(row[axis]),
      value: numberText(row[measure]),
      name: nameOf(row, categories),
    }))
    .filter(({ x, y }) => !Number.isNaN(x + y))
    .sort((a, b) => a.x - b.x);
  const all = [...Map.groupBy(points, (point) => point.name).values()];
  const series = all.slice(0, PALETTE.length);
  const picture = svg("svg", {
    role: "img",
    "aria-label": `Line of ${counted(series.flat().length, "point")}`,
    height: FRAME.height,
  });
  const place = h("div", {}, picture);
  new ResizeObserver(
    () => place.clientWidth && points.length && fill(picture, plot(series, place.clientWidth)),
  ).observe(place);
  const legend = series.map(([{ name }], index) => {
    const dot = h("i", { class: "swatch" });
    dot.style.background = PALETTE[index];
    return h("span", { class: "kind" }, dot, shorten(name, 60));
  });
  return [
    categories.length > 0 && h("p", {}, legend),
    place,
    all.length > series.length &&
      h("p", { class: "warning" }, `Drawn: ${series.length} of ${counted(all.length, "line")}.`),
    points.length < rows.length &&
      h(
        "p",
        { class: "warning" },
        `Left out: ${counted(rows.length - points.length, "row")} without a value.`,
      ),
  ];
}

/** Round numbers at equal distances that enclose `numbers`. */
function ticksOf(numbers) {
  const [low, high] = [Math.min(...numbers), Math.max(...numbers)];
  const rough = high / 5 - low / 5 || Math.abs(high) || 1;
  const step = [1, 2, 5, 10]
    .map((factor) => factor * 10 ** Math.floor(Math.log10(rough)))
    .find((size) => size >= rough);
  const first = Math.floor(low / step);
  return Array.from(
    { length: Math.max(Math.ceil(high / step) - first, 1) + 1 },
    (_, index) => (first + index) * step,
  );
}

/** The grid, the labels and the lines, for a picture of this width. */
function plot(series, width) {
  const { height, left, right, top, bottom } = FRAME;
  const points = series.flat().sort((a, b) => a.x - b.x);
  const ticks = ticksOf(points.map((point) => point.y));
  const scale = (low, high, from, to) => (value) =>
    from + ((value - low) / (high - low || 1)) * (to - from);
  const x = scale(points[0].x, points.at(-1).x, left, width - right);
  const y = scale(ticks[0], ticks.at(-1), height - bottom, top);
  const grid = ticks.map((tick) => [
    svg("path", { class: "grid", d: `M${left} ${y(tick)}H${width - right}` }),
    svg(
      "text",
      { x: left - 8, y: y(tick) + 4, "text-anchor": "end" },
      tick.toLocaleString(undefined, {
        notation: Math.abs(tick) < 1e6 ? "standard" : "compact",
        maximumSignificantDigits: 6,
      }),
    ),
  ]);
  let free = 0; // where the next label may begin
  const labels = points.map((point) => {
    const half = 4 * point.at.length;
    const middle = Math.min(Math.max(x(point.x), half), width - half);
    if (middle - half < free) return null;
    free = middle + half + 40;
    return [
      svg("path", { class: "grid", d: `M${x(point.x)} ${height - bottom}v6` }),
      svg("text", { x: middle, y: height - 8, "text-anchor": "middle" }, point.at),
    ];
  });
  const curves = series.map((own, index) => [
    svg("polyline", {
      stroke: PALETTE[index],
      points: own.map((point) => `${x(point.x)},${y(point.y)}`).join(" "),
    }),
    own.map((point) =>
      svg(
        "circle",
        {
          cx: x(point.x),
          cy: y(point.y),
          r: 3.5,
          fill: own.length > width / 12 ? "transparent" : PALETTE[index],
        },
        svg("title", {}, `${point.at}: ${point.value}`),
      ),
    ),
  ]);
  return [grid, labels, curves];
}
