//! Tests of how the time of a rebuild is attributed to keys, with the command sequences of real frameworks.

use std::collections::BTreeMap;

use predis_types::{Rng, SplitMix64};

use super::*;

/// The time between two commands that are not pipelined.
const ROUND_TRIP: u64 = 160;

/// A cache that stores only costs, and an application that sends each command on the next of its connections.
struct App {
    /// The meter of each node. The application is connected to the first.
    meters: Vec<CostMeter>,
    costs: BTreeMap<String, MissCost>,
    now_us: u64,
    connections: Vec<u64>,
    is_pipelining: bool,
}

impl App {
    fn with_connections(count: u64) -> App {
        let connections = (1..=count).collect();
        App {
            meters: vec![CostMeter::default()],
            costs: BTreeMap::new(),
            now_us: 0,
            connections,
            is_pipelining: false,
        }
    }

    fn at_proxy(self) -> App {
        App { meters: (0..3).map(|_| CostMeter::default()).collect(), ..self }
    }

    /// Returns the meter of a key's primary, and the proxy's view if that is another node.
    fn route(&self, key: &str, client: ClientId) -> (&CostMeter, Option<Forwarding<'_>>) {
        let node = (hash(key) >> 40) as usize % self.meters.len();
        (
            &self.meters[node],
            (node > 0).then_some(Forwarding { meter: &self.meters[0], client, now_us: self.now_us }),
        )
    }

    fn send(&mut self) -> ClientId {
        if !self.is_pipelining {
            self.now_us += ROUND_TRIP;
            self.connections.rotate_left(1);
        }
        ClientId::new(self.connections[0])
    }

    fn pipeline(&mut self, commands: impl FnOnce(&mut App)) {
        self.send();
        self.is_pipelining = true;
        commands(self);
        self.is_pipelining = false;
    }

    /// Runs commands of another process, which has a connection of its own.
    fn elsewhere(&mut self, connection: u64, commands: impl FnOnce(&mut App)) {
        let own = std::mem::replace(&mut self.connections, vec![connection]);
        commands(self);
        self.connections = own;
    }

    fn get(&mut self, key: &str) -> bool {
        let client = self.send();
        let (meter, proxy) = self.route(key, client);
        let client = proxy.is_none().then_some(client);
        if let Some(cost) = self.costs.get(key) {
            meter.note_hit(hash(key), *cost, client, self.now_us);
            proxy.iter().for_each(|proxy| proxy.note_hit(hash(key)));
        } else {
            meter.note_miss(hash(key), client, self.now_us);
            proxy.iter().for_each(|proxy| proxy.note_miss(hash(key), false));
        }
        self.costs.contains_key(key)
    }

    fn write(&mut self, key: &str, size_bytes: usize, kind: WriteKind) -> MissCost {
        let client = self.send();
        let (meter, proxy) = self.route(key, client);
        let mut write = Write {
            hash: hash(key),
            key: key.as_bytes(),
            size_bytes,
            kind,
            client: Some(client),
            now_us: self.now_us,
        };
        if let Some(proxy) = proxy {
            let mut records = Vec::new();
            proxy.note_write(&write, false, &mut records);
            assert!(records.is_empty() || meter.announce(&records, self.now_us));
            write.client = None;
        }
        let cost = match self.costs.get(key) {
            Some(cost) if cost.is_empty() => *cost,
            Some(cost) => meter.note_change(&write, *cost),
            None => meter.note_creation(&write),
        };
        self.costs.insert(key.to_owned(), cost);
        cost
    }

    fn set(&mut self, key: &str) -> MissCost {
        self.write(key, 1_000, WriteKind::Replace)
    }

    fn work(&mut self, time_ms: u64) {
        self.now_us += time_ms * MS;
    }

    fn fill(&mut self, key: &str, time_ms: u64) -> MissCost {
        self.get(key);
        self.work(time_ms);
        self.set(key)
    }

