// The canvas of a graph: it arranges and paints the nodes, and takes the pointer and the keys.
// It dispatches the event "settled" whenever the nodes have come to rest.

import { counted } from "../client/values.js";
import { download, h } from "../common/dom.js";
import { taggedAt } from "./captions.js";
import { alignColumns, extendColumns } from "./columns.js";
import { byCoordinates } from "./coordinate_layout.js";
import { curveOf, draw, endsOf, pointOn, roomForType, shapeOf } from "./graph_drawing.js";
import { indexPairs } from "./graph_model.js";
import { extend } from "./incremental_layout.js";
import { inLayers } from "./layered_layout.js";
import { arrange, gapBetween, halfWidth, SCALE_MAX, separate } from "./layout.js";
import { detourLinks } from "./link_detours.js";
import { routeLinks } from "./link_routes.js";

export const LAYOUTS = { network: arrange, layers: inLayers, coordinates: byCoordinates };
const MARGIN_PX = 10;
const HINT_PX = 18; // the room below the picture for the hint to zoom
const WORK_MS = 30; // how long arranging may keep the browser from other work
const MOVE_MS = 300;
const KEYS =
  "Arrow keys choose a node. Enter shows its neighbours, and Delete hides it. Ctrl-Z undoes a step. + and - zoom, and 0 shows all.";

const darkTheme = matchMedia("(prefers-color-scheme: dark)");
darkTheme.addEventListener("change", () => {
  for (const canvas of document.querySelectorAll("canvas"))
    canvas.dispatchEvent(new Event("theme"));
});

/** Adds to each pair of indexes the pixels that the longest type between its nodes needs. */
function withRooms(pairs, links) {
  const rooms = new Map();
  const roomOf = (type) => rooms.get(type) ?? rooms.set(type, roomForType(type)).get(type);
  const longest = ({ bundle }) =>
    bundle.reduce((most, { type }) => Math.max(most, roomOf(type)), 0);
  return pairs.map((pair, index) => [...pair, longest(links[index])]);
}

export class GraphCanvas {
  chosen = null; // a node or a relationship
  found = null; // the set of nodes that a search has found
  origin = null; // the node at which paths are to begin
  pathEnds = []; // the start and the end of the paths that were just found
  paths = null; // the set of nodes and relationships on the paths that were just found
  isPinned = false; // the user has built on this arrangement, so resizing the canvas keeps it

  #placed = new Set(); // the nodes that have a place in this arrangement, including hidden ones
  #layout = "network";
  #nodes = [];
  #links = [];
  #tags = []; // the name tags that were painted last, which can cover other nodes
  #view = { x: 0, y: 0, scale: 1 };
  #fits = true; // the view follows the picture, until the user moves it
  #arrangedFor = null; // the size of the canvas for which the nodes were placed
  #arrangement = 0; // counts arrangements, so that a later one ends an earlier one
  #frame = 0;

