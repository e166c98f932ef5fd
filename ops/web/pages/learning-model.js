// One model: the evidence of its experiment, where it came from, and what happened to it.

import { paletteColor } from "../lib/colors.js";
import { h } from "../lib/dom.js";
import { MISSING, exact, format, plural } from "../lib/format.js";
import { Plot } from "../lib/plot.js";
import { badge, card, grid, notice, properties, quantity, stats, table, time } from "../lib/widgets.js";
import { bounds, exposure, isUnderTest, modelActions, modelLink, outcome, relativeChange, statusBadge, tenantUrl } from "./learning-shared.js";

/** @import { Content } from "../lib/dom.js" */
/** @import { Unit } from "../lib/format.js" */
/** @import { Page } from "../lib/page.js" */
/** @import { Line, Marker, PlotOptions } from "../lib/plot.js" */
/** @import { Tone } from "../lib/widgets.js" */
/** @import { Arm, Evidence, Figures, Model, Probation, Stage, Trainer } from "./learning-shared.js" */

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

/** @type {Record<Stage, { label: string, kind: string, tone: Tone }>} */
const STAGES = {
  added: { label: "Became a candidate, which runs in shadow caches", kind: "Candidate", tone: "info" },
  trial: { label: "Began to manage a share of the real keys", kind: "Experiment", tone: "info" },
  promoted: { label: "Promoted", kind: "Promotion", tone: "good" },
  rejected: { label: "Rejected", kind: "Rejection", tone: "muted" },
  retired: { label: "Retired", kind: "Retirement", tone: "muted" },
  restored: { label: "Returned to production", kind: "Restoration", tone: "good" },
  rolled_back: { label: "Rolled back", kind: "Rollback", tone: "bad" },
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
  const change = latest.origin_time_change;
  const isRolledBack = model.status === "rolled_back";
  const { label, tone } = VERDICTS[verdict];
  const arm = (/** @type {Arm} */ { hit_ratio: hitRatio, origin_ms: originMs }, /** @type {string} */ how) =>
    originMs === undefined
      ? { value: quantity(hitRatio, "ratio"), detail: `hit ratio ${how}` }
      : { value: quantity(originMs, "milliseconds"), detail: `origin time of a read ${how}` };
  return [
    stats(
      isRolledBack
        ? { label: "Verdict", value: "Rolled back", tone: "bad", detail: "after its promotion" }
        : { label: "Verdict", value: label, tone, detail: isUnderTest(model) ? "so far" : "when the experiment ended" },
      change !== undefined && { label: "Origin time", value: relativeChange(change), detail: "with the model" },
      { label: "Lift", value: quantity(latest.lift, "points"), detail: [`${format(criteria.confidence, "ratio")} interval: `, interval] },
      { label: "Treatment", ...arm(latest.treatment, "with the model") },
      { label: "Control", ...arm(latest.control, "without it") },
      { label: "Samples", value: wholeNumber(latest.reads), detail: `reads for each arm, in ${plural(latest.blocks, "block")}` },
    ),
    isRolledBack
      ? notice("muted", `These figures are of its experiment, which ended before the promotion: ${explanation}`)
      : notice(tone === "muted" ? "info" : tone, explanation, waitingFor && ` The trainer is waiting for ${waitingFor}.`),
  ];
}

/**
 * Returns the markers of a model's changes from `fromMs` on.
 * @param {Model["changes"]} changes
 * @param {Stage[]} stages
 * @param {number} fromMs
 * @returns {Marker[]}
 */
function markersOf(changes, stages, fromMs) {
  return changes
    .filter((change) => change.at_ms >= fromMs && stages.includes(change.stage))
    .map((change) => ({ ...STAGES[change.stage], at: change.at_ms / 1000, text: changeText(change) }));
}

/**
 * Returns the hit ratio of an arm, or its origin time of a read, between each two points of a history of totals.
 * @param {Figures[]} history
 * @param {"treatment" | "control"} arm
 * @param {"hit_ratio" | "origin_ms"} field
 * @returns {number[][]}
 */
function intervalsOf(history, arm, field) {
  const total = (/** @type {Figures | undefined} */ figures) => (figures ? (figures[arm][field] ?? 0) * figures.reads : 0);
  return history.flatMap((figures, index) => {
    const previous = history[index - 1];
    const reads = figures.reads - (previous?.reads ?? 0);
    return reads > 0 ? [[figures.at_ms / 1000, (total(figures) - total(previous)) / reads]] : [];
  });
}

/**
 * Charts both arms through the experiment and the probation, interval by interval, so that a collapse shows at once.
 * @param {Page} page
 * @param {() => Promise<ModelDetail>} loadModel
 * @param {{ title: string, field: "hit_ratio" | "origin_ms", unit: Unit }} options
 */
function lifeChart(page, loadModel, { title, field, unit }) {
  const plot = new Plot({ title, unit, height: 220, whenEmpty: "No block of reads has been compared yet." });
  const element = card({ title, note: "With the model and without it, in the experiment and on probation." }, plot.element);
  element.hidden = true;
  const load = async () => {
    const { evidence, changes } = await loadModel();
    const histories = [evidence?.history ?? [], evidence?.probation?.history ?? []];
    const measured = histories.map((history) => history.filter(({ control }) => typeof control[field] === "number"));
    element.hidden = histories[1].length === 0 || measured.flat().length === 0;
    if (!evidence || element.hidden) return;
    const line = (/** @type {"treatment" | "control"} */ arm) => measured.flatMap((history) => intervalsOf(history, arm, field));
    const lines = [
      { label: "Treatment", color: TREATMENT_COLOR, points: line("treatment") },
      { label: "Control", color: CONTROL_COLOR, points: line("control") },
    ];
    const markers = markersOf(changes, ["trial", "promoted", "rolled_back"], evidence.began_at_ms);
    const from = evidence.began_at_ms / 1000;
    plot.update({ from, to: Math.max(from + 1, ...lines[0].points.map(([at]) => at), ...markers.map(({ at }) => at)), lines, markers });
  };
  page.onRefresh(load, (message) => plot.showMessage(message));
  return element;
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
    const markers = markersOf(changes, ["trial", "promoted", "rejected"], evidence.began_at_ms);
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
function requirements({ latest, criteria, trial_blocks: trialBlocks, trial_extra_hits: extraHits, trial_extra_saved_ms: extraMs }) {
  const hasCosts = latest.origin_time_change !== undefined;
  const extra = hasCosts ? extraMs : extraHits;
  const extraText = hasCosts ? `${format(extraMs, "milliseconds")} saved` : plural(extraHits, "hit");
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
      rule: `No ${hasCosts ? "more origin time" : "fewer hits"} than the control in those blocks`,
      value: trialBlocks > 0 ? `${extra > 0 ? "+" : ""}${extraText}` : MISSING,
      isMet: trialBlocks > 0 && extra >= 0,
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
        { title: "Difference", cell: ({ figures }) => outcome(figures), isNumber: true },
        {
          title: "Interval of the lift",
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
    note: "The trainer's first test: the treatment's hit ratio minus the control's. If miss costs differ, each read counts as its cost.",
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
  const lifeCards = [
    lifeChart(page, loadModel, { title: "Origin time of a read", field: "origin_ms", unit: "milliseconds" }),
    lifeChart(page, loadModel, { title: "Hit ratio", field: "hit_ratio", unit: "ratio" }),
  ];
  lifeCards.forEach((element) => element.classList.add("wide"));
  const experiment = grid(...lifeCards, liftCard, winsCard, armsCard, withEvidence(requirements));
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