    /// Serves a URL as Django's `cache_page` does. Returns the keys of the header and of the page.
    fn cache_page(&mut self, url: u64) -> [String; 2] {
        let header = format!(":1:views.decorators.cache.cache_header..{url:032x}.en-us.UTC");
        let page = format!(":1:views.decorators.cache.cache_page..GET.{url:032x}.d41d8cd9.en-us.UTC");
        if !(self.get(&header) && self.get(&page)) {
            self.work(100);
            self.write(&header, 20, WriteKind::Replace);
            self.write(&page, 30_000, WriteKind::Replace);
        }
        [header, page]
    }

    fn total_ms(&self, time_us: fn(OriginTime) -> u64) -> u64 {
        self.meters.iter().map(|meter| time_us(meter.origin_time())).sum::<u64>() / MS
    }

    #[track_caller]
    fn assert_spent_ms(&self, expected_ms: u64) {
        let spent_ms = self.total_ms(|time| time.spent_us);
        assert!(spent_ms.abs_diff(expected_ms) <= expected_ms / 20, "{spent_ms} ms for {expected_ms}");
    }
}

/// Returns an application with this many connections to a single node, and one at a proxy endpoint.
fn apps_with(connections: u64) -> [App; 2] {
    [App::with_connections(connections), App::with_connections(connections).at_proxy()]
}

/// Returns applications with one connection, and with a pool.
fn apps() -> impl Iterator<Item = App> {
    [1, 3].into_iter().flat_map(apps_with)
}

#[test]
fn a_page_gets_the_cost_of_its_index_key_and_the_time_counts_once() {
    for mut app in apps() {
        let keys: Vec<_> = (0..100).map(|url| app.cache_page(url)).collect();
        for [header, page] in &keys[2..] {
            assert_near(app.costs[header], 100 * MS);
            assert_near(app.costs[page], 100 * MS);
            assert_eq!(
                (app.costs[header].own_micros(), app.costs[page].own_micros()),
                (0, app.costs[page].micros())
            );
            assert!(app.costs[header].is_index() && app.costs[page].is_behind_index());
            assert!(!app.costs[page].is_rebuildable(), "no such page has been missed yet");
        }
        for (url, [_, page]) in (0..).zip(&keys).take(50) {
            app.costs.remove(page);
            app.cache_page(url);
            assert!(app.costs[page].is_rebuildable() && app.costs[page].own_micros() > 90 * MS);
        }
        app.assert_spent_ms(150 * 100);
        let [header, page] = app.cache_page(1_000);
        assert!(app.costs[&page].is_rebuildable());
        app.costs.remove(&header);
        app.work(1_000);
        app.cache_page(1_000);
        assert!(app.costs[&page].is_rebuildable(), "writing it again is part of the rebuild");

        for patterns in app.meters.iter().map(|meter| meter.origin_time().patterns) {
            assert_eq!(patterns.len(), 1);
            assert_eq!(patterns[0].pattern, ":*:views.decorators.cache.cache_page..GET.*");
        }
    }
}

#[test]
fn a_session_that_is_saved_with_a_page_is_not_rebuildable() {
    for (kind, mut app) in [WriteKind::Replace, WriteKind::IfAbsent]
        .into_iter()
        .flat_map(|kind| apps_with(1).map(|app| (kind, app)))
    {
        for user in 0..100 {
            assert!(app.fill(&format!("page:{user}"), 50).is_rebuildable());
            let session = app.write(&format!("visitor:{user}"), 300, kind);
            assert!(!session.is_rebuildable() && session.own_micros() == 0);
        }
        app.assert_spent_ms(100 * 50);
    }
}

#[test]
fn sessions_that_begin_with_a_miss_are_recognized_by_their_changes() {
    let mut app = App::with_connections(1);
    for user in 0..100 {
        let session = app.fill(&format!("visitor:{user}a"), 40);
        assert_eq!(session.is_rebuildable(), user == 0);
        app.work(1_000);
        if user % 5 == 0 {
            assert!(!app.fill(&format!("visitor:{user}a"), 40).is_rebuildable());
        }
        assert!(app.fill(&format!("row:{user}"), 10).is_rebuildable());
    }
}

#[test]
fn a_counter_is_not_rebuildable_unless_all_keys_are_written_at_once() {
    let mut app = App::with_connections(1);
    assert!(app.fill("benchmark:1", 0).is_rebuildable());
    assert!(app.fill("row:1", 20).is_rebuildable());
    assert!(!app.fill("visits:1", 0).is_rebuildable());
}

