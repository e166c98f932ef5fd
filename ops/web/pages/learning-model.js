// One model: the evidence of its experiment, where it came from, and what happened to it.

import { paletteColor } from "../lib/colors.js";
import { h } from "../lib/dom.js";
import { MISSING, exact, format, plural } from "../lib/format.js";
import { Plot } from "../lib/plot.js";
import { badge, card, grid, notice, properties, quantity, stats, table, time } from "../lib/widgets.js";
import { bounds, exposure, isUnderTest, modelActions, modelLink, statusBadge, tenantUrl } from "./learning-shared.js";

/** @import { Content } from "../lib/dom.js" */
/** @import { Page } from "../lib/page.js" */
/** @import { Line, PlotOptions } from "../lib/plot.js" */
/** @import { Tone } from "../lib/widgets.js" */
/** @import { Evidence, Figures, Model, Probation, Stage, Trainer } from "./learning-shared.js" */

/**
 * The reply of /api/learning/models/ID.
 * @typedef {Model & { trainer: Trainer, is_in_cluster: boolean, children: string[] }} ModelDetail
 */

const TREATMENT_COLOR = paletteColor(0);
const CONTROL_COLOR = paletteColor(1);

/** @type {Record<Evidence["verdict"], { label: string, tone: Tone }>} */
const VERDICTS = {
  open: { label: "Undecided", tone: "muted" },
  better: { label: "Better", tone: "good" },
  worse: { label: "Worse", tone: "bad" },
  alike: { label: "No gain", tone: "warn" },
  unknown: { label: "Unknown", tone: "muted" },
};

/** @type {Record<Stage, { label: string, tone: Tone }>} */
const STAGES = {
  added: { label: "Became a candidate, which runs in shadow caches", tone: "info" },
  trial: { label: "Began to manage a share of the real keys", tone: "info" },
  promoted: { label: "Promoted", tone: "good" },
  rejected: { label: "Rejected", tone: "muted" },
  retired: { label: "Retired", tone: "muted" },
  restored: { label: "Returned to production", tone: "good" },
  rolled_back: { label: "Rolled back", tone: "bad" },
};

/** @param {Model["changes"][number]} change */
function changeText({ stage, reason }) {
  return reason ? `${STAGES[stage].label}: ${reason}` : STAGES[stage].label;
}

/** @param {number} value */
function wholeNumber(value) {
  return h("data", { value }, exact(value));
}

/**
 * @param {Page} page
 * @param {ModelDetail} model
 */
function statusLine(page, model) {
  const tenant = h("a", { href: tenantUrl(page, model.tenant) }, model.tenant);
  const deadline = model.trial && [", until ", time(model.trial.ends_at_ms / 1000), " at the latest"];
  const where = isUnderTest(model) ? [", ", exposure(model), deadline] : [", since ", time(model.changed_at_ms / 1000)];
  return h(
    "div",
    { class: "model-status" },
    h("p", null, statusBadge(model), " for tenant ", tenant, where.flat()),
    model.is_in_cluster && h("div", { class: "row" }, modelActions(page, model)),
  );
}

/**
 * Says why a model has no figures.
 * @param {ModelDetail} model
 * @returns {Content}
 */
function whyNoEvidence(model) {
  if (model.trainer === "unknown") return "The figures of experiments are unavailable while the nodes run an older release.";
  if (!isUnderTest(model)) return "No trainer's report on this model is available, so there are no figures of an experiment.";
  if (model.trainer === "absent") {
    return ["No trainer is running, so nothing compares this model with its control. To start one, run ", h("code", null, "predis trainer"), "."];
  }
  return "The trainer has not reported on this model yet. It tests one model of a tenant at a time.";
}

/**
 * @param {ModelDetail} model
 * @param {Evidence} evidence
 */
