// The drift tests of a tenant: their scores against their thresholds, now and over time.

import { axisStart } from "../lib/chart.js";
import { paletteColor } from "../lib/colors.js";
import { h } from "../lib/dom.js";
import { MISSING, format } from "../lib/format.js";
import { Plot } from "../lib/plot.js";
import { card, quantity, table } from "../lib/widgets.js";

/** @import { History } from "../lib/chart.js" */
/** @import { Unit } from "../lib/format.js" */
/** @import { Page } from "../lib/page.js" */
/** @import { DriftTest, DriftTestName, TenantDetail } from "./learning-shared.js" */

/** @type {Record<DriftTestName, { label: string, question: string, unit: Unit, color: string }>} */
const TESTS = {
  ages: {
    label: "Reuse times",
    question: "Are keys read again sooner or later than before? Kolmogorov-Smirnov distance, from 0 to 1.",
    unit: "score",
    color: paletteColor(0),
  },
  sizes: {
    label: "Value sizes",
    question: "Are the values larger or smaller than before? Kolmogorov-Smirnov distance, from 0 to 1.",
    unit: "score",
    color: paletteColor(1),
  },
  stability: {
    label: "Hot and cold mix",
    question: "Have reads moved between hot, cold and new keys? Population stability index.",
    unit: "score",
    color: paletteColor(3),
  },
  predictions: {
    label: "Predictions",
    question: "Does the policy expect more or fewer hits of a key? In powers of two.",
    unit: "score",
    color: paletteColor(2),
  },
  loss: {
    label: "Hit ratio loss",
    question: "How far is the hit ratio below its baseline?",
    unit: "points",
    color: paletteColor(4),
  },
  costs: {
    label: "Miss costs",
    question: "Have some misses become more expensive than others? In powers of two. This test needs no other to agree.",
    unit: "score",
    color: paletteColor(5),
  },
};

/**
 * Charts each score as a multiple of its threshold, because the tests have different scales.
 * @param {Page} page
 * @param {() => Promise<TenantDetail>} loadTenant
 */
export function driftChart(page, loadTenant) {
  const title = "Drift scores";
  const plot = new Plot({
    title,
    unit: "score",
    height: 200,
    formatValue: (value) => `${Number(value.toFixed(2))}×`,
    whenEmpty: "No scores in this time range. The tests need a full cache, and several thousand reads as their baseline.",
    onZoom: page.zoom,
  });
  const load = async () => {
    const tenant = await loadTenant();
    const idOf = (/** @type {DriftTest} */ { test }) => `drift_score/${tenant.name}/${test}`;
    /** @type {History} */
    const history = await page.get("/api/history", { ...page.range, series: tenant.drift_tests.map(idOf) });
    if (tenant.drift_votes === null) return plot.showMessage("The thresholds have not been read from the cluster yet.");
    const lines = tenant.drift_tests.map((test) => {
      const scores = history.series.find((series) => series.id === idOf(test))?.points ?? [];
      // A negative loss is a hit ratio above its baseline, which is no step towards the threshold.
      const points = scores.map(([at, score]) => [at, Math.max(0, score) / Number(test.threshold)]);
      return { label: TESTS[test.test].label, color: TESTS[test.test].color, points };
    });
    const threshold = { label: "Threshold", color: "var(--muted)", isDashed: true, points: lines[0].points.map(([at]) => [at, 1]) };
    plot.update({ ...history, from: axisStart(history, page.range), lines: [...lines, threshold], markers: tenant.events });
  };
  page.onRefresh(load, (message) => plot.showMessage(message));
  return card({ title, note: "Each score as a multiple of its present threshold, on the node where it is highest." }, plot.element);
}

/**
 * @param {DriftTest} test
 * @param {number | null} score
 */
function scoreCell({ test, threshold }, score) {
  if (score === null) return MISSING;
  const isAbove = threshold !== null && score > threshold;
  const title = isAbove && `Above the threshold of ${format(threshold, TESTS[test].unit)}`;
  return h("span", { class: isAbove && "warn above-threshold", title }, isAbove && "▲ ", quantity(score, TESTS[test].unit));
}

/** @param {TenantDetail} tenant */
export function driftTests(tenant) {
  const votes = tenant.drift_votes === null ? "enough" : String(tenant.drift_votes);
  const note =
    "Drift is a lasting change in the workload. Each node compares every 1,000 sampled reads with its baseline, and reports " +
    `drift when ${votes} of its tests agree several times in a row. The new traffic then becomes the baseline.`;
  const describe = (/** @type {DriftTest} */ { test }) => [TESTS[test].label, h("div", { class: "note" }, TESTS[test].question)];
  return card(
    { title: "Drift tests", note },
    table({
      label: "Drift tests",
      rows: tenant.drift_tests,
      whenEmpty: "There are no tests.",
      columns: [
        { title: "Test", cell: describe, wraps: true },
        { title: "Latest", cell: (test) => scoreCell(test, test.score), isNumber: true },
        { title: "Threshold", cell: (test) => quantity(test.threshold, TESTS[test.test].unit), isNumber: true },
        tenant.last_drift_at !== null && {
          title: "Last drift",
          cell: (test) => scoreCell(test, test.score_at_last_drift),
          isNumber: true,
        },
      ],
    }),
  );
}