#[test]
fn state_that_is_written_slowly_after_a_miss_is_recognized_by_its_name_or_its_command() {
    for mut app in apps() {
        for key in ["PHPREDIS_SESSION:7a", "wiki:MWSession:7a", "sess:7a", "api:RateLimit:7", "lock.order.7"]
        {
            assert!(!app.fill(key, 40).is_rebuildable(), "{key}");
        }
        assert!(app.fill("block:7", 40).is_rebuildable());
        for (key, kind, time_ms) in [("leader:1", WriteKind::IfAbsent, 3), ("visits:1", WriteKind::Count, 40)]
        {
            app.get(key);
            app.work(time_ms);
            assert!(!app.write(key, 1, kind).is_rebuildable(), "{key}");
        }
        app.assert_spent_ms(6 * 40 + 3);
    }
}

#[test]
fn a_batch_is_no_measure_for_a_single_miss() {
    for mut app in apps_with(1) {
        for batch in 0..5 {
            let keys: Vec<String> = (0..100).map(|row| format!("row:{batch}x{row}")).collect();
            app.pipeline(|app| keys.iter().for_each(|key| _ = app.get(key)));
            app.work(30);
            app.pipeline(|app| keys.iter().for_each(|key| _ = app.set(key)));
        }
        assert!(!app.fill("visits:1", 0).is_rebuildable());
        (0..100).for_each(|row| assert_near(app.fill(&format!("row:{row}"), 20), 20 * MS));
    }
}

#[test]
fn a_refresh_is_measured_although_the_old_value_is_prolonged_first() {
    for mut app in apps() {
        app.fill("report:1", 100);
        app.work(60_000);
        app.fill("report:1", 0);
        app.work(200);
        assert_near(app.set("report:1"), 200 * MS);
        app.assert_spent_ms(300);
    }
}

#[test]
fn a_key_stays_rebuildable_through_the_rest_of_its_rebuild() {
    let mut app = App::with_connections(1);
    app.get("row:1");
    app.elsewhere(9, |app| _ = app.get("row:1"));
    app.work(50);
    app.set("row:1");
    assert!(app.write("row:1", 0, WriteKind::Update).is_rebuildable(), "EXPIRE follows SET");
    app.work(20);
    app.elsewhere(9, |app| assert!(app.set("row:1").is_rebuildable(), "both have computed it"));
    app.work(1_000);
    assert!(!app.write("row:1", 0, WriteKind::Update).is_rebuildable());
}

#[test]
fn nested_fragments_count_once_and_the_outer_one_costs_the_whole() {
    for mut app in apps() {
        for page in 0..50 {
            app.get(&format!("page:{page}"));
            app.work(10);
            // There are more children than a timeline has intervals.
            for row in 0..15 {
                app.work(3);
                assert_near(app.fill(&format!("row:{page}:{row}"), 5), 5 * MS);
            }
            app.work(5);
            let outer = app.set(&format!("page:{page}"));
            assert_near(outer, 140 * MS);
            assert!(page == 0 || (55 * MS..75 * MS).contains(&outer.own_micros()), "{outer:?}");
        }
        app.assert_spent_ms(50 * 140);
    }
}

#[test]
fn requests_that_follow_each_other_at_once_do_not_look_concurrent() {
    for (mut app, outer_ms) in
        [0, 30].into_iter().flat_map(|outer_ms| apps_with(1).map(|app| (app, outer_ms)))
    {
        let mut rng = SplitMix64::new(1);
        for number in 0..100 {
            // The next request may be in the same pipeline as the last write.
            app.now_us -= rng.below(ROUND_TRIP + 1).min(app.now_us);
            let keys = [1, 2, 3].map(|depth| format!("fragment:{number}:{depth}"));
            keys.iter().for_each(|key| _ = app.get(key));
            app.work(100);
            for key in keys.iter().rev() {
                app.work(outer_ms);
                app.set(key);
            }
        }
        app.assert_spent_ms(100 * (100 + 3 * outer_ms));
    }
}