function headline(model, { latest, criteria, verdict, explanation, waiting_for: waitingFor }) {
  const interval = latest.lift_interval ? bounds(latest.lift_interval) : `after ${criteria.min_blocks} blocks`;
  const { label, tone } = VERDICTS[verdict];
  return [
    stats(
      { label: "Verdict", value: label, tone, detail: isUnderTest(model) ? "so far" : "when the experiment ended" },
      { label: "Lift", value: quantity(latest.lift, "points"), detail: [`${format(criteria.confidence, "ratio")} interval: `, interval] },
      { label: "Treatment", value: quantity(latest.treatment.hit_ratio, "ratio"), detail: "hit ratio with the model" },
      { label: "Control", value: quantity(latest.control.hit_ratio, "ratio"), detail: "hit ratio without it" },
      { label: "Samples", value: wholeNumber(latest.reads), detail: `reads for each arm, in ${plural(latest.blocks, "block")}` },
    ),
    notice(tone === "muted" ? "info" : tone, explanation, waitingFor && ` The trainer is waiting for ${waitingFor}.`),
  ];
}

/**
 * Charts an experiment from its beginning to its last figures, whatever the page's time range.
 * @param {Page} page
 * @param {() => Promise<ModelDetail>} loadModel
 * @param {PlotOptions & { note: string, linesOf: (evidence: Evidence) => Line[] }} options
 */
function experimentChart(page, loadModel, { note, linesOf, ...options }) {
  const plot = new Plot({ whenEmpty: "No block of reads has been compared yet.", ...options });
  const load = async () => {
    const { evidence, changes } = await loadModel();
    if (!evidence) return;
    const isDuring = (/** @type {Model["changes"][number]} */ change) =>
      change.at_ms >= evidence.began_at_ms && ["trial", "promoted", "rejected"].includes(change.stage);
    const markers = changes
      .filter(isDuring)
      .map((change) => ({ at: change.at_ms / 1000, text: changeText(change), tone: STAGES[change.stage].tone }));
    const from = evidence.began_at_ms / 1000;
    const to = Math.max(from + 1, evidence.latest.at_ms / 1000, ...markers.map((marker) => marker.at));
    plot.update({ from, to, lines: linesOf(evidence), markers });
  };
  page.onRefresh(load, (message) => plot.showMessage(message));
  return card({ title: options.title, note }, plot.element);
}

/**
 * @param {Figures[]} history
 * @param {(figures: Figures) => number | null} valueOf
 * @returns {number[][]}
 */
function pointsOf(history, valueOf) {
  return history.map((figures) => [figures.at_ms / 1000, Number(valueOf(figures))]);
}

/**
 * Returns an estimate as two lines: dashed while there are too few blocks for an interval, and then with its band.
 * @param {Evidence} evidence
 * @param {string} label
 * @param {"lift" | "win_margin"} field
 * @returns {Line[]}
 */
function estimateLines({ history, criteria }, label, field) {
  const bounded = history.flatMap((figures) => {
    const interval = figures[`${field}_interval`];
    return interval ? [[figures.at_ms / 1000, Number(figures[field]), interval.low, interval.high]] : [];
  });
  // The early part includes the first point with an interval, so that the two lines join.
  const early = pointsOf(history.slice(0, history.length - bounded.length + 1), (figures) => figures[field]);
  return [
    { label: `${label} and ${format(criteria.confidence, "ratio")} interval`, color: TREATMENT_COLOR, points: bounded },
    { label: "Before the first interval", color: TREATMENT_COLOR, isDashed: true, points: early },
  ];
}

/**
 * @param {Evidence} evidence
 * @returns {Line[]}
 */
function liftLines(evidence) {
  const minimum = pointsOf(evidence.history, () => evidence.criteria.min_gain);
  return [...estimateLines(evidence, "Lift", "lift"), { label: "Minimum gain", color: "var(--muted)", isDashed: true, points: minimum }];
}

/**
 * @param {Evidence} evidence
 * @returns {Line[]}
 */
function armLines({ history }) {
  return [
    { label: "Treatment", color: TREATMENT_COLOR, points: pointsOf(history, ({ treatment }) => treatment.hit_ratio) },
    { label: "Control", color: CONTROL_COLOR, points: pointsOf(history, ({ control }) => control.hit_ratio) },
  ];
}

