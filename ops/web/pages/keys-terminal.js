// The command line, with history, completion and hints. The URL can fill in a command, but only Enter executes one.

import { get, messageOf } from "../lib/api.js";
import { h, replaceContent } from "../lib/dom.js";
import { format } from "../lib/format.js";
import { card } from "../lib/widgets.js";
import { chosenTenant, postKeys, selectField } from "./keys-api.js";

/** @import { Content } from "../lib/dom.js" */
/** @import { Page } from "../lib/page.js" */
/** @import { Keyspace } from "./keys-api.js" */

/**
 * An element of the reply of /api/keys/commands.
 * @typedef {object} Help
 * @property {string} name
 * @property {string} arguments
 * @property {string} summary
 * @property {string} complexity
 * @property {string} role
 * @property {string | null} unsupported
 */

/**
 * The reply of /api/keys/command.
 * @typedef {object} Result
 * @property {"reply" | "error" | "needs_confirmation"} outcome
 * @property {string} text
 * @property {string | null} note
 * @property {string[]} nodes
 * @property {number | null} duration_us
 * @property {number} db
 * @property {boolean} is_sensitive
 */

const MAX_HISTORY = 200;
const MAX_OUTPUTS = 100;
const MAX_SUGGESTIONS = 8;
const USAGE =
  "Type a command as in redis-cli. Tab completes its name, and the up and down arrows go through the history.\n" +
  "HELP followed by a command describes it, and CLEAR empties the screen.";

/** The lines that the viewer has executed in this browser tab. */
class CommandHistory {
  /** @type {string[]} */
  #lines = [];
  #index;
  /** The unfinished line to which the down arrow returns. */
  #draft = "";

  /** @param {string | null} user */
  constructor(user) {
    this.storageKey = `predis.commands.${user ?? ""}`;
    try {
      this.#lines = JSON.parse(sessionStorage.getItem(this.storageKey) ?? "[]");
    } catch {
      // Without storage, the history lasts as long as the page.
    }
    this.#index = this.#lines.length;
  }