#[test]
fn a_batch_divides_its_time() {
    for (mut app, is_pipelined) in apps().map(|app| (app, true)).chain(apps_with(1).map(|app| (app, false))) {
        for batch in 0..30 {
            let keys: Vec<String> = (0..20).map(|row| format!("row:{batch}:{row}")).collect();
            let read = |app: &mut App| keys.iter().for_each(|key| _ = app.get(key));
            if is_pipelined {
                app.pipeline(read)
            } else {
                read(&mut app)
            }
            app.work(200);
            app.pipeline(|app| keys.iter().for_each(|key| _ = app.set(key)));
            // Without a pipeline, only the order of the writes shows that the keys are not nested.
            keys[usize::from(!is_pipelined)..].iter().for_each(|key| assert_near(app.costs[key], 10 * MS));
        }
        app.assert_spent_ms(30 * 200);
    }
}

#[test]
fn a_fragment_around_a_batch_is_not_part_of_it() {
    for mut app in apps_with(1) {
        app.get("page:1");
        app.pipeline(|app| (0..4).for_each(|row| _ = app.get(&format!("row:{row}"))));
        app.work(200);
        (0..4).for_each(|row| assert_near(app.set(&format!("row:{row}")), 50 * MS));
        assert_near(app.set("page:1"), 200 * MS);
        app.assert_spent_ms(200);
    }
}

#[test]
fn keys_that_are_read_together_but_computed_in_turn_have_their_own_times() {
    for mut app in apps_with(1) {
        app.pipeline(|app| (0..10).for_each(|row| _ = app.get(&format!("row:{row}"))));
        for row in 0..10 {
            app.work(10 + row);
            let cost = app.set(&format!("row:{row}"));
            if row > 0 {
                assert_near(cost, (10 + row) * MS);
            }
        }
        app.assert_spent_ms(145);
    }
}

#[test]
fn concurrent_requests_on_one_connection_add_up() {
    for mut app in apps_with(1) {
        let mut rng = SplitMix64::new(1);
        let mut due = BTreeMap::<u64, Vec<String>>::new();
        let mut total_ms = 0;
        for step in 0..4_000 {
            due.remove(&step).into_iter().flatten().for_each(|key| _ = app.set(&key));
            if step < 3_900 {
                let steps = 5 + rng.below(30);
                app.get(&format!("row:{step}"));
                due.entry(step + steps).or_default().push(format!("row:{step}"));
                total_ms += 5 * steps;
            }
            app.now_us = (step + 1) * 5 * MS;
        }
        app.assert_spent_ms(total_ms);
    }
}

#[test]
fn a_key_behind_a_lock_costs_the_time_since_its_first_miss() {
    for (mut app, waiter) in apps_with(1).map(|app| (app, 1)).into_iter().chain(apps().map(|app| (app, 9))) {
        (0..10).for_each(|number| _ = app.fill(&format!("warm-up:{number}"), 300));
        for key in (0..10).map(|number| format!("report:{number}")) {
            app.get(&key);
            assert!(app.write(&format!("_lock{key}"), 16, WriteKind::IfAbsent).is_empty());
            for _ in 0..10 {
                app.elsewhere(waiter, |app| _ = app.get(&key));
                app.work(30);
            }
            let (primary, _) = app.route(&key, ClientId::new(waiter));
            assert!(!primary.note_miss(hash(&key), None, app.now_us), "a waiter causes no rebuild");
            assert_near(app.set(&key), 300 * MS);
        }
        app.assert_spent_ms(20 * 300);
    }
}

#[test]
fn a_lock_after_the_first_of_endless_misses_proves_nothing() {
    let mut app = App::with_connections(1);
    app.get("flag:1");
    app.write("visits:1", 1, WriteKind::IfAbsent);
    for _ in 0..3_600 {
        app.work(1_000);
        app.get("flag:1");
    }
    app.work(50);
    assert_near(app.set("flag:1"), 50 * MS);
}

