//! What the cache saves: measured rates times the user's prices, against a baseline that the user picks.
//!
//! | file | job |
//! |---|---|
//! | `measure.rs` | derives the baselines' series from the nodes' metrics |
//! | `usage.rs` | averages the stored series over a time range |
//! | `bounds.rs` | gives an estimate its range |
//! | `origin.rs` | totals the measured origin time, in all and by key pattern |
//! | `prices.rs`, `amount.rs` | hold the user's prices and assumptions, and read them as people type them |
//! | `figure.rs`, `comparison.rs`, `timeline.rs` | compute the figures and the charts; pure |
//! | `outcomes.rs` | derives return, speedup, revenue and training from the comparison; pure |
//! | `routes.rs`, `report.rs` | serve them as JSON and CSV |
//! | `roi.rs` | keeps `/api/roi` and the form `/roi` as they were released |

mod amount;
mod bounds;
mod comparison;
mod figure;
mod measure;
mod origin;
mod outcomes;
mod prices;
mod report;
mod roi;
mod routes;
mod timeline;
mod usage;

pub(crate) use measure::measure;
pub(crate) use routes::routes;

use crate::store::{Store, Table};
use predis_types::lock;
use prices::Prices;
use serde_json::Value;
use std::sync::Mutex;

const TABLE: &str = "savings";
const PRICES_KEY: &str = "prices";

/// The prices that the user has entered.
pub(crate) struct Savings {
    table: Table<Prices>,
    prices: Mutex<Prices>,
}

impl Savings {
    /// Loads the prices from the store, or imports them from `legacy`, the contents of a JSON state file.
    pub(crate) fn open(store: &Store, legacy: Option<&Value>) -> Savings {
        let table = store.table::<Prices>(TABLE);
        let prices = table.get(PRICES_KEY).or_else(|| {
            let imported = Prices::from_state_file(legacy?)?;
            table.put(PRICES_KEY, &imported);
            Some(imported)
        });
        Savings { table, prices: Mutex::new(prices.unwrap_or_default()) }
    }

    /// Shows example prices, labelled as such, unless the user has entered any. They are not stored.
    pub(crate) fn use_example_prices(&self) {
        let mut prices = lock(&self.prices);
        if prices.values.is_empty() {
            *prices = Prices::examples();
        }
    }

    fn prices(&self) -> Prices {
        lock(&self.prices).clone()
    }

    /// Replaces the prices with what `change` makes of them, and returns a description of what has changed.
    fn update(&self, change: impl FnOnce(&Prices) -> Prices) -> String {
        let mut prices = lock(&self.prices);
        let previous = if prices.is_example { Prices::default() } else { prices.clone() };
        *prices = change(&previous);
        self.table.put(PRICES_KEY, &prices);
        prices.changes_since(&previous)
    }
}

#[cfg(test)]
mod tests {
    use super::{prices::Field, *};
    use serde_json::json;

    #[tokio::test]
    async fn prices_are_imported_once_and_survive_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Store::open(&folder.path().join("ops.json")).unwrap();
        let legacy = json!({"assumptions": {"setup": 500.0, "node_hour": 0.02, "unknown": 1.0}});

        let store = open();
        Savings::open(&store, Some(&legacy));
        store.close().await;
        drop(store);

        let store = open();
        let savings = Savings::open(&store, None);
        assert_eq!(savings.prices().values, [(Field::NodeHour, 0.02), (Field::Setup, 500.0)].into());
        let changes =
            savings.update(|_| Prices { values: [(Field::Setup, 7.5)].into(), ..Prices::default() });
        assert_eq!(
            changes,
            "node_hour: 0.02 to none, setup: 500 to 7.5, baseline: No cache to Redis with LRU"
        );
        store.close().await;
        drop((savings, store));

        assert_eq!(Savings::open(&open(), Some(&legacy)).prices().values, [(Field::Setup, 7.5)].into());
    }

    #[test]
    fn example_prices_never_mix_with_the_users() {
        let savings = Savings::open(&Store::in_memory(), None);
        assert_eq!(savings.prices(), Prices::default());
        savings.use_example_prices();
        assert!(savings.prices().is_example);
        savings.update(|previous| Prices { values: [(Field::Setup, 1.0)].into(), ..previous.clone() });
        savings.use_example_prices();
        assert_eq!(savings.prices(), Prices { values: [(Field::Setup, 1.0)].into(), ..Prices::default() });
    }
}
