// The frame around every page: navigation, the login, routing, and the timer that refreshes the page.

import { ApiError, get, messageOf } from "./lib/api.js";
import { h, nodes } from "./lib/dom.js";
import { timeOfDay } from "./lib/format.js";
import { Page } from "./lib/page.js";
import { rangePicker } from "./lib/range.js";
import { badge, notice } from "./lib/widgets.js";
import { loginForm } from "./pages/login.js";

/** @import { Content } from "./lib/dom.js" */
/** @import { Session } from "./lib/page.js" */
/** @import { Summary } from "./pages/cluster.js" */

const SHORT_CLUSTER_ID_LENGTH = 8;

/**
 * @typedef {object} Section
 * @property {string} title
 * @property {string[]} paths The first is linked to. A further part after it names a detail page.
 * @property {boolean} hasRange
 * @property {() => Promise<{ render: (page: Page) => Content }>} load
 */

/** @type {Section[]} */
const SECTIONS = [
  { title: "Overview", paths: ["/"], hasRange: true, load: () => import("./pages/overview.js") },
  { title: "Nodes", paths: ["/nodes"], hasRange: true, load: () => import("./pages/nodes.js") },
  { title: "Tenants", paths: ["/tenants"], hasRange: true, load: () => import("./pages/tenants.js") },
  { title: "Commands", paths: ["/commands"], hasRange: true, load: () => import("./pages/commands.js") },
  { title: "Slow log", paths: ["/slowlog"], hasRange: false, load: () => import("./pages/slowlog.js") },
  { title: "Keys", paths: ["/keys"], hasRange: false, load: () => import("./pages/keys.js") },
  { title: "Learning", paths: ["/learning"], hasRange: true, load: () => import("./pages/learning.js") },
  { title: "Incidents", paths: ["/incidents"], hasRange: false, load: () => import("./pages/incidents.js") },
  { title: "Rollouts", paths: ["/rollouts"], hasRange: false, load: () => import("./pages/rollouts.js") },
  { title: "Audit", paths: ["/audit"], hasRange: false, load: () => import("./pages/audit.js") },
  { title: "Savings", paths: ["/savings", "/roi"], hasRange: false, load: () => import("./pages/savings.js") },
];

const MIN_REFRESH_S = 2;
const MAX_REFRESH_S = 30;

/** @type {Session | null} */
let session = null;
/** @type {Page | null} */
let currentPage = null;

/** @param {string} url */
function navigate(url) {
  const isSamePath = new URL(url, location.href).pathname === location.pathname;
  history.pushState(null, "", url);
  void show({ keepsPosition: isSamePath });
}

/** Returns the section that the URL names, and the name of its detail page, if any. */
function route() {
  const [, first, name = ""] = location.pathname.split("/");
  const section = SECTIONS.find(({ paths }) => paths.includes(`/${first}`)) ?? SECTIONS[0];
  try {
    return { section, name: decodeURIComponent(name) };
  } catch {
    return { section, name };
  }
}

/**
 * @param {Page} page
 * @param {Section} current
 */
function sidebar(page, current) {
  const summary = () => /** @type {Promise<Summary>} */ (page.get("/api/summary"));
  const openIncidents = page.live(summary, ({ open_incidents: count }) => count > 0 && badge(String(count), "bad"));
  const item = (/** @type {Section} */ section) =>
    h(
      "a",
      { href: page.href(section.paths[0]), "aria-current": section === current && "page" },
      section.title,
      section.title === "Incidents" && openIncidents,
    );
  const { user, role, logged_in: isLoggedIn, read_only: isReadOnly } = page.session;
  return h(
    "aside",
    { class: "sidebar" },
    h("a", { class: "brand", href: page.href("/") }, h("img", { src: import.meta.resolve("./icon.svg"), alt: "" }), "Predis"),
    h("nav", { "aria-label": "Pages" }, SECTIONS.map(item)),
    h(
      "div",
      { class: "viewer" },
      isReadOnly && badge("Read-only", "warn"),
      isLoggedIn && user && h("span", null, `${user} (${role})`),
      isLoggedIn && h("form", { method: "post", action: "/logout" }, h("button", null, "Log out")),
    ),
  );
}

/**
 * Names the cluster, so that nobody takes one console for another.
 * @param {Page} page
 */
function clusterName(page) {
  return page.live(
    () => /** @type {Promise<Summary>} */ (page.get("/api/summary")),
    ({ cluster: id, cluster_name: name }) => {
      const shown = name ?? id.slice(0, SHORT_CLUSTER_ID_LENGTH);
      return shown !== "" && h("span", { class: "cluster", title: id }, `Cluster ${shown}`);
    },
  );
}

