// Draws lines over time, with axes, a legend, event markers, and a cursor for the pointer and the keyboard.

import { timeTicks, valueTicks } from "./axes.js";
import { colorOf } from "./colors.js";
import { h, replaceContent, svg } from "./dom.js";
import { dateTime, format } from "./format.js";

/** @import { Unit } from "./format.js" */
/** @import { Tone } from "./widgets.js" */

/**
 * @typedef {object} Line
 * @property {string} label
 * @property {number[][]} points `[time, value]` in ascending order, or `[time, value, low, high]` to draw a band.
 * @property {string} [color] By default, the colour of the label.
 * @property {boolean} [isDashed]
 */

/**
 * Something that happened at a moment, or during a span of time.
 * @typedef {{ at: number, until?: number | null, kind: string, text: string, tone: Tone, link?: string | null }} Marker
 */

/**
 * @typedef {object} PlotData
 * @property {number} from
 * @property {number} to
 * @property {Line[]} lines
 * @property {Marker[]} [markers]
 * @property {number} [step_s] The usual time between points. A line is interrupted where points are missing.
 */

/**
 * @typedef {object} PlotOptions
 * @property {string} title
 * @property {Unit} unit
 * @property {(value: number) => string} [formatValue] Overrides the unit, for example to show a currency.
 * @property {boolean} [fitsData] Whether the value axis may begin above zero.
 * @property {number} [height]
 * @property {string} [whenEmpty]
 * @property {(from: number, to: number) => void} [onZoom] Is called when the viewer has dragged across the chart.
 */

const MARGIN = { top: 14, right: 10, bottom: 22 };
const CHARACTER_WIDTH = 6.6;
const TIME_TICK_SPACING = 80;
/** A line is interrupted where two points are further apart than this number of steps. */
const GAP_STEPS = 3;
/** The distance in pixels within which the cursor shows a marker, and the least that counts as a drag. */
const REACH = 8;

/**
 * Returns the index of the time in an ascending list that is closest to `at`.
 * @param {number} length
 * @param {(index: number) => number} timeAt
 * @param {number} at
 * @returns {number}
 */
function nearestIndex(length, timeAt, at) {
  let low = 0;
  let high = length - 1;
  while (high - low > 1) {
    const middle = (low + high) >> 1;
    if (timeAt(middle) < at) low = middle;
    else high = middle;
  }
  return at - timeAt(low) <= timeAt(high) - at ? low : high;
}

/**
 * Splits points wherever some are missing.
 * @param {number[][]} points
 * @param {number} maxGap
 * @returns {number[][][]}
 */
function segments(points, maxGap) {
  /** @type {number[][][]} */
  const all = [];
  points.forEach((point, index) => {
    if (index === 0 || point[0] - points[index - 1][0] > maxGap) all.push([]);
    all[all.length - 1].push(point);
  });
  return all;
}

export class Plot {
  /** @type {PlotData | null} */
  #data = null;
  /** The labels of the lines that the viewer has switched off. @type {Set<string>} */
  #hidden = new Set();
  /** The time at which the cursor is. @type {number | null} */
  #cursorAt = null;
  /** The time at which a drag began. @type {number | null} */
  #dragFrom = null;
  #frame = { left: 0, right: 0, top: 0, bottom: 0, low: 0, high: 1 };
  #width = 0;
  #options;
  /** @type {HTMLElement} */
  #canvas;
  #overlay = svg("g");
  #tooltip = h("div", { class: "tooltip", role: "status", hidden: true });
  #legend = h("div", { class: "legend" });

