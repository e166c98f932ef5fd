// The form in which the user enters prices and assumptions. The console reads them, so that there is one parser.

import { toast } from "../lib/action.js";
import { ApiError, messageOf, post } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { card } from "../lib/widgets.js";

/** @import { Page } from "../lib/page.js" */
/** @import { Report } from "./savings.js" */

/** The status of a form that has fields which cannot be read. */
const UNPROCESSABLE = 422;

/**
 * What was typed and not yet saved, by field. It outlives the page, so that a look at another page loses nothing.
 * @type {Map<string, string>}
 */
const drafts = new Map();

const idOf = (/** @type {string} */ field) => `price-${field}`;

/**
 * Returns a link that moves the focus to a price's field.
 * @param {string} field
 * @param {string} label
 * @returns {HTMLElement}
 */
export function fieldLink(field, label) {
  const onclick = (/** @type {Event} */ event) => {
    const input = document.getElementById(idOf(field));
    if (!input) return;
    event.preventDefault();
    event.stopPropagation();
    input.focus();
  };
  return h("a", { href: `/savings#${idOf(field)}`, onclick }, label);
}

/**
 * @param {string | null} saved
 * @returns {HTMLSelectElement}
 */
function currencySelect(saved) {
  const names = new Intl.DisplayNames("en", { type: "currency" });
  const codes = [...new Set([...Intl.supportedValuesOf("currency"), ...(saved ? [saved] : [])])].sort();
  const options = codes.map((code) => h("option", { value: code }, `${code}: ${names.of(code)}`));
  return h("select", null, h("option", { value: "" }, "Not specified"), options);
}

/** One field of the form, with its hint and its error message. */
class Field {
  /**
   * @param {{ name: string, label: string, hint: string }} description
   * @param {HTMLInputElement | HTMLSelectElement} control
   */
  constructor({ name, label, hint }, control) {
    this.name = name;
    this.control = control;
    this.problem = h("span", { class: "note bad", role: "alert" });
    const notes = h("span", { id: `${idOf(name)}-notes`, class: "notes" }, this.problem, h("span", { class: "note hint" }, hint));
    control.id = idOf(name);
    control.name = name;
    control.setAttribute("aria-describedby", notes.id);
    control.addEventListener("input", () => drafts.set(name, control.value));
    this.element = h("div", { class: "field" }, h("label", { for: control.id }, label), control, notes);
  }

  /** @param {string | number | null} saved */
  show(saved) {
    const text = drafts.get(this.name) ?? String(saved ?? "");
    if (this.control.value !== text) this.control.value = text;
  }

  /** @param {string} message */
  showProblem(message) {
    this.problem.textContent = message;
    this.control.setAttribute("aria-invalid", String(message !== ""));
  }
}

/**
 * @param {Page} page
 * @param {() => Promise<Report>} load
 * @returns {HTMLElement}
 */
export function pricesCard(page, load) {
  const canSave = page.session.can.operate;
  const fieldBox = h("div", { class: "fields" });
  const assumptionBox = h("div", { class: "fields" });
  const failure = h("p", { class: "bad", role: "alert" });
  /** @type {Field[]} */
  let fields = [];
  let baseline = "";

  const createFields = (/** @type {Report} */ report) => {
    const input = () => h("input", { type: "text", inputmode: "decimal", autocomplete: "off", readonly: !canSave });
    const currency = currencySelect(report.currency);
    currency.disabled = !canSave;
    fields = report.prices.map((price) => new Field(price, input()));
    fields.push(new Field({ name: "currency", label: "Currency", hint: "Of all prices. Nothing is converted." }, currency));
    const assumptions = new Set(report.prices.filter((price) => price.is_assumption).map((price) => price.name));
    for (const field of fields) (assumptions.has(field.name) ? assumptionBox : fieldBox).append(field.element);
    fields.find((field) => `#${field.control.id}` === location.hash)?.control.focus();
  };
  const update = async () => {
    const report = await load();
    baseline = report.baseline;
    if (fields.length === 0) createFields(report);
    const saved = new Map(report.prices.map((price) => [price.name, price.value]));
    for (const field of fields) field.show(field.name === "currency" ? report.currency : (saved.get(field.name) ?? null));
  };
  // The figures above the form show the error.
  page.onRefresh(update, () => {});

  const showProblems = (/** @type {{ field: string, message: string }[]} */ problems) => {
    for (const field of fields) field.showProblem(problems.find((problem) => problem.field === field.name)?.message ?? "");
    fields.find((field) => field.problem.textContent)?.control.focus();
  };
  const save = async (/** @type {Event} */ event) => {
    event.preventDefault();
    // An empty form would erase the prices.
    if (fields.length === 0) return;
    failure.textContent = "";
    const typed = Object.fromEntries(fields.map((field) => [field.name, field.control.value]));
    const { currency, ...values } = typed;
    try {
      const reply = await post("/api/savings/prices", { values, currency, baseline });
      for (const [name, text] of drafts) if (typed[name] === text) drafts.delete(name);
      showProblems([]);
      toast(reply.message);
      await page.refresh();
    } catch (error) {
      const hasProblems = error instanceof ApiError && error.status === UNPROCESSABLE;
      showProblems(hasProblems ? JSON.parse(error.message).problems : []);
      failure.textContent = `Nothing was saved. ${hasProblems ? "Correct the marked fields." : messageOf(error)}`;
    }
  };

  const whyNot = page.session.read_only ? "This console is read-only." : "Saving needs the operator role.";
  const remark = canSave ? "Also saves the baseline, for everyone." : whyNot;
  return card(
    { title: "Your prices" },
    h(
      "form",
      { class: "stack", onsubmit: save },
      fieldBox,
      h(
        "fieldset",
        null,
        h("legend", null, "Assumptions"),
        h("p", { class: "note hint" }, "For revenue and training. Enter what is true now, with Predis, or leave them empty."),
        assumptionBox,
      ),
      failure,
      h("div", { class: "row save" }, h("button", { class: "primary", disabled: !canSave }, "Save prices"), h("span", { class: "note" }, remark)),
    ),
  );
}
