//! Tests with several parts in flight to one replica.

use super::*;

/// Returns a primary that had `entries` entries before it first heard from the pipelined replica B, and that replica.
fn pipelined(entries: u64) -> (PrimaryStream<Vec<u64>>, ReplicaStream<Vec<u64>>) {
    let members = Members { asynchronous: set(&[B]), ..members(1, &[ME], &[ME, B]) };
    let mut primary = PrimaryStream::new(ME, Epoch(1), members, 0, CONFIG);
    let mut b = replica(1);
    append(&mut primary, 1..=entries);
    replicate(&mut primary, B, &mut b);
    primary.poll_remote(B);
    (primary, b)
}

#[test]
fn an_acknowledgement_does_not_resend_later_parts() {
    let (mut primary, mut b) = pipelined(0);
    append(&mut primary, 1..=3);
    for (entry, part) in [1, 2, 3].map(|entry| (entry, primary.next_part(B, 1).unwrap())) {
        assert_eq!(primary.acknowledged_by(Sequence(entry)), 0);
        assert_eq!(receive(&mut b, &part, None), [entry]);
        primary.handle_ack(B, b.ack(), 0);
        assert_eq!(primary.next_part(B, 1), None);
    }
}

#[test]
fn a_full_sync_continues_after_the_last_page_that_arrived() {
    let ends = [at(1), at(2), at(3), None];
    for arrived in 0..=ends.len() {
        let (mut primary, mut b) = pipelined(3);
        for (index, next) in ends.into_iter().enumerate() {
            append(&mut primary, 1..=1);
            let part = primary.next_part(B, MAX_BYTES).unwrap();
            primary.record_page_end(B, part.page.unwrap(), next);
            if index < arrived {
                receive(&mut b, &part, next);
            }
        }
        assert_eq!(primary.next_part(B, MAX_BYTES), None);
        primary.handle_failure(B, 0);
        replicate(&mut primary, B, &mut b);
        let mut acks = Vec::new();
        for (index, next) in (0u64..).zip(ends).skip(arrived) {
            let part = primary.next_part(B, MAX_BYTES).unwrap();
            assert_eq!(part.page.map(|head| (head.index, head.from.position)), Some((index, index)));
            deliver(&mut primary, B, &mut b, &part, next);
            acks.push(b.ack());
        }
        for ack in acks {
            primary.handle_ack(B, ack, 0);
        }
        assert!(b.is_complete());
        assert_eq!(primary.acknowledged_by(Sequence(7)), 1, "{arrived} pages arrived");
    }
}

#[test]
fn the_log_is_kept_through_silence_and_a_failure() {
    let (mut primary, mut b) = pipelined(0);
    append(&mut primary, 1..=3);
    primary.next_part(B, MAX_BYTES);
    primary.trim(10 * CONFIG.ack_timeout_us);
    primary.handle_failure(B, 0);
    primary.trim(10 * CONFIG.ack_timeout_us);
    replicate(&mut primary, B, &mut b);
    assert_eq!(replicate(&mut primary, B, &mut b).unwrap(), [1, 2, 3]);
}

#[test]
fn an_overrun_is_reported_before_the_full_sync_begins() {
    let (mut primary, b) = pipelined(0);
    append(&mut primary, 1..=200);
    assert_eq!(primary.next_part(B, MAX_BYTES), None);
    let status = primary.poll_remote(B).unwrap();
    assert_eq!((status.written_bytes, status.has_overrun, status.next_page), (200, true, Some(0)));
    let first = primary.next_part(B, MAX_BYTES).unwrap();
    primary.record_page_end(B, first.page.unwrap(), at(1));
    primary.handle_ack(B, b.ack(), 0);
    assert_eq!(primary.poll_remote(B).unwrap().next_page, Some(1), "an earlier reply restarts nothing");
}
