//! The traffic of a small web shop: keys of every type, a hot key, a big key, a slow script and a second tenant.
//!
//! The shop's keys share the cache with the main load, and may be evicted like any others. So the shop keeps writing them,
//! and every collection has a bounded size.

use super::admin::Login;
use predis_cli_common::failure::Failure;
use predis_client::{Client, Command, Config};
use predis_load::zipf::Zipf;
use predis_types::{Rng, SplitMix64};
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval};

/// The time between two visits to the shop.
const VISIT_INTERVAL: Duration = Duration::from_millis(20);

/// The time between two runs of the slow script.
const REPORT_INTERVAL: Duration = Duration::from_secs(12);

const CUSTOMERS: u64 = 1000;
const PRODUCTS: [&str; 8] =
    ["kettle", "lamp", "notebook", "backpack", "teapot", "umbrella", "headphones", "scarf"];
const PLANS: [&str; 3] = ["free", "plus", "business"];

/// How many customers have a profile and a cart in the cache.
const REGULAR_CUSTOMERS: u64 = 40;

/// How many times a visit reads the hot key.
const BESTSELLER_READS: usize = 8;

const BESTSELLER: &str = "product:bestseller";
const LEADERBOARD: &str = "leaderboard:customers";

struct City {
    name: &'static str,
    longitude: &'static str,
    latitude: &'static str,
}

const CITIES: [City; 4] = [
    City { name: "Lisbon", longitude: "-9.14", latitude: "38.72" },
    City { name: "Nairobi", longitude: "36.82", latitude: "-1.29" },
    City { name: "Osaka", longitude: "135.50", latitude: "34.69" },
    City { name: "Toronto", longitude: "-79.38", latitude: "43.65" },
];

/// Counts the ties among the top 250 customers by comparing every pair. That is slow enough for the slow log, but does not
/// hold up the partition's other clients for long.
const COUNT_TIES: &str = "local rows = redis.call('ZRANGE', KEYS[1], -250, -1, 'WITHSCORES') local ties = 0 \
    for i = 2, #rows, 2 do for j = i + 2, #rows, 2 do \
    if tonumber(rows[i]) == tonumber(rows[j]) then ties = ties + 1 end end end return ties";

/// Connects to the cluster, and starts the shop's tasks on the current runtime.
pub(super) async fn open(admin_addr: &str, login: Login, seed: u64) -> Result<(), Failure> {
    let config = || Config::new([admin_addr]).deadline(Duration::from_secs(2));
    let shop = Client::connect(config()).await.map_err(Failure::failed)?;
    let sessions = Client::connect(config().token(login.user, login.token)).await.map_err(Failure::failed)?;

    let mut visitors = Visitors::new(seed);
    tokio::spawn(repeat(shop.clone(), VISIT_INTERVAL, move || visitors.visit()));
    let mut visitors = Visitors::new(!seed);
    tokio::spawn(repeat(sessions, VISIT_INTERVAL, move || visitors.log_in()));
    let mut visitors = Visitors::new(seed);
    tokio::spawn(repeat(shop, REPORT_INTERVAL, move || visitors.report()));
    Ok(())
}

/// Sends a batch of commands in every `period`.
async fn repeat(client: Client, period: Duration, mut batch: impl FnMut() -> Vec<Command>) {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        ticks.tick().await;
        for command in batch() {
            // Like any application of a cache, the shop carries on after an error. The console counts them.
            let _ = client.call(&command).await;
        }
    }
}

fn command(name: &str, arguments: &[&str]) -> Command {
    Command::new(name).arguments(arguments)
}

/// Generates the shop's commands.
struct Visitors {
    rng: SplitMix64,
    popularity: Zipf,
    visits: u64,
}

impl Visitors {
    fn new(seed: u64) -> Visitors {
        Visitors { rng: SplitMix64::new(seed), popularity: Zipf::new(CUSTOMERS, 0.9), visits: 0 }
    }

    /// Returns the commands of one visit: a look at the front page, and one of several activities.
    fn visit(&mut self) -> Vec<Command> {
        let customer = self.popularity.sample(&mut self.rng) % REGULAR_CUSTOMERS;
        let product = PRODUCTS[self.rng.below(PRODUCTS.len() as u64) as usize];
        let city = &CITIES[customer as usize % CITIES.len()];
        let profile = format!("customer:{customer}");
        let cart = format!("cart:{customer}");
        let price = (5 + product.len() * 3).to_string();

        let mut commands = vec![command("GET", &[BESTSELLER]); BESTSELLER_READS];
        commands.extend(match self.visits % 6 {
            0 => {
                let details = r#"{"name":"kettle","price":23.0,"currency":"EUR","in_stock":true,"tags":["kitchen","steel"]}"#;
                vec![command("SET", &[BESTSELLER, details, "EX", "300"]), command("INCR", &["counter:page-views"])]
            }
            1 => {
                let plan = PLANS[customer as usize % PLANS.len()];
                vec![
                    command("HSET", &[&profile, "plan", plan, "city", city.name, "last_viewed", product]),
                    command("HGETALL", &[&profile]),
                ]
            }
            2 => vec![
                command("SADD", &[&cart, product]),
                command("EXPIRE", &[&cart, "1800"]),
                command("SMEMBERS", &[&cart]),
            ],
            3 => vec![
                command(
                    "XADD",
                    &["orders", "MAXLEN", "200", "*", "customer", &profile, "product", product, "price", &price],
                ),
                command("ZINCRBY", &[LEADERBOARD, &price, &profile]),
                command("ZRANGE", &[LEADERBOARD, "0", "9", "REV"]),
            ],
            4 => vec![
                command("LPUSH", &["queue:emails", &format!("{profile} has ordered a {product}")]),
                command("LTRIM", &["queue:emails", "0", "99"]),
            ],
            _ => vec![
                command("GEOADD", &["warehouses", city.longitude, city.latitude, city.name]),
                command("PFADD", &["visitors:today", &profile]),
            ],
        });
        self.visits += 1;
        commands
    }

    /// Returns the commands with which the second tenant checks one session and renews another.
    fn log_in(&mut self) -> Vec<Command> {
        let mut session = || format!("session:{:04}", self.popularity.sample(&mut self.rng));
        vec![command("GET", &[&session()]), command("SET", &[&session(), r#"{"language":"en"}"#, "EX", "60"])]
    }

    /// Returns the commands that complete the leaderboard, which is the big key, and run the slow script on it.
    fn report(&mut self) -> Vec<Command> {
        let fill = (0..CUSTOMERS).fold(command("ZADD", &[LEADERBOARD, "NX"]), |fill, customer| {
            fill.number(self.rng.below(500) as i64).arg(format!("customer:{customer}"))
        });
        vec![fill, command("EVAL", &[COUNT_TIES, "1", LEADERBOARD])]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn visits_write_every_type_to_a_bounded_set_of_keys() {
        let mut visitors = Visitors::new(1);
        let commands: Vec<Command> = (0..10_000).flat_map(|_| visitors.visit()).collect();
        let distinct =
            |index: usize| commands.iter().map(|command| command.args()[index]).collect::<BTreeSet<_>>();
        let names = distinct(0);
        for name in ["SET", "HSET", "LPUSH", "SADD", "ZINCRBY", "XADD"] {
            assert!(names.contains(name.as_bytes()), "{name}");
        }
        assert_eq!(distinct(1).len() as u64, 2 * REGULAR_CUSTOMERS + 7);
    }
}