  /** @param {PlotOptions} options */
  constructor(options) {
    this.#options = { height: 180, whenEmpty: "No data in this time range.", ...options };
    this.#canvas = h("div", {
      class: "canvas",
      style: `height: ${this.#options.height}px`,
      tabindex: 0,
      role: "group",
      "aria-label": `Chart: ${options.title}. Use the arrow keys to read its values.`,
      onpointerdown: (event) => this.#beginDrag(event),
      onpointermove: (event) => this.#moveCursor(this.#timeOf(event)),
      onpointerup: (event) => this.#endDrag(event),
      onpointerleave: (event) => event.pointerType === "mouse" && this.#hideCursor(),
      onpointercancel: () => this.#hideCursor(),
      onblur: () => this.#hideCursor(),
      onkeydown: (event) => this.#onKey(event),
    });
    this.element = h("div", { class: "plot" }, this.#canvas, this.#tooltip, this.#legend);
    new ResizeObserver(([entry]) => {
      if (entry.contentRect.width === this.#width) return;
      this.#width = entry.contentRect.width;
      this.#draw();
    }).observe(this.#canvas);
  }

  /** @param {PlotData} data */
  update(data) {
    this.#data = data;
    this.#draw();
    this.#drawLegend();
  }

  /** @param {string} message */
  showMessage(message) {
    this.#data = null;
    this.#canvas.replaceChildren(h("p", { class: "empty" }, message));
    this.#legend.replaceChildren();
  }

  /** @param {number} value */
  #format(value) {
    return this.#options.formatValue?.(value) ?? format(value, this.#options.unit);
  }

  #visibleLines() {
    return (this.#data?.lines ?? []).filter((line) => line.points.length > 0 && !this.#hidden.has(line.label));
  }

  /** @param {number} at */
  #x(at) {
    const { from = 0, to = 1 } = this.#data ?? {};
    const { left, right } = this.#frame;
    return left + (right - left) * Math.min(1, Math.max(0, (at - from) / (to - from)));
  }

  /** @param {number} value */
  #y(value) {
    const { top, bottom, low, high } = this.#frame;
    return bottom - ((bottom - top) * (value - low)) / (high - low);
  }

  /** @param {PointerEvent} event */
  #timeOf(event) {
    const { from = 0, to = 1 } = this.#data ?? {};
    const { left, right } = this.#frame;
    const x = event.clientX - this.#canvas.getBoundingClientRect().left;
    return from + (to - from) * Math.min(1, Math.max(0, (x - left) / (right - left)));
  }

  /** @param {Line[]} lines */
  #valueTicks(lines) {
    const { fitsData, unit } = this.#options;
    let low = fitsData && lines.length > 0 ? Infinity : 0;
    let high = -low;
    let isWhole = unit === "count";
    for (const point of lines.flatMap((line) => line.points)) {
      low = Math.min(low, point[2] ?? point[1]);
      high = Math.max(high, point[3] ?? point[1]);
      isWhole &&= Number.isInteger(point[1]);
    }
    // A ratio that hardly varies would otherwise look dramatic.
    if (unit === "ratio" && fitsData) low = Math.max(0, Math.min(low, high - 0.04));
    return valueTicks(low, high, { isBinary: unit.startsWith("bytes"), isWhole });
  }

  #draw() {
    const data = this.#data;
    if (!data || this.#width === 0) return;
    if (data.lines.every((line) => line.points.length === 0)) {
      this.#canvas.replaceChildren(h("p", { class: "empty" }, this.#options.whenEmpty));
      return;
    }
    const lines = this.#visibleLines();
    const ticks = this.#valueTicks(lines);
    const { height } = this.#options;
    this.#frame = {
      left: 10 + CHARACTER_WIDTH * Math.max(...ticks.map((tick) => this.#format(tick).length)),
      right: this.#width - MARGIN.right,
      top: MARGIN.top,
      bottom: height - MARGIN.bottom,
      low: ticks[0],
      high: ticks[ticks.length - 1],
    };
    const maxGap = GAP_STEPS * (data.step_s ?? Infinity);
    this.#canvas.replaceChildren(
      svg(
        "svg",
        { width: this.#width, height, viewBox: `0 0 ${this.#width} ${height}` },
        this.#axes(data, ticks),
        (data.markers ?? []).map((marker) => this.#marker(marker)),
        // The first line is the main one, so it is drawn on top.
        lines.toReversed().map((line) => this.#line(line, segments(line.points, maxGap), lines.length === 1)),
        this.#overlay,
      ),
    );
    this.#drawCursor();
  }

  /**
   * @param {PlotData} data
   * @param {number[]} ticks
   */
  #axes({ from, to }, ticks) {
    const { left, right, bottom } = this.#frame;
    const valueTick = (/** @type {number} */ tick) => [
      svg("line", { x1: left, x2: right, y1: this.#y(tick), y2: this.#y(tick), class: tick === 0 ? "zero" : null }),
      svg("text", { x: left - 6, y: this.#y(tick) + 4, "text-anchor": "end" }, this.#format(tick)),
    ];
    const times = timeTicks(from, to, Math.max(2, (right - left) / TIME_TICK_SPACING))
      .filter(({ at, label }) => this.#x(at) + (CHARACTER_WIDTH * label.length) / 2 <= this.#width)
      .map(({ at, label }) => [
        svg("line", { x1: this.#x(at), x2: this.#x(at), y1: bottom, y2: bottom + 4 }),
        svg("text", { x: this.#x(at), y: bottom + 17, "text-anchor": "middle" }, label),
      ]);
    return [svg("g", { class: "axis values" }, ticks.map(valueTick)), svg("g", { class: "axis times" }, times)];
  }

  /** @param {Marker} marker */
  #marker({ at, until, text, tone, link }) {
    const { top, bottom } = this.#frame;
    const x = this.#x(at);
    const flag = svg("path", { d: `M${x - 5} ${top - 11}h10l-5 9z` });
    return svg(
      "g",
      { class: `marker ${tone}`, "data-event": text },
      until ? svg("rect", { x, y: top, width: this.#x(until) - x, height: bottom - top }) : null,
      svg("line", { x1: x, x2: x, y1: top - 3, y2: bottom }),
      link ? svg("a", { href: link, tabindex: -1, "aria-label": text }, flag) : flag,
    );
  }

  /**
   * @param {Line} line
   * @param {number[][][]} runs
   * @param {boolean} isAlone
   */
  #line(line, runs, isAlone) {
    const through = (/** @type {number[][]} */ points, /** @type {number} */ column) =>
      points.map((point) => `${this.#x(point[0]).toFixed(1)} ${this.#y(point[column]).toFixed(1)}`).join("L");
    const band = (/** @type {number[][]} */ run) => `M${through(run, 2)}L${through(run.toReversed(), 3)}z`;
    const area = (/** @type {number[][]} */ run) =>
      `M${through(run, 1)}V${this.#y(Math.max(0, this.#frame.low))}H${this.#x(run[0][0]).toFixed(1)}z`;
    const hasBand = line.points[0].length > 2;
    return svg(
      "g",
      { class: line.isDashed ? "line dashed" : "line", style: `color: ${line.color ?? colorOf(line.label)}` },
      (hasBand || isAlone) && svg("path", { class: "fill", d: runs.map(hasBand ? band : area).join("") }),
      // "h0" gives a lone point a round cap, so that it is visible.
      svg("path", { class: "stroke", d: runs.map((run) => `M${through(run, 1)}h0`).join("") }),
    );
  }

  /** @param {Line} line */
  #swatch(line) {
    return h("i", { class: line.isDashed ? "swatch dashed" : "swatch", style: `color: ${line.color ?? colorOf(line.label)}` });
  }

  #drawLegend() {
    const lines = (this.#data?.lines ?? []).filter((line) => line.points.length > 0);
    const entry = (/** @type {Line} */ line) => {
      const toggle = () => {
        if (!this.#hidden.delete(line.label)) this.#hidden.add(line.label);
        this.#draw();
        this.#drawLegend();
      };
      const isShown = !this.#hidden.has(line.label);
      return h("button", { type: "button", "aria-pressed": String(isShown), onclick: toggle }, this.#swatch(line), line.label);
    };
    const needsLegend = lines.some((line) => line.label !== this.#options.title);
    replaceContent(this.#legend, [needsLegend && lines.map(entry), lines.length > 0 && this.#markerLegend()]);
  }

  /** Returns an entry for each colour of marker in the chart, which names the kinds of events that have it. */
  #markerLegend() {
    const markers = this.#data?.markers ?? [];
    const kindsOf = (/** @type {Tone} */ tone) => new Set(markers.filter((marker) => marker.tone === tone).map((marker) => marker.kind));
    const tones = new Set(markers.map((marker) => marker.tone));
    return [...tones].map((tone) => h("span", null, h("i", { class: `flag ${tone}` }), [...kindsOf(tone)].join(", ")));
  }

  /** Returns the times at which the cursor can stop: those of the points and the markers. */
  #stops() {
    const points = this.#visibleLines().flatMap((line) => line.points.map(([at]) => at));
    const markers = (this.#data?.markers ?? []).map((marker) => marker.at);
    return [...new Set([...points, ...markers])].sort((first, second) => first - second);
  }

  /** @param {number} at */
  #moveCursor(at) {
    const stops = this.#stops();
    if (stops.length === 0) return;
    this.#cursorAt = this.#dragFrom === null ? stops[nearestIndex(stops.length, (index) => stops[index], at)] : at;
    this.#drawCursor();
  }

  #hideCursor() {
    this.#cursorAt = null;
    this.#dragFrom = null;
    this.#drawCursor();
  }

  /** @param {number} at */
  #markersAt(at) {
    const x = this.#x(at);
    return (this.#data?.markers ?? []).filter(
      (marker) => this.#x(marker.at) - REACH <= x && x <= this.#x(marker.until ?? marker.at) + REACH,
    );
  }

  #drawCursor() {
    const at = this.#cursorAt;
    this.#tooltip.hidden = at === null;
    if (at === null) return this.#overlay.replaceChildren();

    const { top, bottom } = this.#frame;
    const x = this.#x(at);
    const readings = this.#visibleLines()
      .map((line) => ({ line, point: line.points[nearestIndex(line.points.length, (index) => line.points[index][0], at)] }))
      .filter(({ point }) => Math.abs(point[0] - at) <= (this.#data?.step_s ?? Infinity));
    const dot = (/** @type {(typeof readings)[number]} */ { line, point }) =>
      svg("circle", { cx: this.#x(point[0]), cy: this.#y(point[1]), r: 3.5, style: `color: ${line.color ?? colorOf(line.label)}` });
    const dragX = this.#x(this.#dragFrom ?? at);
    this.#overlay.replaceChildren(
      svg("rect", { class: "selection", x: Math.min(x, dragX), y: top, width: Math.abs(x - dragX), height: bottom - top }),
      svg("line", { class: "cursor", x1: x, x2: x, y1: top, y2: bottom }),
      ...readings.map(dot),
    );

    const row = (/** @type {(typeof readings)[number]} */ { line, point: [, value, low, high] }) =>
      h(
        "div",
        { class: "reading" },
        this.#swatch(line),
        h("span", null, line.label),
        h("data", { value }, this.#format(value), low !== undefined && ` (${this.#format(low)} to ${this.#format(high)})`),
      );
    this.#tooltip.replaceChildren(
      h("strong", null, dateTime(at)),
      ...readings.map(row),
      ...this.#markersAt(at).slice(0, 5).map((marker) => h("div", { class: `event ${marker.tone}` }, marker.text)),
    );
    const width = this.#tooltip.offsetWidth;
    this.#tooltip.style.left = `${Math.max(0, x + 12 + width <= this.#width ? x + 12 : x - 12 - width)}px`;
  }

  /** @param {PointerEvent} event */
  #beginDrag(event) {
    this.#moveCursor(this.#timeOf(event));
    if (event.pointerType === "mouse" && this.#options.onZoom) this.#dragFrom = this.#timeOf(event);
  }

  /** @param {PointerEvent} event */
  #endDrag(event) {
    const start = this.#dragFrom;
    const end = this.#timeOf(event);
    this.#dragFrom = null;
    if (start !== null && Math.abs(this.#x(end) - this.#x(start)) >= REACH) {
      this.#options.onZoom?.(Math.floor(Math.min(start, end)), Math.ceil(Math.max(start, end)));
    }
  }

  /** @param {KeyboardEvent} event */
  #onKey(event) {
    const stops = this.#stops();
    const at = this.#cursorAt;
    if (event.key === "Escape") return this.#hideCursor();
    if (event.key === "Enter" && at !== null) {
      const link = this.#markersAt(at).find((marker) => marker.link)?.link;
      if (link) location.assign(link);
      return;
    }
    const current = at === null ? stops.length : nearestIndex(stops.length, (index) => stops[index], at);
    const stride = event.shiftKey ? 10 : 1;
    const target = { ArrowLeft: current - stride, ArrowRight: current + stride, Home: 0, End: stops.length }[event.key];
    if (target === undefined || stops.length === 0) return;
    event.preventDefault();
    this.#moveCursor(stops[Math.min(stops.length - 1, Math.max(0, target))]);
  }
}
