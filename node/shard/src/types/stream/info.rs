//! XINFO and XPENDING.

use predis_resp::Reply;

use super::groups::Counts;
use super::layout::{ALL, Group, Stream};
use super::{bad_options, existing, find_group, parse_range, read, say_entries, say_id};
use crate::commands::{integer, length, word};
use crate::error::CommandError;
use crate::request::Request;
use crate::store::Store;
use crate::types::replies::bulk;

type Fact = (&'static str, Reply);

fn number(number: u64) -> Reply {
    Reply::Integer(number as i64)
}

fn progress(counts: &Counts, group: Group) -> [Fact; 3] {
    [
        ("last-delivered-id", say_id(group.last)),
        ("entries-read", group.read.map_or(Reply::Null, number)),
        ("lag", counts.lag(group).map_or(Reply::Null, number)),
    ]
}

fn full_group(stream: Stream<'_>, (name, group): (&[u8], Group), count: usize) -> Reply {
    let pending = |consumer: Option<&[u8]>| {
        let all = stream.all_pending(name, consumer, ALL).take(count).map(|one| {
            let owner = consumer.is_none().then(|| bulk(one.consumer));
            Reply::Array(
                [say_id(one.id)]
                    .into_iter()
                    .chain(owner)
                    .chain([one.delivered_ms, one.deliveries].map(number))
                    .collect(),
            )
        });
        let released =
            consumer.is_none().then(|| ("nacked-count", length(stream.released_count(name)).into()));
        [("pel-count", length(stream.pending_count(name, consumer)).into())]
            .into_iter()
            .chain(released)
            .chain([("pending", Reply::Array(all.collect()))])
    };
    let consumers = stream.consumers(name).map(|(name, consumer)| {
        let active = consumer.active_ms.map_or(Reply::Integer(-1), number);
        Reply::map(
            [("name", bulk(name)), ("seen-time", number(consumer.seen_ms)), ("active-time", active)]
                .into_iter()
                .chain(pending(Some(name))),
        )
    });
    let facts =
        [("name", bulk(name))].into_iter().chain(progress(&Counts::of(stream), group)).chain(pending(None));
    Reply::map(facts.chain([("consumers", Reply::Array(consumers.collect()))]))
}

/// `XINFO STREAM key [FULL [COUNT count]]`
pub(crate) fn stream(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let limit = store.limits().reply();
    let stream = existing(read(store, request)?)?;
    let full = match request.args[3..] {
        [] => None,
        [full] if *word(full) == *b"FULL" => Some(10),
        [full, option, count] if *word(full) == *b"FULL" && *word(option) == *b"COUNT" => {
            Some(match integer(count)? {
                ..0 => 10,
                0 => usize::MAX,
                count => count as usize,
            })
        }
        _ => return Err(bad_options(request)),
    };
    let Counts { head, len, first } = Counts::of(stream);
    let mut facts = vec![
        ("length", number(len)),
        // There is no radix tree: these are the batches that `~` trims.
        ("radix-tree-keys", number(len.div_ceil(super::entries::BATCH as u64))),
        ("radix-tree-nodes", number(0)),
        ("last-generated-id", say_id(head.last)),
        ("max-deleted-entry-id", say_id(head.max_deleted)),
        ("entries-added", number(head.added)),
        ("recorded-first-entry-id", say_id(first)),
    ];
    let end = |backwards| {
        say_entries(stream, ALL, 1, backwards, limit).map(|mut entries| entries.pop().unwrap_or(Reply::Null))
    };
    limit.ensure_count(full.unwrap_or(0).min(stream.0.len()))?;
    match full {
        None => facts.extend([
            ("groups", length(stream.group_count()).into()),
            ("first-entry", end(false)?),
            ("last-entry", end(true)?),
        ]),
        Some(count) => facts.extend([
            ("entries", Reply::Array(say_entries(stream, ALL, count, false, limit)?)),
            ("groups", Reply::Array(stream.groups().map(|group| full_group(stream, group, count)).collect())),
        ]),
    }
    Ok(Reply::map(facts))
}

/// `XINFO GROUPS key`
pub(crate) fn groups(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let stream = existing(read(store, request)?)?;
    let counts = Counts::of(stream);
    let groups = stream.groups().map(|(name, group)| {
        let (consumers, pending) =
            (length(stream.consumer_count(name)), length(stream.pending_count(name, None)));
        Reply::map(
            [("name", bulk(name)), ("consumers", consumers.into()), ("pending", pending.into())]
                .into_iter()
                .chain(progress(&counts, group)),
        )
    });
    Ok(Reply::Array(groups.collect()))
}

/// `XINFO CONSUMERS key group`
pub(crate) fn consumers(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (now_ms, stream, group) = (store.activity_ms(), existing(read(store, request)?)?, request.args[3]);
    find_group(stream, request, request.args[2], group)?;
    let since = |at_ms| number(now_ms.saturating_sub(at_ms));
    let consumers = stream.consumers(group).map(|(name, consumer)| {
        Reply::map([
            ("name", bulk(name)),
            ("pending", length(stream.pending_count(group, Some(name))).into()),
            ("idle", since(consumer.seen_ms)),
            ("inactive", consumer.active_ms.map_or(Reply::Integer(-1), since)),
        ])
    });
    Ok(Reply::Array(consumers.collect()))
}

fn summary(stream: Stream<'_>, group: &[u8]) -> Reply {
    let owners = stream
        .owners(group)
        .into_iter()
        .map(|(name, count)| Reply::Array(vec![bulk(name), Reply::bulk(count.to_string())]));
    let [lowest, highest] =
        [false, true].map(|is_highest| stream.pending_end(group, is_highest).map_or(Reply::Null, say_id));
    let count = stream.pending_count(group, None);
    Reply::Array(vec![
        length(count).into(),
        lowest,
        highest,
        if count == 0 { Reply::Null } else { Reply::Array(owners.collect()) },
    ])
}

/// `XPENDING key group [[IDLE ms] start end count [consumer]]`
pub(crate) fn pending(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (least_idle_ms, args) = match &request.args[3..] {
        [option, ms, rest @ ..] if *word(option) == *b"IDLE" && !rest.is_empty() => {
            (integer(ms)?.max(0) as u64, rest)
        }
        args => (0, args),
    };
    let asked = match *args {
        [] => None,
        [start, end, count] | [start, end, count, _] => {
            Some((integer(count)?.max(0) as usize, parse_range(start, end)?))
        }
        _ => return Err(CommandError::Syntax),
    };
    let limit = store.limits().reply();
    let (now_ms, stream, group) = (store.activity_ms(), read(store, request)?, request.args[2]);
    find_group(stream, request, request.args[1], group)?;
    let Some((count, ids)) = asked else { return Ok(summary(stream, group)) };
    let consumer = args.get(3).copied();
    let said = stream
        .all_pending(group, consumer, ids)
        .filter(|one| one.is_idle(now_ms, least_idle_ms) && !(consumer.is_some() && one.is_released()))
        .map(|one| {
            let idle = if one.is_released() {
                Reply::Integer(-1)
            } else {
                number(now_ms.saturating_sub(one.delivered_ms))
            };
            Reply::Array(vec![say_id(one.id), bulk(one.consumer), idle, number(one.deliveries)])
        });
    let said: Vec<Reply> = said.take(count.min(limit.fields + 1)).collect();
    limit.ensure_count(said.len())?;
    Ok(Reply::Array(said))
}

#[cfg(test)]
mod tests {
    use crate::tests::rig::Rig;

    #[test]
    fn the_summary_counts_the_entries_of_each_consumer_in_the_order_of_names() {
        let mut rig = Rig::new();
        (1..=140).for_each(|number| drop(rig.call(&format!("XADD s {number} f v"))));
        rig.script(&[("XGROUP CREATE s g 0", "OK"), ("XGROUP CREATE s h 0", "OK")]);
        for (consumer, count) in [("b", 32), ("aa", 70), ("c", 1), ("ab", 31)] {
            rig.call(&format!("XREADGROUP GROUP g {consumer} COUNT {count} STREAMS s >"));
        }
        rig.call("XREADGROUP GROUP h other STREAMS s >");
        rig.script(&[
            ("XGROUP CREATECONSUMER s g idle", ":1"),
            ("XNACK s g FAIL IDS 1 40", ":1"),
            ("XPENDING s g", r#"[:134 "1-0" "134-0" [["aa" "69"] ["ab" "31"] ["b" "32"] ["c" "1"]]]"#),
        ]);
    }
}