  /** `actions` has the functions choose(entity or null, isSecond), expand(node), hide(node) and undo(). */
  constructor(actions) {
    this.actions = actions;
    this.canvas = h("canvas", {
      tabindex: "0",
      role: "img",
      "aria-description": KEYS,
      "aria-busy": "true",
      ontheme: () => this.paint(),
      onkeydown: (event) => this.#onKey(event),
      ondblclick: (event) => actions.expand(this.#nodeAt(event)),
    });
    this.hint = h("p", { class: "hint" });
    this.element = h("div", { class: "picture" }, this.canvas, this.hint);
    this.#listenToPointer();
    new ResizeObserver(() => this.#onResize()).observe(this.element);
  }

  /** Shows these nodes and links. With `keepPlaces`, only new nodes are given places. */
  show(nodes, links, { keepPlaces, layout }) {
    if (!keepPlaces || layout !== this.#layout) this.#placed.clear();
    this.#layout = layout;
    [this.#nodes, this.#links] = [nodes, links];
    const sizes = `${nodes.length} nodes and ${links.length} relationships`;
    this.canvas.setAttribute("aria-label", `Graph of ${sizes}`);
    this.#arrange();
  }

  /** Takes the present positions of these nodes as their arrangement in `layout`. */
  adopt(nodes, layout) {
    this.#arrangement += 1;
    this.#placed = new Set(nodes);
    this.#layout = layout;
    this.isPinned = this.#fits = true;
  }

  /** Paints before the browser's next frame. */
  paint() {
    this.#frame ||= requestAnimationFrame(() => {
      this.#frame = 0;
      if (!this.canvas.clientWidth || this.#nodes.some((node) => node.x === undefined)) return;
      if (this.#fits) this.#view = this.#fittingView();
      const [nodes, links, chosen] = [this.#nodes, this.#links, this.chosen];
      const { tags, omitted } = draw(
        this.canvas,
        {
          nodes,
          links,
          chosen,
          origin: this.origin,
          pathEnds: this.pathEnds,
          marked: this.#marked(),
        },
        this.#view,
      );
      this.#tags = tags;
      this.hint.textContent = omitted.length ? `Zoom in for ${omitted.join(" and ")}.` : "";
      if (this.found)
        this.hint.prepend(`Found in the picture: ${counted(this.found.size, "node")}. `);
    });
  }

  /** Brings the whole graph into sight. */
  fit() {
    this.#fits = true;
    this.paint();
  }

  zoom(factor, at = { x: this.canvas.clientWidth / 2, y: this.canvas.clientHeight / 2 }) {
    const { x, y, scale } = this.#view;
    const grown = Math.min(Math.max(scale * factor, 0.02), 4) / scale;
    this.#view = {
      scale: scale * grown,
      x: at.x - (at.x - x) * grown,
      y: at.y - (at.y - y) * grown,
    };
    this.#fits = false;
    this.paint();
  }

  savePicture() {
    this.canvas.toBlob((blob) => download("graph.png", blob));
  }

  /** The entities to highlight: search results, paths, or the chosen node and its neighbours. */
  #marked() {
    if (this.found || !this.chosen?.labels) return this.found ?? this.paths;
    if (this.origin) return null; // any node may be chosen next
    const own = this.#links.filter((link) => [link.source, link.target].includes(this.chosen));
    if (!own.length) return null;
    return new Set(own.flatMap((link) => [link, link.source, link.target]));
  }

  // ----------------------------------------------------------------- places

  get #room() {
    const { clientWidth: width, clientHeight: height } = this.element;
    return { width: width - 2 * MARGIN_PX, height: height - 2 * MARGIN_PX - HINT_PX };
  }

  async #arrange() {
    const number = (this.#arrangement += 1);
    const [nodes, room] = [this.#nodes, this.#room];
    this.canvas.setAttribute("aria-busy", "true");
    for (const link of this.#links) link.route = null;
    if (room.width <= 0 || room.height <= 0) {
      this.#arrangedFor = null; // it is not on the page yet
      return;
    }
    const isLayered = this.#layout === "layers";
    const links = this.#links.filter((link) => isLayered || link.lane === 0);
    const pairs = indexPairs(nodes, links);
    const kept = nodes.filter((node) => this.#placed.has(node)).length;
    const grows = kept < nodes.length;
    const isAnew = !kept || (grows && (kept === 1 || this.#layout === "coordinates"));
    if (isAnew) this.#placed.clear();
    if (isAnew || !this.#arrangedFor) this.#arrangedFor = room;
    if (grows) this.isPinned = !isAnew;
    const steps = isAnew
      ? LAYOUTS[this.#layout](
          nodes,
          this.#layout === "network" ? withRooms(pairs, links) : pairs,
          room.width,
          room.height,
        )
      : (isLayered ? extendColumns : extend)(nodes, pairs, this.#placed);
    let step;
    for (let pauseAt = performance.now() + WORK_MS; !(step = steps.next()).done;) {
      if (performance.now() < pauseAt) continue;
      this.hint.textContent = "Arranging the nodes…";
      await new Promise((resolve) => setTimeout(resolve));
      if (number !== this.#arrangement) return;
      pauseAt = performance.now() + WORK_MS;
    }
    if (isAnew) await this.#moveTo(nodes, step.value, number);
    else for (const [index, node] of nodes.entries()) Object.assign(node, step.value[index]);
    if (number !== this.#arrangement) return;
    for (const node of nodes) this.#placed.add(node);
    if (grows) this.fit();
    this.canvas.removeAttribute("aria-busy");
    this.#settle();
  }

  #settle() {
    if (this.#layout === "layers") {
      alignColumns(this.#nodes);
      routeLinks(this.#nodes, this.#links);
    } else if (this.#layout === "network") detourLinks(this.#nodes, this.#links);
    this.paint();
    this.element.dispatchEvent(new Event("settled"));
  }

  /** Moves the nodes to their places, slowly enough for the eye to follow a small graph. */
  async #moveTo(nodes, places, number) {
    const isCalm = matchMedia("(prefers-reduced-motion)").matches || this.#links.length > 2_000;
    const starts = nodes.map((node, index) => ({
      ...(node.x === undefined ? places[index] : node),
    }));
    const begun = isCalm || nodes[0]?.x === undefined ? -Infinity : performance.now();
    for (let share = 0; share < 1;) {
      share = Math.min((performance.now() - begun) / MOVE_MS, 1);
      nodes.forEach((node, index) => {
        node.x = starts[index].x * (1 - share) + places[index].x * share;
        node.y = starts[index].y * (1 - share) + places[index].y * share;
      });
      this.fit();
      await new Promise(requestAnimationFrame);
      if (number !== this.#arrangement) return;
    }
  }

  #onResize() {
    const { clientWidth: width, clientHeight: height } = this.element;
    if (!width) return;
    this.canvas.width = width * devicePixelRatio;
    this.canvas.height = height * devicePixelRatio;
    const [room, before] = [this.#room, this.#arrangedFor];
    const differs = (side) => Math.abs(room[side] / before[side] - 1) > 0.05;
    const isOutdated = before && this.#fits && !this.isPinned && ["width", "height"].some(differs);
    if (isOutdated) this.#placed.clear();
    if (!before || isOutdated) this.#arrange();
    this.paint();
  }

  #fittingView() {
    const loops = this.#links.filter((link) => link.start === link.end && !link.route);
    const looped = new Set(loops.map((link) => link.source));
    // A Bézier curve stays between its control points.
    const bends = this.#links.flatMap((link) => link.route ?? []);
    const extent = (axis) => {
      const reach = (node) =>
        (axis === "x" ? halfWidth(node) : node.radius) + (looped.has(node) ? 45 : 0);
      let low = Math.min(...this.#nodes.map((node) => node[axis] - reach(node)));
      let high = Math.max(...this.#nodes.map((node) => node[axis] + reach(node)));
      for (const bend of bends)
        [low, high] = [Math.min(low, bend[axis]), Math.max(high, bend[axis])];
      return this.#nodes.length ? [(low + high) / 2, high - low] : [0, 1];
    };
    const [[x, wide], [y, high], { width, height }] = [extent("x"), extent("y"), this.#room];
    const scale = Math.min(width / wide, height / high, SCALE_MAX);
    return { scale, x: MARGIN_PX + width / 2 - x * scale, y: MARGIN_PX + height / 2 - y * scale };
  }

  // ----------------------------------------------------------------- pointer and keys

  #listenToPointer() {
    let drag = null;
    const listen = (name, listener) =>
      this.canvas.addEventListener(name, listener, { passive: false });
    listen("pointerdown", (event) => {
      this.canvas.setPointerCapture(event.pointerId);
      drag = { node: this.#nodeAt(event), x: event.clientX, y: event.clientY, moved: false };
    });
    listen("pointermove", (event) => {
      if (drag) this.#drag(drag, event);
      else this.canvas.title = this.#nodeAt(event)?.caption ?? "";
    });
    listen("pointerup", (event) => {
      if (drag && !drag.moved)
        this.actions.choose(drag.node ?? this.#linkAt(event), event.shiftKey);
      else if (drag?.node) {
        this.isPinned = true;
        this.#settle();
      }
      drag = null;
    });
    listen("pointercancel", () => (drag = null));
    listen("wheel", (event) => {
      // Among several results the wheel scrolls the page, until the picture is clicked.
      if (document.activeElement !== this.canvas && !event.ctrlKey && !event.metaKey) return;
      event.preventDefault();
      this.zoom(Math.exp(-event.deltaY / 400), { x: event.offsetX, y: event.offsetY });
    });
  }

  #drag(drag, { clientX, clientY }) {
    const [x, y] = [clientX - drag.x, clientY - drag.y];
    if (!drag.moved && Math.hypot(x, y) < 4) return;
    Object.assign(drag, { x: clientX, y: clientY, moved: true });
    this.#fits = false;
    const [moved, scale] = drag.node ? [drag.node, this.#view.scale] : [this.#view, 1];
    moved.x += x / scale;
    moved.y += y / scale;
    const others = this.#nodes.filter((node) => node !== drag.node && node.x !== undefined);
    if (drag.node && this.#layout !== "layers") separate([drag.node, ...others]);
    for (const link of this.#links) {
      if (link.source === drag.node || link.target === drag.node) link.route = null;
    }
    this.paint();
  }

  #onKey(event) {
    if ((event.ctrlKey || event.metaKey) && event.key === "z") {
      event.preventDefault();
      this.actions.undo();
    }
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    const step = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 }[event.key];
    const node = this.chosen?.labels ? this.chosen : null;
    const nodes = this.#nodes;
    if (step) this.actions.choose(nodes.at((nodes.indexOf(node) + step) % nodes.length) ?? null);
    else if (event.key === "Enter") this.actions.expand(node);
    else if (event.key === "Delete") this.actions.hide(node);
    else if (event.key === "+") this.zoom(1.3);
    else if (event.key === "-") this.zoom(1 / 1.3);
    else if (event.key === "0") this.fit();
    else return;
    event.preventDefault();
  }

  #nodeAt({ offsetX, offsetY }) {
    const isHit = (shape) =>
      gapBetween(shape, { x: offsetX, y: offsetY }) <= Math.max(4 - shape.radius, 0);
    return (
      taggedAt(this.#tags, offsetX, offsetY) ??
      this.#nodes.find((node) => isHit(shapeOf(node, this.#view))) ??
      null
    );
  }

  /** The relationship nearest to the pointer, if one is within a few pixels. */
  #linkAt({ offsetX, offsetY }) {
    let nearest = { link: null, distance: 7 };
    for (const link of this.#links) {
      const curve = curveOf(link, this.#view);
      const [start, end] = endsOf(curve);
      const steps = Math.min(Math.ceil(Math.hypot(end.x - start.x, end.y - start.y) / 6) + 12, 200);
      for (let step = 0; step <= steps; step += 1) {
        const { x, y } = pointOn(curve, step / steps);
        const distance = Math.hypot(x - offsetX, y - offsetY);
        if (distance < nearest.distance) nearest = { link, distance };
      }
    }
    return nearest.link;
  }
}
