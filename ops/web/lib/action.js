// Buttons that change the cluster, after a confirmation.

import { messageOf, post } from "./api.js";
import { h } from "./dom.js";

/** @import { Content } from "./dom.js" */
/** @import { Page } from "./page.js" */

const TOAST_MS = 6000;

/**
 * @typedef {object} Action
 * @property {string} label The text of the button, and of the one that confirms.
 * @property {string} question The title of the confirmation.
 * @property {Content} consequence What will happen.
 * @property {string} path Where to post. The reply's `message` is shown.
 * @property {object} [body]
 * @property {"administer" | "operate"} needs
 * @property {string} [input] The label of an optional text field, which is posted as `reason`.
 * @property {boolean} [isDangerous]
 */

/**
 * Shows a message for a few seconds.
 * @param {string} message
 */
export function toast(message) {
  const element = document.body.appendChild(h("p", { class: "toast", role: "status" }, message));
  setTimeout(() => element.remove(), TOAST_MS);
}

/**
 * @param {Page} page
 * @param {Action} action
 */
function confirmAndRun(page, action) {
  const reason = h("input", { type: "text", maxlength: 200 });
  const problem = h("p", { class: "bad", role: "alert" });
  const confirm = h("button", { class: action.isDangerous ? "danger" : "primary" }, action.label);
  const submit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    confirm.disabled = true;
    try {
      const reply = await post(action.path, { ...action.body, ...(action.input && { reason: reason.value }) });
      dialog.close();
      toast(reply.message);
      await page.refresh();
    } catch (error) {
      problem.textContent = messageOf(error);
      confirm.disabled = false;
    }
  };
  /** @type {HTMLDialogElement} */
  const dialog = h(
    "dialog",
    { "aria-label": action.question, onclose: () => dialog.remove() },
    h(
      "form",
      { class: "stack", onsubmit: submit },
      h("h2", null, action.question),
      h("p", null, action.consequence),
      action.input && h("label", { class: "field" }, action.input, reason),
      h("p", { class: "note" }, `The audit log will record this${page.session.user ? ` as ${page.session.user}` : ""}.`),
      problem,
      h("div", { class: "buttons" }, h("button", { type: "button", onclick: () => dialog.close() }, "Cancel"), confirm),
    ),
  );
  document.body.appendChild(dialog).showModal();
}

/**
 * Returns the button for an action. It is disabled, with the reason, if the viewer may not take it.
 * @param {Page} page
 * @param {Action} action
 * @returns {HTMLElement}
 */
export function actionButton(page, action) {
  const isAllowed = page.session.can[action.needs];
  const role = action.needs === "administer" ? "admin" : "operator";
  const whyNot = page.session.read_only ? "This console is read-only." : `This needs the ${role} role.`;
  return h(
    "button",
    { type: "button", disabled: !isAllowed, title: !isAllowed && whyNot, onclick: () => confirmAndRun(page, action) },
    action.label,
  );
}
