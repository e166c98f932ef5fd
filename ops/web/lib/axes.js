// Chooses the ticks of a chart's axes.

import { day, timeOfDay } from "./format.js";

const DAY_S = 86400;
const TIME_STEPS_S = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10800, 21600, 43200]
  .concat([1, 2, 4, 7, 14, 28].map((days) => days * DAY_S));

/**
 * Returns about five round values whose first and last enclose `low` and `high`.
 * @param {number} low
 * @param {number} high
 * @param {{ isBinary: boolean, isWhole: boolean }} options Binary steps are round in KiB or MiB.
 * @returns {number[]}
 */
export function valueTicks(low, high, { isBinary, isWhole }) {
  const roughStep = (high > low ? high - low : Math.abs(high) || 1) / 4;
  const magnitude = 10 ** Math.floor(Math.log10(roughStep));
  const decimalStep = magnitude * ([1, 2, 5].find((factor) => factor * magnitude >= roughStep) ?? 10);
  const step = Math.max(isBinary ? 2 ** Math.ceil(Math.log2(roughStep)) : decimalStep, isBinary || isWhole ? 1 : 0);
  const first = Math.floor(low / step + 1e-9);
  const last = Math.max(first + 1, Math.ceil(high / step - 1e-9));
  return Array.from({ length: last - first + 1 }, (_, index) => Number(((first + index) * step).toPrecision(12)));
}

/**
 * Returns at most `maxCount` round times of the viewer's time zone, with their labels.
 * @param {number} from
 * @param {number} to
 * @param {number} maxCount
 * @returns {{ at: number, label: string }[]}
 */
export function timeTicks(from, to, maxCount) {
  const roughStep = (to - from) / maxCount;
  const step = TIME_STEPS_S.find((candidate) => candidate >= roughStep) ?? Math.ceil(roughStep / DAY_S) * DAY_S;
  const offsetAt = (/** @type {number} */ at) => -60 * new Date(at * 1000).getTimezoneOffset();
  const ticks = [];
  for (let local = Math.ceil((from + offsetAt(from)) / step) * step; local - offsetAt(local) <= to; local += step) {
    const at = local - offsetAt(local);
    const label = local % DAY_S === 0 ? day(at) : timeOfDay(at).slice(0, step < 60 ? 8 : 5);
    ticks.push({ at, label });
  }
  return ticks;
}
