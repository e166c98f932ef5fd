// The Audit page: who changed what, and which requests were denied.

import { withQuery } from "../lib/api.js";
import { h, replaceContent } from "../lib/dom.js";
import { dateTime, exact } from "../lib/format.js";
import { badge, card, empty, notice, table } from "../lib/widgets.js";

/** @import { Page } from "../lib/page.js" */
/** @import { Tone } from "../lib/widgets.js" */

/**
 * @typedef {object} Entry
 * @property {number} at
 * @property {"user" | "automatic" | "console" | "denied"} source
 * @property {string} actor
 * @property {string} text
 * @property {string} action
 * @property {string} subject
 * @property {{ node: string, listener: string, client: string, count: number, first_at: number } | null} denial
 */

/**
 * The reply of /api/audit.
 * @typedef {object} Audit
 * @property {Entry[]} entries
 * @property {number} matching
 * @property {number} total
 * @property {string[]} actors
 * @property {number | null} changes_since
 * @property {string[]} silent_nodes
 */

/** @type {Record<Entry["source"], { label: string, choice: string, tone: Tone }>} */
const SOURCES = {
  user: { label: "Change", choice: "Changes by users", tone: "info" },
  automatic: { label: "Automatic", choice: "Automatic changes", tone: "muted" },
  console: { label: "Console", choice: "Console actions", tone: "good" },
  denied: { label: "Denied", choice: "Denied requests", tone: "bad" },
};

const PERIODS = [
  ["3600", "Last hour"],
  ["86400", "Last 24 hours"],
  ["604800", "Last 7 days"],
];

/** The query parameters that the page and the API share. */
const FILTERS = ["q", "source", "actor", "last_s"];
const PAGE_SIZE = 100;
const TYPING_PAUSE_MS = 250;

/** @param {Page} page */
function filtersOf(page) {
  return Object.fromEntries(FILTERS.map((name) => [name, page.query.get(name)]));
}

/**
 * Returns the options of a list. A value from the URL that is not among the choices is added.
 * @param {string} any The label of the option that does not filter.
 * @param {string[][]} choices Values and their labels.
 * @param {string | null} current
 */
function options(any, choices, current) {
  const unlisted = current && !choices.some(([value]) => value === current) ? [[current, current]] : [];
  return [["", any], ...choices, ...unlisted].map(([value, label]) => h("option", { value, selected: value === current }, label));
}

/**
 * @param {Page} page
 * @param {() => Promise<Audit>} load
 */
function filterForm(page, load) {
  const download = h("a", { class: "button", download: true }, "Download CSV");
  const updateDownload = () => download.setAttribute("href", withQuery("/api/audit.csv", filtersOf(page)));
  const apply = (/** @type {string} */ name, /** @type {string} */ value) => {
    page.setQuery({ [name]: value, limit: null });
    updateDownload();
    void page.refresh();
  };
  const select = (/** @type {string} */ name, /** @type {string} */ any, /** @type {string[][]} */ choices) =>
    h("select", { onchange: (event) => apply(name, event.target.value) }, options(any, choices, page.query.get(name)));
  const field = (/** @type {string} */ label, /** @type {HTMLElement} */ control) =>
    h("label", { class: "field", style: "flex: 1 1 130px" }, label, control);

  let typingTimer = 0;
  const onSearch = () => {
    clearTimeout(typingTimer);
    typingTimer = window.setTimeout(() => search.isConnected && apply("q", search.value), TYPING_PAUSE_MS);
  };
  /** @type {HTMLInputElement} */
  const search = h("input", { type: "search", value: page.query.get("q"), placeholder: "Node, user, key…", oninput: onSearch });

  const actors = select("actor", "Anyone", []);
  const updateActors = async () => {
    const choices = (await load()).actors.map((actor) => [actor, actor]);
    // Replacing the options would close the list while the viewer is choosing.
    if (document.activeElement !== actors) replaceContent(actors, options("Anyone", choices, page.query.get("actor")));
  };
  // The list of entries shows the error.
  page.onRefresh(updateActors, () => {});
  updateDownload();

  const sources = Object.entries(SOURCES).map(([value, { choice }]) => [value, choice]);
  return h(
    "form",
    { class: "card", role: "search", "aria-label": "Filters", onsubmit: (event) => event.preventDefault() },
    h(
      "div",
      { class: "row", style: "align-items: end" },
      field("Search", search),
      field("Kind", select("source", "Everything", sources)),
      field("Who", actors),
      field("When", select("last_s", "Any time", PERIODS)),
      download,
    ),
  );
}

/** @param {Entry} entry */
function description({ text, action, subject, denial }) {
  const details = denial && [
    denial.count > 1 ? `${exact(denial.count)} times since ${dateTime(denial.first_at)}, from ` : "From ",
    `${denial.client || "an unknown address"} at the ${denial.listener} port of ${denial.node}`,
  ];
  return [h("span", { title: `${action} ${subject}` }, text), details && h("div", { class: "note" }, details)];
}

/**
 * @param {Page} page
 * @param {Audit} audit
 */
function entries(page, { entries: rows, matching, total, changes_since: changesSince, silent_nodes: silentNodes }) {
  const showMore = () => {
    page.setQuery({ limit: String(rows.length + PAGE_SIZE) });
    void page.refresh();
  };
  const kind = (/** @type {Entry} */ { source }) => badge(SOURCES[source].label, SOURCES[source].tone);
  const count = matching === total ? `${exact(total)} in all` : `${exact(matching)} of ${exact(total)} match`;
  return [
    silentNodes.length > 0 && notice("warn", `The denied requests of ${silentNodes.join(", ")} are missing: no reply.`),
    card(
      { title: "Entries", aside: h("span", { class: "note" }, count) },
      table({
        label: "Audit entries",
        rows,
        whenEmpty: "No entry matches these filters.",
        columns: [
          { title: "Time", cell: (row) => h("time", { class: "muted" }, dateTime(row.at)), isOptional: true },
          { title: "Kind", cell: kind, isOptional: true },
          { title: "Who", cell: (row) => row.actor || h("span", { class: "muted" }, "unknown"), isOptional: true, wraps: true },
          {
            title: "What",
            wraps: true,
            cell: (row) => [
              h("div", { class: "narrow-only note" }, kind(row), ` ${dateTime(row.at)}`, row.actor && ` · ${row.actor}`),
              ...description(row),
            ],
          },
        ],
      }),
      rows.length < matching && h("div", { class: "row" }, h("button", { type: "button", onclick: showMore }, "Show more")),
      h(
        "p",
        { class: "note" },
        changesSince !== null && `Changes before ${dateTime(changesSince)} have been dropped. `,
        "The cluster keeps its latest 1,000 changes, and each node its latest 128 kinds of denial until it restarts.",
      ),
    ),
  ];
}

/** @param {Page} page */
export function render(page) {
  if (!page.session.can.administer) {
    const why = page.session.read_only ? "A read-only console does not show the audit log." : "The audit log needs the admin role.";
    return card({ title: "Entries" }, empty(why));
  }
  /** @type {() => Promise<Audit>} */
  const load = () => page.get("/api/audit", { ...filtersOf(page), limit: page.query.get("limit") ?? PAGE_SIZE });
  return [filterForm(page, load), page.live(load, (audit) => entries(page, audit))];
}