#[test]
fn a_placeholder_is_not_the_value() {
    for mut app in apps() {
        for key in (0..10).map(|number| format!("report:{number}")) {
            app.get(&key);
            app.write(&key, 4, WriteKind::IfAbsent);
            app.work(300);
            let cost = app.set(&key);
            assert_near(cost, 300 * MS);
            assert!(cost.is_rebuildable());
        }
        app.assert_spent_ms(10 * 300);
        app.get("visits:1");
        app.write("visits:1", 1, WriteKind::IfAbsent);
        app.work(5_000);
        assert!(!app.write("visits:1", 1, WriteKind::Update).is_rebuildable());
        app.assert_spent_ms(10 * 300);
    }
}

#[test]
fn a_refresh_before_expiry_is_measured_and_an_unrelated_write_is_not() {
    for mut app in apps() {
        app.fill("report:1", 100);
        app.work(60_000);
        assert_near(app.fill("report:1", 200), 200 * MS);
        assert_near(app.fill("report:1", 20_000), 200 * MS);
        app.work(200);
        assert_near(app.set("report:1"), 200 * MS);
        app.assert_spent_ms(300);
    }
}

#[test]
fn a_page_that_two_clients_render_at_once_counts_twice_and_stays_rebuildable() {
    for mut app in apps_with(1) {
        for url in 0..200 {
            let [_, page] = app.cache_page(url);
            app.costs.remove(&page);
            app.cache_page(url);
        }
        let [header, page] = app.cache_page(1_000);
        app.costs.retain(|key, _| *key != header && *key != page);
        app.work(5_000);
        let before_ms = app.total_ms(|time| time.spent_us);
        let store = |app: &mut App| {
            app.write(&header, 20, WriteKind::Replace);
            assert!(app.write(&page, 30_000, WriteKind::Replace).is_rebuildable());
        };
        app.get(&header);
        app.work(50);
        app.elsewhere(9, |app| _ = app.get(&header));
        app.work(50);
        store(&mut app);
        app.work(70);
        app.elsewhere(9, store);
        assert!((220..225).contains(&(app.total_ms(|time| time.spent_us) - before_ms)));
    }
}

#[test]
fn a_miss_that_another_proxy_has_ended_does_not_prolong_the_next() {
    let mut app = App::with_connections(1).at_proxy();
    for key in (0..9).map(|row| format!("row:{row}")) {
        app.get(&key);
        app.work(30);
        let write = Write {
            hash: hash(&key),
            key: key.as_bytes(),
            size_bytes: 1,
            kind: WriteKind::Replace,
            client: None,
            now_us: app.now_us,
        };
        assert_near(app.route(&key, ClientId::new(1)).0.note_creation(&write), 30 * MS);
        app.work(10_000);
        assert_near(app.fill(&key, 30), 30 * MS);
    }
}

/// One step of a thread.
enum Step {
    Get(Vec<String>),
    Set(String),
    Work(u64),
}

/// The requests of 20 seconds.
#[derive(Clone, Copy)]
struct Load {
    requests: u64,
    /// A thread waits for a CPU for up to this long after each reply.
    max_delay_us: u64,
    /// This many consecutive requests arrive within a few milliseconds.
    together: u64,
}

const QUIET: Load = Load { requests: 3_000, max_delay_us: 0, together: 1 };

/// Runs overlapping requests on a pool that hands out the connection which was returned last. Returns their origin time, which
/// includes the delays between their commands.
fn run_threads(app: &mut App, load: Load, request: impl Fn(u64, u64) -> Vec<Step>) -> u64 {
    let mut rng = SplitMix64::new(1);
    let mut threads: Vec<_> =
        (0..load.requests).map(|number| request(number, 20 + rng.below(80)).into_iter()).collect();
    // Each event resumes a thread, which returns the connection that it has used.
    let arrival_us =
        |number: u64| mix64(number / load.together) % (20 * SECOND) + number % load.together * 3 * MS;
    let mut events: BTreeMap<(u64, usize), Option<u64>> =
        (0..threads.len()).map(|thread| ((arrival_us(thread as u64), thread), None)).collect();
    let mut idle: Vec<u64> = (1..=200).collect();
    let mut total_us = 0;
    app.is_pipelining = true;
    while let Some(((now_us, thread), connection)) = events.pop_first() {
        idle.extend(connection);
        app.now_us = now_us;
        app.connections = vec![*idle.last().unwrap()];
        match threads[thread].next() {
            Some(Step::Get(keys)) => keys.iter().for_each(|key| _ = app.get(key)),
            Some(Step::Set(key)) => _ = app.set(&key),
            Some(Step::Work(time_ms)) => {
                total_us += time_ms * MS;
                events.insert((now_us + time_ms * MS, thread), None);
                continue;
            }
            None => continue,
        }
        let delay_us = if threads[thread].len() > 0 { rng.below(load.max_delay_us + 1) } else { 0 };
        total_us += delay_us;
        events.insert((now_us + ROUND_TRIP + delay_us, thread), idle.pop());
    }
    total_us / MS
}

