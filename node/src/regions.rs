//! What the agreed settings make of regions: which one the data is at home in, and who holds copies elsewhere.
//!
//! Where a home is set, the copies that are waited for, primaries among them, lie in that region; members of other
//! regions hold copies that nobody waits for. Pure; knows neither placement nor streams.

use predis_meta::{ClusterState, Member, PartitionState, limits::MAX_CONFIG_VALUE_BYTES};
use predis_types::Replica;

/// The setting that names the region in which data is at home.
pub const HOME_REGION: &str = "home-region";

/// The setting that says how many copies of everything each other region holds.
pub const REGION_COPIES: &str = "region-copies";

/// The entry, of no concern to operators, that says at which times partitions that were lost went on, by an operator's
/// decision, from copies that nobody had waited for: the last [`MOST_RECOVERIES`].
pub const RECOVERIES: &str = "recoveries";

/// How many times [`RECOVERIES`] has.
const MOST_RECOVERIES: usize = 16;

/// The entry, of no concern to operators either, that has what was decided with each recovery: a line each, a time and
/// words. The audit shows the words where it has the entry's change.
pub const DECISIONS: &str = "recovery-decisions";

/// The most bytes of one line of [`DECISIONS`]: several fit into a value.
const MOST_DECISION_BYTES: usize = 1000;

/// The value of [`HOME_REGION`] when there is none.
pub const NO_HOME: &str = "none";

/// The most copies that one other region holds.
pub const MOST_REGION_COPIES: u8 = 2;

/// The region in which data is at home; `None`: it is wherever there is room. A region that no member is of is none,
/// or a misspelt name would leave nobody to take over.
pub fn home(state: &ClusterState) -> Option<&str> {
    let home = state.config().get(HOME_REGION).map(String::as_str).filter(|home| *home != NO_HOME)?;
    state.nodes().values().any(|member| member.region == home).then_some(home)
}

/// Whether nobody waits for the copies of a member, the data being at [`home`] there.
pub fn is_apart(home: Option<&str>, member: &Member) -> bool {
    home.is_some_and(|home| member.region != home)
}

/// How many copies of everything each region but the home holds.
pub fn copies_elsewhere(state: &ClusterState) -> u8 {
    let set = state.config().get(REGION_COPIES).and_then(|text| text.parse().ok());
    set.unwrap_or(0).min(MOST_REGION_COPIES)
}

/// When partitions went on from copies that nobody had waited for, in milliseconds since the Unix epoch, oldest first.
fn recoveries(state: &ClusterState) -> Vec<u64> {
    let times = state.config().get(RECOVERIES).map_or("", String::as_str);
    times.split(',').filter_map(|time| time.parse().ok()).collect()
}

/// Whether a partition that was lost at this time went on from its new primary's copy.
pub fn is_recovery(state: &ClusterState, lost_at_ms: u64) -> bool {
    recoveries(state).contains(&lost_at_ms)
}

/// [`RECOVERIES`] with one more time.
pub fn with_recovery(state: &ClusterState, at_ms: u64) -> String {
    let mut times = recoveries(state);
    times.push(at_ms);
    let kept = times.len().saturating_sub(MOST_RECOVERIES);
    times[kept..].iter().map(u64::to_string).collect::<Vec<_>>().join(",")
}

/// [`DECISIONS`] with one more, and without the oldest that there is no room for.
pub fn with_decision(state: &ClusterState, at_ms: u64, words: &str) -> String {
    let words: String = words.chars().map(|c| if c.is_ascii_graphic() { c } else { ' ' }).collect();
    let line = format!("{at_ms} {words}");
    let mut kept = line[..line.len().min(MOST_DECISION_BYTES)].to_owned();
    for line in state.config().get(DECISIONS).map_or("", String::as_str).lines().rev() {
        if kept.len() + line.len() >= MAX_CONFIG_VALUE_BYTES {
            break;
        }
        kept = format!("{line}\n{kept}");
    }
    kept
}

/// What was decided at this time, by [`DECISIONS`].
pub fn decision(state: &ClusterState, at_ms: u64) -> Option<&str> {
    let mut lines = state.config().get(DECISIONS)?.lines().filter_map(|line| line.split_once(' '));
    lines.find(|(time, _)| time.parse() == Ok(at_ms)).map(|(_, words)| words)
}

/// Whether a member was already down when an operator last decided to go on without the members that were: by a recovery of a
/// region or of the majority, or by accepting a loss.
pub fn is_given_up(state: &ClusterState, member: &Member) -> bool {
    let is_decision = |key: &str| key == DECISIONS || key == predis_raft::GENERATION;
    let mut audit = state.audit().iter().rev();
    let decision = audit.find(|entry| entry.subject.strip_prefix("config ").is_some_and(is_decision));
    !member.is_up() && decision.is_some_and(|decision| decision.at_ms >= member.changed_at_ms)
}

/// Whether copies may be about that nobody waits for, or were until a setting was changed a moment ago.
fn may_be_apart(state: &ClusterState) -> bool {
    home(state).is_some() || copies_elsewhere(state) > 0
}

/// The region in which a partition was at home when it was served last: its primary's seat comes first, and stays when
/// the primary is gone.
pub fn last_region<'a>(state: &'a ClusterState, partition: &PartitionState) -> Option<&'a str> {
    partition.replicas.first().and_then(|node| state.node(*node)).map(|member| member.region.as_str())
}

/// Who could have a copy of a partition that nobody in sync has any more, though nobody waited for it: those that stand
/// elsewhere than at home, or than its last primary did. The home may have been changed while the primary was dying.
pub fn spare_holders<'a>(
    state: &'a ClusterState,
    partition: &'a PartitionState,
) -> impl Iterator<Item = Replica> + 'a {
    let was_served = partition.is_vacant() && partition.epoch.0 > 0;
    let spared = (was_served && may_be_apart(state)).then(|| {
        let (home, last) = (home(state), last_region(state, partition));
        let seated = partition.replicas.iter().filter_map(|node| state.node(*node));
        seated.filter(move |m| m.is_up() && (is_apart(home, m) || is_apart(last, m)))
    });
    spared.into_iter().flatten().map(|member| Replica { node: member.id, incarnation: member.incarnation })
}

/// The partitions that nobody in sync has any more, and somebody may have whom nobody waited for: they wait until it is
/// decided how they go on.
pub fn waiting(state: &ClusterState) -> impl Iterator<Item = &PartitionState> {
    state.partitions().iter().filter(|partition| spare_holders(state, partition).next().is_some())
}
