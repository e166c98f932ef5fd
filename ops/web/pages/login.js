// The login form.

import { ApiError, get, messageOf } from "../lib/api.js";
import { h } from "../lib/dom.js";

/** How often to check whether the console or the cluster has come back. */
const RETRY_MS = 3000;

/**
 * Exchanges a token for a session cookie.
 * @param {string} token
 */
async function logIn(token) {
  let response;
  try {
    response = await fetch("/login", { method: "POST", body: new URLSearchParams({ token }), redirect: "manual" });
  } catch {
    throw new ApiError(0, "The console does not respond.");
  }
  if (response.type !== "opaqueredirect") {
    throw new ApiError(response.status, `Cannot log in: ${(await response.text()).trim() || response.statusText}`);
  }
  if (!(await hasSession())) {
    throw new ApiError(401, "The token is valid, but the browser did not keep the login. Allow cookies for this site.");
  }
}

/** @returns {Promise<boolean>} */
function hasSession() {
  return get("/api/session").then(
    () => true,
    () => false,
  );
}

/**
 * Waits out an outage, during which the console cannot tell whether a login is needed at all.
 * @param {HTMLElement} form
 * @param {() => unknown} onLogin
 */
async function retryWhileShown(form, onLogin) {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    if (!form.isConnected) return;
    try {
      await get("/api/session");
      if (form.isConnected) onLogin();
      return;
    } catch (error) {
      if (error instanceof ApiError && error.status === 401) return;
    }
  }
}

/**
 * Returns the login page.
 * @param {object} options
 * @param {string | null} options.problem Why the page is shown, unless the viewer simply has not logged in yet.
 * @param {() => unknown} options.onLogin Called when the viewer has been admitted.
 * @returns {HTMLElement}
 */
export function loginForm({ problem, onLogin }) {
  const token = h("input", { name: "token", type: "password", required: true, autocomplete: "current-password" });
  const alert = h("p", { class: "notice bad", role: "alert", hidden: problem === null }, problem);
  const button = h("button", { class: "primary" }, "Log in");
  const submit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    button.disabled = true;
    try {
      await logIn(token.value);
      onLogin();
    } catch (error) {
      alert.textContent = messageOf(error);
      alert.hidden = false;
      token.select();
    } finally {
      button.disabled = false;
    }
  };
  const form = h(
    "form",
    { class: "card", method: "post", action: "/login", onsubmit: submit },
    h("h1", null, "Log in"),
    alert,
    h("label", { class: "field" }, "Operator or admin token", token),
    button,
    h("p", { class: "note" }, "The cluster verifies your token, and your role decides what you can do. An admin creates one with:"),
    h("code", null, "predis ctl users create NAME --role operator"),
  );
  if (problem !== null) void retryWhileShown(form, onLogin);
  return h("main", { class: "login" }, h("p", { class: "brand" }, "Predis"), form);
}