  /** @param {string} line */
  add(line) {
    this.#lines = [...this.#lines.filter((other) => other !== line), line].slice(-MAX_HISTORY);
    this.rewind();
    try {
      sessionStorage.setItem(this.storageKey, JSON.stringify(this.#lines));
    } catch {
      // The storage is full or disabled.
    }
  }

  rewind() {
    this.#index = this.#lines.length;
  }

  /**
   * Returns the line before or after the current one.
   * @param {number} step
   * @param {string} current
   */
  move(step, current) {
    if (this.#index === this.#lines.length) this.#draft = current;
    this.#index = Math.min(this.#lines.length, Math.max(0, this.#index + step));
    return this.#lines[this.#index] ?? this.#draft;
  }
}

/**
 * Returns a line in the form in which the table has command names.
 * @param {string} line
 */
function normalized(line) {
  return line.trimStart().replace(/\s+/g, " ").toUpperCase();
}

/**
 * Returns the longest text with which all names begin.
 * @param {string[]} names In alphabetical order.
 */
function commonPrefix(names) {
  const last = names[names.length - 1];
  const length = [...names[0]].findIndex((character, index) => character !== last[index]);
  return length < 0 ? names[0] : names[0].slice(0, length);
}

/** @param {Help} help */
function usage(help) {
  return `${help.name} ${help.arguments}`.trim();
}

/**
 * Asks whether to execute a dangerous command.
 * @param {{ line: string, consequence: string, scope: string }} question
 * @returns {Promise<boolean>}
 */
function confirmCommand({ line, consequence, scope }) {
  /** @type {HTMLDialogElement} */
  const dialog = h(
    "dialog",
    { "aria-label": "Execute this command?" },
    h(
      "div",
      { class: "stack" },
      h("h2", null, "Execute this command?"),
      h("code", null, line),
      h("p", null, consequence),
      h("p", { class: "note" }, `${scope} The audit log will record the command.`),
      h(
        "div",
        { class: "buttons" },
        h("button", { type: "button", onclick: () => dialog.close() }, "Cancel"),
        h("button", { type: "button", class: "danger", onclick: () => dialog.close("confirmed") }, "Execute"),
      ),
    ),
  );
  document.body.appendChild(dialog).showModal();
  return new Promise((resolve) => {
    dialog.addEventListener("close", () => {
      dialog.remove();
      resolve(dialog.returnValue === "confirmed");
    });
  });
}

class Terminal {
  #log = h("div", { class: "terminal-log", role: "log", "aria-label": "Replies", tabindex: 0 });
  #prompt = h("span", { class: "prompt" });
  #hint = h("div", { class: "terminal-hint", id: "command-hint" });
  #input = h("input", {
    type: "text",
    "aria-label": "Command",
    "aria-describedby": "command-hint",
    autocomplete: "off",
    autocapitalize: "off",
    autocorrect: "off",
    spellcheck: "false",
  });
  /** Commands are executed one after the other, however fast they are typed. */
  #queue = Promise.resolve();

  /**
   * @param {Page} page
   * @param {string} tenant
   * @param {Help[]} commands
   */
  constructor(page, tenant, commands) {
    this.page = page;
    this.tenant = tenant;
    this.commands = commands;
    this.history = new CommandHistory(page.session.user);
    const form = h("form", { onsubmit: (event) => this.#submit(event) }, this.#prompt, this.#input);
    this.element = h("div", { class: "terminal" }, this.#log, form, this.#hint);

    this.#log.append(h("pre", { class: "muted" }, USAGE));
    this.#log.addEventListener("click", () => getSelection()?.isCollapsed && this.#input.focus());
    this.#input.addEventListener("keydown", (event) => this.#handleKey(event));
    this.#input.addEventListener("input", () => this.#showHint());
    this.#prompt.textContent = this.#promptText();
    this.#setLine(page.query.get("line")?.trim() ?? "");
  }

  focus() {
    this.#input.focus({ preventScroll: true });
  }

  #database() {
    return Number.parseInt(this.page.query.get("db") ?? "0", 10) || 0;
  }

  #promptText() {
    return `${this.tenant}${this.#database() === 0 ? "" : `[${this.#database()}]`}>`;
  }

  /** @param {string} line */
  #setLine(line) {
    this.#input.value = line;
    this.#showHint();
  }

  /** @param {KeyboardEvent} event */
  #handleKey(event) {
    if (event.isComposing) return;
    if (event.key === "ArrowUp" || event.key === "ArrowDown") {
      event.preventDefault();
      this.#setLine(this.history.move(event.key === "ArrowUp" ? -1 : 1, this.#input.value));
    } else if (event.key === "Tab" && !event.shiftKey && this.#complete()) {
      // Tab moves the focus as usual when there is nothing to complete.
      event.preventDefault();
    }
  }

  /** Returns the commands whose names begin with the line. */
  #candidates() {
    const typed = normalized(this.#input.value);
    return typed === "" ? [] : this.commands.filter((help) => help.name.startsWith(typed));
  }

  /** Extends the command's name as far as it is unambiguous. Returns true if the line has changed. */
  #complete() {
    const names = this.#candidates().map((help) => help.name);
    if (names.length === 0) return false;
    const completed = names.length === 1 ? `${names[0]} ` : commonPrefix(names);
    const hasChanged = completed.length > normalized(this.#input.value).length;
    if (hasChanged) this.#setLine(completed);
    return hasChanged;
  }

  #showHint() {
    const typed = `${normalized(this.#input.value)} `;
    const help = this.commands.findLast(({ name }) => typed.startsWith(`${name} `));
    const others = this.#candidates().filter((candidate) => candidate !== help);
    const choose = (/** @type {Help} */ { name }) => {
      this.#setLine(`${name} `);
      this.focus();
    };
    const suggestion = (/** @type {Help} */ other) =>
      h("button", { type: "button", title: other.summary, onclick: () => choose(other) }, other.name);
    const details = help && [help.complexity, `role: ${help.role}`].filter(Boolean).join(" · ");
    replaceContent(this.#hint, [
      help && h("p", null, h("code", null, usage(help)), " ", help.summary, " ", h("span", { class: "muted" }, details)),
      typed === " " && h("p", { class: "muted" }, "Tab completes · ↑ and ↓ recall · Enter executes"),
      help?.unsupported && h("p", { class: "warn" }, `Not available here. ${help.unsupported}`),
      others.length > 0 &&
        h(
          "div",
          { class: "row" },
          others.slice(0, MAX_SUGGESTIONS).map(suggestion),
          others.length > MAX_SUGGESTIONS && h("span", { class: "muted" }, `and ${others.length - MAX_SUGGESTIONS} more`),
        ),
    ]);
  }

