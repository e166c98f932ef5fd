//! The trainer's searches for models. The cluster keeps only the latest of each tenant, so `ops` stores them.

use crate::{
    markers::{Marker, Source, Tone},
    store::{Store, Table},
};
use predis_learn::evidence::Search;
use predis_proto::admin::SearchReport;
use std::collections::BTreeMap;

/// The number of searches that are kept. The oldest are dropped first.
const MAX_SEARCHES: usize = 512;

pub(super) struct Searches {
    table: Table<Search>,
    /// By their keys in the table, which sort by time.
    searches: BTreeMap<String, Search>,
}

impl Searches {
    pub(super) fn open(store: &Store) -> Searches {
        let table = store.table("learning_searches");
        Searches { searches: table.load().into_iter().collect(), table }
    }

    /// Records the searches that are not known yet.
    pub(super) fn add(&mut self, reports: Vec<SearchReport>) {
        for search in reports.into_iter().map(Search::from) {
            let key = format!("{:015}/{}", search.at_ms, search.tenant);
            self.searches.entry(key).or_insert_with_key(|key| {
                self.table.put(key, &search);
                search
            });
        }
        while self.searches.len() > MAX_SEARCHES
            && let Some((key, _)) = self.searches.pop_first()
        {
            self.table.remove(&key);
        }
    }

    pub(super) fn latest(&self, tenant: &str) -> Option<&Search> {
        self.searches.values().rev().find(|search| search.tenant == tenant)
    }

    /// Returns the tenant and the marker of each search that found nothing. The others have the markers of their models.
    pub(super) fn markers(&self) -> impl Iterator<Item = (&str, Marker)> {
        self.searches.values().filter(|search| search.model.is_none()).map(|search| {
            let query = form_urlencoded::Serializer::new(String::new())
                .append_pair("tenant", &search.tenant)
                .finish();
            let marker = Marker {
                source: Source::Learning,
                at: search.at_ms as f64 / 1000.0,
                until: None,
                kind: "No better model",
                text: format!("No better model found: {}", search.summary),
                tone: Tone::Info,
                link: Some(format!("/learning?{query}")),
            };
            (search.tenant.as_str(), marker)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_search_is_kept_once_and_only_a_fruitless_one_is_a_marker() {
        let report = |at_ms, model_id: &str| SearchReport {
            tenant: "shop".to_owned(),
            at_ms,
            model_id: model_id.to_owned(),
            summary: "behind the control".to_owned(),
            rows: Vec::new(),
        };
        let mut searches = Searches::open(&Store::in_memory());
        for report in [report(1_000, ""), report(1_000, ""), report(2_000, "abc")] {
            searches.add(vec![report]);
        }
        let texts = Vec::from_iter(searches.markers().map(|(_, marker)| marker.text));
        assert_eq!(texts, ["No better model found: behind the control"]);
        assert_eq!(searches.latest("shop").map(|search| search.at_ms), Some(2_000));
        assert_eq!(searches.latest("blog"), None);
    }
}
