// The Keys page: the browser, hot and big keys, and the command line.

import { h, replaceContent } from "../lib/dom.js";
import { card, empty, notice } from "../lib/widgets.js";
import { getKeys, keysUrl, needsPassword, passwordForm, tenantPicker } from "./keys-api.js";
import { browser } from "./keys-browser.js";
import { hotKeys } from "./keys-hot.js";
import { terminal } from "./keys-terminal.js";

/** @import { Content } from "../lib/dom.js" */
/** @import { Page } from "../lib/page.js" */
/** @import { Keyspace } from "./keys-api.js" */

const TABS = { browse: "Browse", hot: "Hot and big keys", command: "Command line" };

/**
 * Shows `build(keyspace)` once the viewer has access to the keys. Later refreshes leave it alone, because it has state of its
 * own, and because reading keys again and again would put load on the cluster.
 * @param {Page} page
 * @param {(keyspace: Keyspace) => Promise<Content> | Content} build
 * @returns {HTMLElement}
 */
function withKeyspace(page, build) {
  if (!page.session.can.view_values) {
    const reason = page.session.read_only
      ? "This console is read-only, so it shows no values and has no command line. To use them, create a user and log in, " +
        "or run the console on loopback."
      : "Your role does not allow reading keys.";
    return card({ title: "Keys are hidden" }, empty(reason));
  }
  const container = h("div", { class: "live" });
  let isLoaded = false;
  const load = async () => {
    if (isLoaded) return;
    try {
      replaceContent(container, await build(await getKeys("/api/keys/keyspace")));
    } catch (error) {
      if (!needsPassword(error)) throw error;
      const retry = () => {
        isLoaded = false;
        return page.refresh();
      };
      replaceContent(container, card({ title: "Authentication required" }, passwordForm(error.message, retry)));
    }
    isLoaded = true;
  };
  page.onRefresh(load, (message) => replaceContent(container, notice("bad", message)));
  return container;
}

/**
 * @param {Page} page
 * @returns {Content}
 */
export function render(page) {
  const requested = page.query.get("tab") ?? (page.session.can.view_values ? "browse" : "hot");
  const current = Object.hasOwn(TABS, requested) ? requested : "browse";
  const tab = (/** @type {[string, string]} */ [name, title]) => {
    const href = () => keysUrl({ tab: name, db: page.query.get("db") });
    // The database can change after the link is built.
    const link = h("a", { id: `tab-${name}`, href: href(), "aria-current": name === current && "page" }, title);
    link.addEventListener("click", () => link.setAttribute("href", href()));
    return link;
  };
  return [
    h(
      "div",
      { class: "keys-bar" },
      h("div", { class: "keys-tabs", role: "navigation", "aria-label": "Tools" }, Object.entries(TABS).map(tab)),
      current !== "hot" && page.session.can.view_values && tenantPicker(page),
    ),
    current === "browse" && withKeyspace(page, (keyspace) => browser(page, keyspace)),
    current === "hot" && hotKeys(page),
    current === "command" && withKeyspace(page, (keyspace) => terminal(page, keyspace)),
  ];
}