  /** @param {Event} event */
  #submit(event) {
    event.preventDefault();
    const line = this.#input.value.trim();
    this.#setLine("");
    this.history.rewind();
    this.page.setQuery({ line: null });
    if (line) this.#queue = this.#queue.then(() => this.#run(line));
  }

  /** @param {string} line */
  async #run(line) {
    // Commands that are still queued when the viewer leaves the page are dropped.
    if (!this.element.isConnected) return;
    const [first, ...rest] = normalized(line).split(" ");
    if (first === "CLEAR") return this.#log.replaceChildren();

    const echo = h("span", null, line);
    const summary = h("span", { class: "note" }, "Running…");
    const heading = h("p", null, h("span", null, h("span", { class: "prompt" }, this.#promptText()), " ", echo), summary);
    const output = h("div", { class: "output", "aria-busy": "true" }, heading);
    this.#log.append(output);
    if (this.#log.childElementCount > MAX_OUTPUTS) this.#log.firstElementChild?.remove();
    this.#log.scrollTop = this.#log.scrollHeight;

    let details = "";
    try {
      const result = first === "HELP" ? null : await this.#execute(line);
      if (result?.is_sensitive) echo.textContent = `${first.includes("PREDIS_") ? "" : first} (hidden)`;
      else this.history.add(line);
      const isError = result?.outcome === "error";
      output.append(h("pre", { class: isError && "bad" }, result ? result.text : this.#help(rest.join(" "))));
      if (result?.note) output.append(h("p", { class: "warn" }, result.note));
      if (result?.duration_us) {
        const node = result.nodes.length === 1 ? `${result.nodes[0]} · ` : "";
        details = node + format(result.duration_us, "microseconds");
      }
    } catch (error) {
      output.append(h("pre", { class: "bad" }, `(error) ${messageOf(error)}`));
    }
    summary.textContent = details;
    output.removeAttribute("aria-busy");
    this.#log.scrollTop = this.#log.scrollHeight;
  }

  /**
   * @param {string} line
   * @returns {Promise<Result>}
   */
  async #execute(line) {
    const node = this.page.query.get("node");
    const request = { line, db: this.#database(), node };
    /** @type {Result} */
    let result = await postKeys("/api/keys/command", request);
    if (result.outcome === "needs_confirmation") {
      const scope = `Tenant ${this.tenant}, database ${request.db}.`;
      const isConfirmed = await confirmCommand({ line, consequence: result.text, scope });
      if (!isConfirmed) return { ...result, text: "Cancelled. The command was not executed." };
      result = await postKeys("/api/keys/command", { ...request, confirmed: true });
    }
    if (this.element.isConnected) this.page.setQuery({ db: result.db === 0 ? null : String(result.db) });
    this.#prompt.textContent = this.#promptText();
    return result;
  }

  /** @param {string} name A command, or a container such as CONFIG. */
  #help(name) {
    if (name === "") return USAGE;
    const found = this.commands.filter((help) => `${help.name} `.startsWith(`${name} `));
    const describe = (/** @type {Help} */ help) => `${usage(help)}\n  ${help.summary} ${help.complexity}`;
    return found.length > 0 ? found.map(describe).join("\n") : "There is no such command.";
  }
}

/**
 * @param {Page} page
 * @param {Keyspace} keyspace
 * @returns {Promise<Content>}
 */
export async function terminal(page, { tenant, nodes }) {
  const commandLine = new Terminal(page, tenant, await get("/api/keys/commands"));
  const target = selectField({
    label: "Send commands without keys to",
    choices: [["", "Any node"], ["*", "All nodes"], ...nodes.map((node) => /** @type {[string, string]} */ ([node, node]))],
    value: page.query.get("node") ?? "",
    onChange: (node) => page.setQuery({ node }),
  });
  // A line from the URL does not get the focus, so that a stray Enter cannot execute what someone else has written.
  if (!page.query.has("line")) setTimeout(() => commandLine.focus());
  const { user, role } = page.session;
  const login = user ? `${user}, with the role ${role}` : "the default user";
  const viewer = chosenTenant() === null ? login : "the user whose token you entered";
  return card(
    { title: "Command line", note: `Commands run as ${viewer}. The audit log records those that write.`, aside: target },
    commandLine.element,
  );
}
