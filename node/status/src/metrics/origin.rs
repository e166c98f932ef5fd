//! The metrics of origin time: what misses have cost applications, in all and by key pattern.

use super::{catalog, page::Page};
use predis_cluster::Running;

pub(super) fn write(page: &mut Page, running: &Running) {
    let memory = &running.serving.engine.memory;
    let state = running.serving.meta.published().state;
    let times =
        state.tenants().values().filter_map(|tenant| Some((&*tenant.name, memory.origin_time(tenant.id)?)));
    let times: Vec<_> = times.collect();
    let seconds = |micros: u64| micros as f64 / 1e6;

    let mut spent = Vec::new();
    let mut uncertain = Vec::new();
    let mut misses = Vec::new();
    let mut spent_by_pattern = Vec::new();
    let mut misses_by_pattern = Vec::new();
    for (tenant, time) in &times {
        let label = ("tenant", *tenant);
        spent.push(([label], seconds(time.spent_us)));
        uncertain.push(([label], seconds(time.uncertain_us)));
        misses.push(([label], time.misses));
        for pattern in &time.patterns {
            let labels = [label, ("pattern", pattern.pattern.as_str())];
            spent_by_pattern.push((labels, seconds(pattern.spent_us)));
            misses_by_pattern.push((labels, pattern.misses));
        }
    }
    page.family(&catalog::ORIGIN_SPENT_SECONDS_TOTAL, &spent);
    page.family(&catalog::ORIGIN_UNCERTAIN_SECONDS_TOTAL, &uncertain);
    page.family(&catalog::MEASURED_MISSES_TOTAL, &misses);
    if !spent_by_pattern.is_empty() {
        page.family(&catalog::PATTERN_ORIGIN_SECONDS_TOTAL, &spent_by_pattern);
        page.family(&catalog::PATTERN_MISSES_TOTAL, &misses_by_pattern);
    }
}
