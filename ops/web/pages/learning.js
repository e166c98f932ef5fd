// The Learning page, and its summary on the Overview.

import { h } from "../lib/dom.js";
import { plural } from "../lib/format.js";
import { card, empty, properties, quantity, time } from "../lib/widgets.js";
import { renderModel } from "./learning-model.js";
import { estimateText, exposure, fallbackText, gainOverLru, modelLink, obstacle, outcome, tenantUrl } from "./learning-shared.js";
import { renderTenant } from "./learning-tenant.js";

/** @import { Content } from "../lib/dom.js" */
/** @import { Page } from "../lib/page.js" */
/** @import { Overview, TenantSummary } from "./learning-shared.js" */

/**
 * @param {Page} page
 * @returns {Content}
 */
export function render(page) {
  return page.name ? renderModel(page) : renderTenant(page);
}

/**
 * Describes the tenant with the most reads, and the drift and experiments of all tenants.
 * @param {Page} page
 * @param {Overview} overview
 * @returns {Content}
 */
function summary(page, { trainer, tenants }) {
  const main = tenants[0];
  if (!main) return empty("The cluster has not been reached yet.");
  if (!main.has_shadows) return h("p", { class: "muted" }, obstacle(main));

  const ofTenant = (/** @type {TenantSummary} */ { name }) =>
    tenants.length > 1 && [" for ", h("a", { href: tenantUrl(page, name) }, name)];
  const experiment = (/** @type {TenantSummary} */ tenant) => {
    const model = tenant.experiment;
    const latest = model?.evidence?.latest;
    return model && h("div", null, modelLink(page, model.id), ofTenant(tenant), " ", exposure(model), latest && latest.lift !== null && [", ", outcome(latest)]);
  };
  const testing = tenants.filter((tenant) => tenant.experiment);
  const drifted = tenants.reduce((latest, tenant) => ((tenant.last_drift_at ?? 0) > (latest.last_drift_at ?? 0) ? tenant : latest));
  const noDrift = tenants.some((tenant) => tenant.drifts > 0) ? "Before the console started" : "None detected";
  const gain = gainOverLru(main);
  const fallback = fallbackText(main);
  return [
    properties({
      Policy: [main.policy, ofTenant(main), main.production && [", with model ", modelLink(page, main.production.id)]],
      Optimizes: main.optimizes_origin_time && "Origin time, because miss costs differ",
      Fallback: fallback !== "" && h("span", { class: "warn" }, fallback),
      "Gain over LRU": gain === null ? "Not measured in this time range" : [quantity(gain, "points"), " of hit ratio"],
      "Last drift": drifted.last_drift_at === null ? noDrift : [time(drifted.last_drift_at), ofTenant(drifted)],
      Experiment:
        testing.length > 0
          ? [...testing.slice(0, 2).map(experiment), testing.length > 2 && `and ${plural(testing.length - 2, "other")}`]
          : trainer === "absent"
            ? "None; no trainer is running"
            : "None running",
    }),
    main.learned_estimate && h("p", null, estimateText(main)),
    main.readiness !== "learning" && h("p", { class: "note" }, obstacle(main)),
  ];
}

/**
 * Returns a card that says in a few lines what the cluster has learned.
 * @param {Page} page
 * @returns {HTMLElement}
 */
export function learningCard(page) {
  const load = () => /** @type {Promise<Overview>} */ (page.get("/api/learning", page.range));
  return card(
    { title: "Learning", aside: h("a", { href: page.href("/learning") }, "Details") },
    page.live(load, (overview) => summary(page, overview)),
  );
}
