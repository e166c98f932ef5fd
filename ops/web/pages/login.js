// The login form.

import { ApiError, get, messageOf } from "../lib/api.js";
import { h } from "../lib/dom.js";

/** How often to check whether the console or the cluster has come back. */
const RETRY_MS = 3000;

/**
 * Exchanges a token or a password for a session cookie.
 * @param {HTMLInputElement[]} inputs
 */
async function logIn(inputs) {
  const body = new URLSearchParams(inputs.map(({ name, value }) => [name, value]));
  let response;
  try {
    response = await fetch("/login", { method: "POST", body, redirect: "manual" });
  } catch {
    throw new ApiError(0, "The console does not respond.");
  }
  if (response.type !== "opaqueredirect") {
    throw new ApiError(response.status, `Cannot log in: ${(await response.text()).trim() || response.statusText}`);
  }
  if (!(await hasSession())) {
    throw new ApiError(401, "The login is valid, but the browser did not keep it. Allow cookies for this site.");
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
 * Returns true if the console is part of a standalone server, and so takes its passwords.
 * @returns {Promise<boolean>}
 */
function takesPasswords() {
  return get("/login").then(
    (method) => /** @type {{ takes_passwords: boolean }} */ (method).takes_passwords,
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
 * @returns {Promise<HTMLElement>}
 */
export async function loginForm({ problem, onLogin }) {
  const hasPasswords = await takesPasswords();
  const user = h("input", { name: "user", placeholder: "default", autocomplete: "username", autocapitalize: "none" });
  const name = hasPasswords ? "password" : "token";
  const secret = h("input", { name, type: "password", required: true, autocomplete: "current-password" });
  const alert = h("p", { class: "notice bad", role: "alert", hidden: problem === null }, problem);
  const button = h("button", { class: "primary" }, "Log in");
  const submit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    button.disabled = true;
    try {
      await logIn(hasPasswords ? [user, secret] : [secret]);
      onLogin();
    } catch (error) {
      alert.textContent = messageOf(error);
      alert.hidden = false;
      secret.select();
    } finally {
      button.disabled = false;
    }
  };
  const form = h(
    "form",
    { class: "card", method: "post", action: "/login", onsubmit: submit },
    h("h1", null, "Log in"),
    alert,
    hasPasswords && h("label", { class: "field" }, "User", user),
    h("label", { class: "field" }, hasPasswords ? "Password" : "Operator or admin token", secret),
    button,
    hasPasswords
      ? h("p", { class: "note" }, "Enter what you would send with AUTH. For the password of requirepass, leave the user empty.")
      : [
          h("p", { class: "note" }, "The cluster verifies your token, and your role decides what you can do. An admin creates one with:"),
          h("code", null, "predis ctl users create NAME --role operator"),
        ],
  );
  if (problem !== null) void retryWhileShown(form, onLogin);
  return h("main", { class: "login" }, h("p", { class: "brand" }, "Predis"), form);
}
