// Requests for keys and slow logs, in the tenant that the URL names. Another tenant than the viewer's own needs a token of one
// of its users, and a standalone server may need its password.

import { ApiError, get, post, withQuery } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { notice } from "../lib/widgets.js";

/** @import { Query } from "../lib/api.js" */
/** @import { Page } from "../lib/page.js" */

/**
 * A key or a value, or its beginning.
 * @typedef {{ text: string, size_bytes: number, is_truncated: boolean }} Text
 */

/** @typedef {"string" | "hash" | "list" | "set" | "zset" | "stream" | "ReJSON-RL"} Kind */

/**
 * The reply of /api/keys/keyspace.
 * @typedef {object} Keyspace
 * @property {string} tenant
 * @property {{ db: number, keys: number }[]} databases
 * @property {boolean} is_complete
 * @property {string[]} nodes
 */

const PASSWORD_REQUIRED = 428;

/**
 * What the viewer has entered for each tenant, where the empty name stands for the server's password. It is kept in memory
 * only, so reloading the page forgets it.
 * @type {Map<string, string>}
 */
const secrets = new Map();
window.addEventListener("unauthenticated", () => secrets.clear());

/** Returns the tenant that the URL names, or `null` for the viewer's own. */
export function chosenTenant() {
  const tenant = new URLSearchParams(location.search).get("tenant");
  return tenant && tenant !== "default" ? tenant : null;
}

/** @returns {Record<string, string>} */
function headers() {
  const tenant = chosenTenant();
  const secret = secrets.get(tenant ?? "");
  return {
    ...(tenant && { "x-predis-tenant": encodeURIComponent(tenant) }),
    ...(secret && { "x-predis-password": encodeURIComponent(secret) }),
  };
}

/**
 * @param {string} path
 * @param {Query} [query]
 * @returns {Promise<any>}
 */
export function getKeys(path, query = {}) {
  return get(path, query, headers());
}

/**
 * @param {string} path
 * @param {object} body
 * @returns {Promise<any>}
 */
export function postKeys(path, body) {
  return post(path, body, headers());
}

/**
 * @param {unknown} error
 * @returns {error is ApiError}
 */
export function needsPassword(error) {
  return error instanceof ApiError && error.status === PASSWORD_REQUIRED;
}

/**
 * Asks for the server's password, or for a token of the chosen tenant.
 * @param {string} reason
 * @param {() => unknown} retry
 * @returns {HTMLElement}
 */
export function passwordForm(reason, retry) {
  const tenant = chosenTenant();
  const input = h("input", { type: "password", required: true, autocomplete: "off" });
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    secrets.set(tenant ?? "", tenant ? input.value.trim() : input.value);
    input.value = "";
    retry();
  };
  return h(
    "form",
    { class: "stack server-password", onsubmit: submit },
    notice("warn", reason),
    h("label", { class: "field" }, tenant ? "Token" : "Password", input),
    h("p", { class: "note" }, "This tab keeps it until you reload the page. The console does not store it."),
    h("div", null, h("button", { class: "primary" }, "Continue")),
  );
}

/**
 * Returns a URL of the Keys page in the chosen tenant.
 * @param {Query} query
 * @returns {string}
 */
export function keysUrl(query) {
  return withQuery("/keys", { tenant: chosenTenant(), ...query });
}

/**
 * Returns a list with which the viewer chooses a tenant, if there are several.
 * @param {Page} page
 * @returns {HTMLElement}
 */
export function tenantPicker(page) {
  const choose = (/** @type {string} */ name) => {
    const tenant = name === "default" ? null : name;
    page.navigate(withQuery(location.pathname, { tab: page.query.get("tab"), tenant }));
  };
  return page.live(
    () => /** @type {Promise<string[]>} */ (page.get("/api/keys/tenants")),
    (names) =>
      (names.length > 1 || chosenTenant() !== null) &&
      selectField({
        label: "Tenant",
        choices: names.map((name) => [name, name]),
        value: chosenTenant() ?? "default",
        onChange: choose,
      }),
  );
}

/**
 * A labelled drop-down list.
 * @param {object} options
 * @param {string} options.label
 * @param {[string, string][]} options.choices The value and the text of each choice.
 * @param {string} options.value It is added to the choices if it is not among them.
 * @param {(value: string) => void} options.onChange
 * @returns {HTMLElement}
 */
export function selectField({ label, choices, value, onChange }) {
  const all = choices.some(([choice]) => choice === value) ? choices : [...choices, [value, value]];
  const select = h(
    "select",
    { "aria-label": label, onchange: (event) => onChange(event.target.value) },
    all.map(([choice, text]) => h("option", { value: choice, selected: choice === value }, text)),
  );
  return h("label", { class: "field" }, label, select);
}
