// Formats numbers with their units, and times in the viewer's time zone.

/**
 * `points` is a difference of two ratios, shown in percentage points.
 * @typedef {"count" | "per_second" | "ratio" | "points" | "bytes" | "bytes_per_second" | "microseconds" | "milliseconds"
 *   | "seconds" | "cores" | "score"} Unit
 */

/** What is shown for a value that was not measured. */
export const MISSING = "–";

/**
 * Rounds to three significant digits.
 * @param {number} value
 * @returns {string}
 */
function digits(value) {
  return String(Math.abs(value) >= 100 ? Math.round(value) : Number(value.toPrecision(3)));
}

/**
 * @param {number} value
 * @param {number} base
 * @param {string[]} suffixes
 * @returns {string}
 */
function scaled(value, base, suffixes) {
  let power = 0;
  while (Math.round(Math.abs(value) / base ** power) >= base && power < suffixes.length - 1) power += 1;
  return digits(value / base ** power) + suffixes[power];
}

/**
 * @param {number} seconds
 * @returns {string}
 */
function duration(seconds) {
  const size = Math.abs(seconds);
  if (size === 0) return "0";
  if (size < 1e-3) return `${digits(seconds * 1e6)} µs`;
  if (size < 1) return `${digits(seconds * 1e3)} ms`;
  if (size < 120) return `${digits(seconds)} s`;
  if (size < 7200) return `${Math.round(seconds / 60)} min`;
  if (size < 172800) return `${Number((seconds / 3600).toFixed(1))} h`;
  return `${Number((seconds / 86400).toFixed(1))} days`;
}

const count = (/** @type {number} */ value) => scaled(value, 1000, ["", "k", "M", "G", "T"]);
const bytes = (/** @type {number} */ value) => scaled(value, 1024, [" B", " KiB", " MiB", " GiB", " TiB"]);

/** @type {Record<Unit, (value: number) => string>} */
const FORMATS = {
  count,
  per_second: (value) => `${count(value)}/s`,
  ratio: (value) => `${Number((100 * value).toFixed(Math.abs(value) < 0.01 ? 2 : 1))}%`,
  points: (value) => `${value > 0 ? "+" : ""}${Number((100 * value).toFixed(2))} pp`,
  bytes,
  bytes_per_second: (value) => `${bytes(value)}/s`,
  microseconds: (value) => duration(value / 1e6),
  milliseconds: (value) => duration(value / 1e3),
  seconds: duration,
  cores: (value) => `${Number(value.toFixed(2))} ${value === 1 ? "core" : "cores"}`,
  score: digits,
};

/**
 * Formats a value with its unit.
 * @param {number | null | undefined} value
 * @param {Unit} unit
 * @returns {string}
 */
export function format(value, unit) {
  return value === null || value === undefined ? MISSING : FORMATS[unit](value);
}

/**
 * Formats a whole number with all its digits.
 * @param {number | null | undefined} value
 * @returns {string}
 */
export function exact(value) {
  return value === null || value === undefined ? MISSING : Math.round(value).toLocaleString("en-US");
}

/**
 * Formats a count with its noun, such as "1 node" or "3 nodes".
 * @param {number} value
 * @param {string} noun
 * @returns {string}
 */
export function plural(value, noun) {
  return `${exact(value)} ${noun}${value === 1 ? "" : "s"}`;
}

const TIME = new Intl.DateTimeFormat("en-US", { timeStyle: "medium", hourCycle: "h23" });
const DAY = new Intl.DateTimeFormat("en-US", { month: "short", day: "numeric" });

/**
 * @param {number} at Unix time in seconds.
 * @returns {string} For example "14:05:09".
 */
export function timeOfDay(at) {
  return TIME.format(at * 1000);
}

/**
 * @param {number} at Unix time in seconds.
 * @returns {string} For example "Dec 26".
 */
export function day(at) {
  return DAY.format(at * 1000);
}

/**
 * @param {number} at Unix time in seconds.
 * @returns {string} For example "Dec 26, 14:05:09".
 */
export function dateTime(at) {
  return `${day(at)}, ${timeOfDay(at)}`;
}