/// Returns the steps for a page around four rows, which take half of `time_ms` and are read after `delay_ms`.
fn fragments(number: u64, time_ms: u64, delay_ms: Option<u64>) -> Vec<Step> {
    let rows: Vec<String> = (0..4).map(|row| format!("row:{number}x{row}")).collect();
    let mut steps = vec![Step::Get(vec![format!("page:{number}")])];
    steps.extend(delay_ms.map(Step::Work));
    steps.extend([Step::Get(rows.clone()), Step::Work(time_ms / 2)]);
    steps.extend(rows.into_iter().map(Step::Set));
    steps.extend([Step::Work(time_ms / 2), Step::Set(format!("page:{number}"))]);
    steps
}

const LOADS: [Load; 3] = [QUIET, Load { requests: 60_000, ..QUIET }, Load { max_delay_us: 5_000, ..QUIET }];

#[test]
fn the_nested_fragments_of_threads_that_share_a_pool_count_once() {
    for (mut app, load) in LOADS.into_iter().flat_map(|load| apps_with(1).map(|app| (app, load))) {
        let total_ms = run_threads(&mut app, load, |number, time_ms| fragments(number, time_ms, None));
        app.assert_spent_ms(total_ms);
        assert!(app.total_ms(|time| time.uncertain_us) < total_ms / 20);
    }
}

#[test]
fn a_pattern_that_is_only_sometimes_nested_counts_once() {
    for mut app in apps_with(1) {
        let total_ms = run_threads(&mut app, QUIET, |number, time_ms| {
            let steps = fragments(number, time_ms, None);
            let rows_only = steps.len() - 3;
            if number % 3 == 0 { steps } else { steps.into_iter().skip(1).take(rows_only).collect() }
        });
        app.assert_spent_ms(total_ms);
    }
}

#[test]
fn fragments_that_two_threads_render_at_once_count_once_for_each() {
    for mut app in apps_with(1) {
        let total_ms =
            run_threads(&mut app, Load { together: 2, ..QUIET }, |number, _| fragments(number / 2, 60, None));
        app.assert_spent_ms(total_ms);
    }
}

#[test]
fn independent_rebuilds_of_threads_that_share_a_pool_add_up() {
    for load in LOADS {
        for (mut app, patterns) in
            [1, 2].into_iter().flat_map(|patterns| apps_with(1).map(|app| (app, patterns)))
        {
            let total_ms = run_threads(&mut app, load, |number, time_ms| {
                let key = format!("{}:{number}", ["row", "report"][number as usize % patterns]);
                vec![Step::Get(vec![key.clone()]), Step::Work(time_ms), Step::Set(key)]
            });
            app.assert_spent_ms(total_ms);
            assert_eq!(app.total_ms(|time| time.uncertain_us) > 0, patterns > 1);
        }
    }
}

#[test]
fn time_that_may_count_twice_is_uncertain() {
    for mut app in apps_with(1) {
        let total_ms = run_threads(&mut app, QUIET, |number, time_ms| fragments(number, time_ms, Some(10)));
        let spent_ms = app.total_ms(|time| time.spent_us);
        let certain_ms = spent_ms - app.total_ms(|time| time.uncertain_us);
        assert!(
            spent_ms > total_ms && certain_ms.abs_diff(total_ms) < total_ms / 10,
            "{certain_ms}, {total_ms}"
        );
    }
}