/**
 * Returns the warnings that apply to every page.
 * @param {Page} page
 */
function warnings(page) {
  return page.live(
    () => /** @type {Promise<Summary>} */ (page.get("/api/summary")),
    (summary) => [
      summary.poll_error !== null &&
        notice(
          "bad",
          `The cluster cannot be reached: ${summary.poll_error}. `,
          summary.at !== null && `The figures below are from ${timeOfDay(summary.at)}.`,
        ),
      summary.storage_error !== null && notice("warn", summary.storage_error),
    ],
  );
}

/**
 * Refreshes a page for as long as it is the current one and its tab is visible.
 * @param {Page} page
 * @param {HTMLElement} main
 * @param {HTMLElement} offline
 */
async function keepRefreshing(page, main, offline) {
  const intervalMs = 1000 * Math.min(MAX_REFRESH_S, Math.max(MIN_REFRESH_S, page.session.poll_interval_s));
  while (page === currentPage) {
    if (!document.hidden || main.hasAttribute("aria-busy")) {
      await page.refresh();
      offline.hidden = !page.isOffline;
      main.removeAttribute("aria-busy");
    }
    await new Promise((resolve) => setTimeout(resolve, intervalMs));
  }
}

/** @param {string | null} problem */
async function showLogin(problem) {
  session = null;
  currentPage = null;
  document.title = "Log in · Predis";
  const form = await loginForm({ problem, onLogin: () => show({ keepsPosition: false }) });
  document.body.replaceChildren(...nodes(form));
  /** @type {HTMLElement | null} */ (form.querySelector("input[type=password]"))?.focus();
}

/**
 * Shows the page that the URL names.
 * @param {{ keepsPosition: boolean }} options Whether to keep the scroll position and the focus, as when only the range changes.
 */
async function show({ keepsPosition }) {
  const url = location.href;
  const { section, name } = route();
  const loading = section.load();
  // After an upgrade of the console, this document's modules no longer exist.
  if (currentPage !== null) loading.catch(() => location.reload());
  try {
    session ??= /** @type {Session} */ (await get("/api/session"));
  } catch (error) {
    return showLogin(error instanceof ApiError && error.status === 401 ? null : messageOf(error));
  }
  const { render } = await loading;
  if (url !== location.href || session === null) return;

  const page = new Page({ name, session, navigate });
  const offline = notice("bad", "The console does not respond. This page shows the last data that it received.");
  offline.id = "stale";
  offline.hidden = true;
  // A model's id is a digest, whose beginning identifies it.
  const shortName = /^[0-9a-f]{64}$/.test(name) ? name.slice(0, 12) : name;
  const title = name ? [h("a", { href: page.href(section.paths[0]) }, section.title), " / ", shortName] : section.title;
  const main = h(
    "main",
    { id: "main", tabindex: -1, "aria-busy": "true" },
    h("header", null, h("div", null, clusterName(page), h("h1", null, title)), section.hasRange && rangePicker(page.query, navigate)),
    offline,
    warnings(page),
    render(page),
  );
  const skip = h("button", { class: "skip", onclick: () => main.focus() }, "Skip to the content");
  const isFirstPage = currentPage === null;
  const focusedId = document.activeElement?.id;
  // The page must not collapse while its data loads, or the browser would scroll up.
  if (keepsPosition) main.style.minHeight = `${scrollY + innerHeight}px`;

  currentPage = page;
  document.title = [shortName, section.title, "Predis"].filter(Boolean).join(" · ");
  document.body.replaceChildren(skip, sidebar(page, section), main);
  document.querySelector("nav [aria-current]")?.scrollIntoView({ block: "nearest", inline: "center" });
  if (!keepsPosition) scrollTo(0, 0);
  if (!isFirstPage && !main.contains(document.activeElement)) {
    ((keepsPosition && focusedId && document.getElementById(focusedId)) || main).focus({ preventScroll: true });
  }
  void keepRefreshing(page, main, offline);
}

/**
 * Follows a link to another page of the console without loading the document again.
 * @param {MouseEvent} event
 */
function followLink(event) {
  const link = event.target instanceof Element ? event.target.closest("a[href^='/']:not([href^='/api/'])") : null;
  const opensElsewhere = event.button !== 0 || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey;
  if (!link || opensElsewhere || event.defaultPrevented) return;
  event.preventDefault();
  navigate(link.getAttribute("href") ?? "/");
}

document.addEventListener("click", followLink);
window.addEventListener("popstate", () => show({ keepsPosition: false }));
window.addEventListener("unauthenticated", () => void (session && showLogin("Your session has ended. Log in again.")));
void show({ keepsPosition: false });
