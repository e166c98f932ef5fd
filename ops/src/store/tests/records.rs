//! Tables and queues keep their contents across restarts.

use super::*;
use crate::store::{Queue, queue::Queued};

fn items<T: serde::Serialize + serde::de::DeserializeOwned>(queue: &Queue<T>) -> Vec<T> {
    queue.peek(usize::MAX).into_iter().map(|queued| queued.item).collect()
}

#[tokio::test]
async fn tables_are_separate_and_survive_a_restart() {
    let place = Place::new();
    let store = place.open();
    let large = "x".repeat(500_000);
    let notes = store.table::<String>("note");
    notes.put("b", &"replaced".to_owned());
    notes.put("removed", &large);
    store.table::<u32>("notes").put("a", &7);
    store.flush().await;
    notes.put("b", &large);
    notes.put("a\0/é", &String::new());
    notes.remove("removed");

    let store = place.reopen(store).await;
    assert_eq!(
        store.table::<String>("note").load(),
        [("a\0/é".to_owned(), String::new()), ("b".to_owned(), large)]
    );
    assert_eq!(store.table::<u32>("notes").get("a"), Some(7));
    assert_eq!(store.table::<u32>("note").load(), [], "records of another type are skipped");
}

#[tokio::test]
async fn a_queue_keeps_its_order_through_removals_overflow_and_restarts() {
    const CAPACITY: usize = 3000;
    let place = Place::new();
    let mut store = place.open();
    let mut model = std::collections::VecDeque::new();
    for round in 0..24 {
        let random = |salt: u64, bound: u64| predis_types::mix64(4 * round + salt) % bound;
        let queue = store.queue::<String>("out", CAPACITY);
        let dropped_before = queue.dropped();
        for number in 0..random(0, 2500) {
            let item = format!("round {round}\nitem {number:>40}");
            queue.push(&item);
            model.push_back(item);
        }
        let overflow = model.len().saturating_sub(CAPACITY);
        model.drain(..overflow);
        assert_eq!(queue.dropped() - dropped_before, overflow as u64);
        store.flush().await;

        let batch = queue.peek(if round % 8 == 7 { CAPACITY } else { random(1, 900) as usize });
        if let Some(last) = batch.last() {
            assert_eq!(queue.remove_through(last.position), batch.len());
            assert_eq!(queue.remove_through(last.position), 0);
        }
        assert!(batch.iter().map(|queued| queued.item.clone()).eq(model.drain(..batch.len())));
        if random(2, 3) == 0 {
            store = place.reopen(store).await;
        }
        assert_eq!(model, items(&store.queue::<String>("out", CAPACITY)));
    }
}

#[test]
fn unreadable_items_are_dropped_and_counted() {
    let store = Store::in_memory();
    let writer = store.queue::<serde_json::Value>("out", 10);
    for item in ["\"a\"", "1", "\"b\"", "2", "\"c\""] {
        writer.push(&item.parse().unwrap());
    }
    let reader = store.queue::<u32>("out", 10);
    for expected in [Queued { position: 1, item: 1 }, Queued { position: 3, item: 2 }] {
        assert_eq!(reader.peek(10), std::slice::from_ref(&expected));
        assert_eq!(reader.remove_through(expected.position), 1);
    }
    assert_eq!(reader.peek(10), []);
    assert_eq!((reader.len(), reader.dropped()), (0, 3));
}

#[tokio::test]
async fn queues_that_are_no_longer_used_are_emptied() {
    let place = Place::new();
    let store = place.open();
    store.queue("kept", 10).push(&1);
    store.queue("obsolete", 10).push(&2);
    let store = place.reopen(store).await;
    store.retain_queues(&["kept"]);
    let store = place.reopen(store).await;
    assert_eq!(items(&store.queue::<u32>("kept", 10)), [1]);
    assert_eq!(store.queue::<u32>("obsolete", 10).len(), 0);
}