/** @param {Evidence} evidence */
function requirements({ latest, criteria, trial_blocks: trialBlocks, trial_extra_hits: extraHits }) {
  const intervals = [latest.lift_interval, latest.win_margin_interval];
  /** @type {{ name: string, rule: string, value: Content, isMet: boolean }[]} */
  const rows = [
    {
      name: "Enough samples",
      rule: `${criteria.min_blocks} blocks of at least ${exact(criteria.min_block_reads)} reads`,
      value: plural(latest.blocks, "block"),
      isMet: latest.blocks >= criteria.min_blocks,
    },
    {
      name: "A large enough lift",
      rule: `At least ${format(criteria.min_gain, "points")}`,
      value: quantity(latest.lift, "points"),
      isMet: latest.lift !== null && latest.lift >= criteria.min_gain,
    },
    {
      name: "Not by chance",
      rule: "The lower bound of the lift, or of the margin of blocks won, is above zero",
      value: [
        h("div", null, "lift ", quantity(latest.lift_interval?.low, "points")),
        h("div", null, "margin ", quantity(latest.win_margin_interval?.low, "points")),
      ],
      isMet: intervals.some((interval) => interval !== null && interval.low > 0),
    },
    {
      name: "Time on real keys",
      rule: `${criteria.min_trial_blocks} blocks, so that harm to latency or errors can show`,
      value: plural(trialBlocks, "block"),
      isMet: trialBlocks >= criteria.min_trial_blocks,
    },
    {
      name: "Still ahead",
      rule: "No fewer hits than the control in those blocks",
      value: trialBlocks > 0 ? `${extraHits > 0 ? "+" : ""}${plural(extraHits, "hit")}` : MISSING,
      isMet: trialBlocks > 0 && extraHits >= 0,
    },
  ];
  const note =
    "The trainer rejects the model if it is significantly worse, if the lift's upper bound is below the minimum gain, if it " +
    `causes harm, or if there is no verdict within ${format(criteria.max_duration_ms, "milliseconds")}.`;
  return card(
    { title: "What a promotion needs", note },
    table({
      label: "What a promotion needs",
      rows,
      whenEmpty: MISSING,
      columns: [
        { title: "Condition", cell: (row) => [row.name, h("div", { class: "note" }, row.rule)], wraps: true },
        { title: "Measured", cell: (row) => row.value, isNumber: true },
        { title: "State", cell: (row) => (row.isMet ? badge("Met", "good") : badge("Not met", "muted")), isNumber: true },
      ],
    }),
  );
}

/**
 * Shows how the model has done against the one that it replaced, which decides on a rollback.
 * @param {Probation} probation
 */
function probationCard({ is_running: isRunning, ends_at_ms: endsAtMs, total, losing_streak: streak, min_loss: minLoss }) {
  const note =
    "After a promotion, a shadow cache keeps running the replaced model on the same reads. The trainer rolls the model " +
    `back if it falls significantly behind, by at least ${format(minLoss, "points").replace("+", "")}.`;
  return card(
    { title: "Probation", note, aside: isRunning ? h("span", null, "Until ", time(endsAtMs / 1000)) : badge("Ended", "muted") },
    table({
      label: "Probation",
      rows: [{ name: "Whole probation", figures: total }, ...(streak ? [{ name: "Losing streak", figures: streak }] : [])],
      whenEmpty: MISSING,
      columns: [
        { title: "Period", cell: (row) => row.name },
        { title: "Reads", cell: ({ figures }) => wholeNumber(figures.reads), isNumber: true, isOptional: true },
        { title: "This model", cell: ({ figures }) => quantity(figures.treatment.hit_ratio, "ratio"), isNumber: true },
        { title: "Replaced model", cell: ({ figures }) => quantity(figures.control.hit_ratio, "ratio"), isNumber: true },
        { title: "Lift", cell: ({ figures }) => quantity(figures.lift, "points"), isNumber: true },
        {
          title: "Interval",
          cell: ({ figures }) => (figures.lift_interval ? bounds(figures.lift_interval) : MISSING),
          isNumber: true,
          isOptional: true,
        },
        { title: "Blocks lost", cell: ({ figures }) => `${figures.blocks_lost} of ${figures.blocks}`, isNumber: true, isOptional: true },
      ],
    }),
  );
}

