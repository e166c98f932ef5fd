//! The timeouts of elections, leases and replication, and how they grow with the distance between members.

use predis_leader::damping::Damping;
use predis_raft::Timing;
use predis_replica::{LeaseConfig, StreamConfig, SwitchoverConfig};
use std::time::Duration;

/// The number of round trips that are added to the lease duration, so that a lease survives one lost renewal on a slow link.
const LEASE_ROUND_TRIPS: u64 = 8;

/// The timeouts and related constants of the control plane, which must be consistent with each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Profile {
    /// Raft's heartbeat interval and timeouts.
    pub raft: Timing,
    /// The lease duration and the renewal interval.
    pub lease: LeaseConfig,
    /// How long one attempt at a metadata proposal may take.
    pub propose: Duration,
    /// How often the leader's supervisor checks the cluster.
    pub supervise: Duration,
    /// How long a member may be down before another one votes in its place.
    pub replace_voter: Duration,
    /// How long a member that has stopped cleanly stays one, if the cluster does not need it. `None` means for ever.
    pub forget_stopped: Option<Duration>,
    /// The longest round trip between members that the timeouts allow for, beyond about a millisecond.
    pub round_trip: Duration,
    /// The timeouts of switchovers.
    pub switchover: SwitchoverConfig,
    /// The timeouts and buffer limits of replication.
    pub stream: StreamConfig,
    /// How long members that fail repeatedly are quarantined.
    pub damping: Damping,
    /// The number of Raft log entries between two snapshots.
    pub snapshot_every: u64,
}

impl Profile {
    /// Returns the profile for members within about a millisecond of each other.
    pub fn lan() -> Profile {
        Profile {
            raft: Timing::LAN,
            lease: LeaseConfig::default(),
            propose: Duration::from_secs(2),
            supervise: Duration::from_millis(50),
            replace_voter: Duration::from_secs(10),
            forget_stopped: None,
            round_trip: Duration::ZERO,
            switchover: SwitchoverConfig::default(),
            stream: StreamConfig::default(),
            damping: Damping::default(),
            snapshot_every: 1000,
        }
    }

    /// Extends the timeouts for round trips that take up to `round_trip` longer. A node passes the `round-trip-ms` that it
    /// knows at startup, so it uses less than the cluster's value if that is raised later.
    #[must_use]
    pub fn with_round_trip(mut self, round_trip: Duration) -> Profile {
        let us = round_trip.as_micros() as u64;
        // A heartbeat may have to connect first. The heartbeat interval stays the same, so that members which still have
        // shorter timeouts can follow this one during a rolling restart.
        self.raft.reply_timeout += 2 * round_trip;
        // Votes take longer too, so the election timeouts must be spread more widely to avoid split votes.
        self.raft.election_min += 2 * round_trip;
        self.raft.election_max += 3 * round_trip;
        self.raft.connect += 4 * round_trip;
        // A renewal takes one round trip to the leader, where it waits for the rest of one ReadIndex round and all of the next.
        self.lease.renew_every_us += 3 * us;
        self.lease.lease_us += LEASE_ROUND_TRIPS * us;
        self.propose += 20 * round_trip;
        self.round_trip += round_trip;
        self.switchover.hold_us += 2 * us;
        self.switchover.retry_us += 2 * us;
        self.stream.ack_timeout_us += 4 * us;
        self.stream.retry_us += 2 * us;
        self
    }

    /// Returns the lease duration in microseconds for `round_trip` or this profile's round trip, whichever is longer.
    pub fn longest_lease_us(&self, round_trip: Duration) -> u64 {
        let more_us = round_trip.saturating_sub(self.round_trip).as_micros() as u64;
        self.lease.lease_us + LEASE_ROUND_TRIPS * more_us
    }

    /// Returns how long a member must go without hearing from a leader to conclude that there is none. By then, an election
    /// would have finished, and every lease has expired.
    pub fn leaderless_timeout(&self) -> Duration {
        2 * (self.raft.election_max + Duration::from_micros(self.lease.lease_us))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_settings::MAX_ROUND_TRIP_MS;

    #[test]
    fn times_grow_with_the_round_trip_and_keep_their_order() {
        let lan = Profile::lan();
        assert_eq!(lan.with_round_trip(Duration::ZERO), lan);
        for ms in [1, 50, 200, MAX_ROUND_TRIP_MS.into()] {
            let round_trip = Duration::from_millis(ms);
            let far = lan.with_round_trip(round_trip);
            let Profile { raft, lease, .. } = far;
            assert!(
                raft.reply_timeout > 2 * round_trip
                    && raft.reply_timeout + round_trip / 2 < raft.election_min,
                "{ms} ms"
            );
            assert!(raft.heartbeat < lan.raft.election_min, "members with shorter timeouts can follow");
            assert_eq!(lan.longest_lease_us(round_trip), lease.lease_us);
            assert_eq!(far.longest_lease_us(Duration::ZERO), lease.lease_us);
            assert!(raft.election_min < raft.election_max);
            // One renewal may be lost.
            let renewed_us = 2 * lease.renew_every_us + 2 * round_trip.as_micros() as u64;
            assert!(renewed_us < lease.lease_us, "{ms} ms");
        }
    }
}