/** @param {Evidence} evidence */
function arms({ latest }) {
  return table({
    label: "Both arms",
    rows: [
      { name: "Treatment", arm: latest.treatment, won: latest.blocks_won },
      { name: "Control", arm: latest.control, won: latest.blocks_lost },
    ],
    whenEmpty: MISSING,
    columns: [
      { title: "Arm", cell: (row) => row.name },
      { title: "Reads", cell: () => wholeNumber(latest.reads), isNumber: true, isOptional: true },
      { title: "Hits", cell: (row) => wholeNumber(row.arm.hits), isNumber: true },
      { title: "Hit ratio", cell: (row) => quantity(row.arm.hit_ratio, "ratio"), isNumber: true },
      { title: "Blocks won", cell: (row) => wholeNumber(row.won), isNumber: true },
    ],
  });
}

/**
 * @param {Page} page
 * @param {ModelDetail} model
 */
function origin(page, { id, origin, children }) {
  return card(
    { title: "Origin", note: !origin && "The cluster deleted this model's file before the console could read it." },
    properties({
      Parent: origin !== null && (origin.parent ? modelLink(page, origin.parent) : "None"),
      Successors: children.length > 0 && h("span", { class: "row" }, children.map((child) => modelLink(page, child))),
      "Trained on": origin !== null && origin.source,
      "Training data": origin !== null && `${exact(origin.intervals)} reuse intervals`,
      Signer: origin !== null && h("code", null, origin.signer),
      ID: h("code", null, id),
    }),
  );
}

/** @param {ModelDetail} model */
function timeline({ changes }) {
  const item = (/** @type {Model["changes"][number]} */ change) =>
    h("li", { class: STAGES[change.stage].tone }, time(change.at_ms / 1000), h("span", null, changeText(change)));
  return card({ title: "History" }, h("ol", { class: "learning-timeline" }, changes.map(item)));
}

/**
 * @param {Page} page
 * @returns {Content}
 */
export function renderModel(page) {
  const loadModel = () => /** @type {Promise<ModelDetail>} */ (page.get(`/api/learning/models/${encodeURIComponent(page.name)}`));
  const withEvidence = (/** @type {(evidence: Evidence) => Content} */ render) =>
    page.live(loadModel, ({ evidence }) => evidence && render(evidence));

  const liftCard = experimentChart(page, loadModel, {
    title: "Lift over time",
    note: "The trainer's first test: the treatment's hit ratio minus the control's.",
    unit: "points",
    height: 220,
    linesOf: liftLines,
  });
  const winsCard = experimentChart(page, loadModel, {
    title: "Blocks won minus lost",
    note: "Its second test finds a steady lead. A block is a short period of reads.",
    unit: "points",
    height: 220,
    linesOf: (evidence) => estimateLines(evidence, "Margin", "win_margin"),
  });
  const armsCard = experimentChart(page, loadModel, {
    title: "Both arms",
    note: "Two shadow caches see the same reads, one with the model and one without. Hit ratios since the test began.",
    unit: "ratio",
    fitsData: true,
    linesOf: armLines,
  });
  armsCard.append(withEvidence(arms));
  const experiment = grid(liftCard, winsCard, armsCard, withEvidence(requirements));
  experiment.hidden = true;
  const background = grid(page.live(loadModel, (model) => [timeline(model), origin(page, model)]));
  const show = (/** @type {ModelDetail | null} */ model) => {
    experiment.hidden = !model?.evidence;
    background.hidden = !model;
  };
  page.onRefresh(() => loadModel().then(show), () => show(null));

  const top = (/** @type {ModelDetail} */ model) => [
    statusLine(page, model),
    !model.is_in_cluster && notice("muted", "The cluster no longer lists this model. This is what the console has kept of it."),
    model.status === "rolled_back" && notice("bad", `Rolled back: ${model.reason}`),
    model.evidence?.probation && probationCard(model.evidence.probation),
    model.evidence ? headline(model, model.evidence) : notice("info", whyNoEvidence(model)),
  ];
  return [page.live(loadModel, top), experiment, background];
}
