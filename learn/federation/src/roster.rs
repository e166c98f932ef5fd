//! The parameters on which all participants must agree before a round: the members, the threshold, the noise and the cost exponent.

use std::collections::{BTreeMap, BTreeSet};

use predis_policy::Settings;
use x25519_dalek::{PublicKey, StaticSecret};

use crate::Privacy;

/// With fewer contributions, one participant could derive another's.
const MIN_PARTICIPANTS: usize = 3;

/// Each participant sends a quarter of a megabyte to every other, twice.
const MAX_PARTICIPANTS: usize = 128;

/// Why a round has failed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum FederationError {
    /// A field of the roster, its rule and its value.
    #[error("{0}: must be {1}, got {2}")]
    Invalid(&'static str, String, String),
    /// The key belongs to no participant.
    #[error("this key does not belong to any participant in the roster")]
    Stranger,
    /// This participant's message cannot be decrypted.
    #[error("the message from {0} is corrupt, or belongs to another roster or round")]
    Damaged(String),
    /// The number of participants, and the number that is required.
    #[error("too few participants: {0} took part, but the threshold is {1}")]
    TooFew(usize, usize),
    /// The sum is not a usable model.
    #[error("the aggregated result is not a valid model")]
    NoModel,
    /// The budget is used up.
    #[error(
        "the privacy budget is exhausted: this round would raise epsilon to {spent:.2}, above the \
         budget of {budget}"
    )]
    Spent {
        /// The epsilon with this round.
        spent: f64,
        /// The budget.
        budget: f64,
    },
}

/// A federation.
#[derive(Clone, Debug, PartialEq)]
pub struct Roster {
    /// The names and the X25519 keys. A participant's index is the position of its name.
    pub participants: BTreeMap<String, [u8; 32]>,
    /// The number of participants that must contribute, and that must stay until the sums are exchanged.
    pub threshold: usize,
    /// With `None`, the sum is exact.
    pub privacy: Option<Privacy>,
    /// The cost exponent of the result, which is public by agreement. With `None`, an exact round averages the participants' own.
    pub cost_exponent_percent: Option<u8>,
}

/// Returns the public key of a secret.
pub fn public_key(secret: &[u8; 32]) -> [u8; 32] {
    PublicKey::from(&StaticSecret::from(*secret)).to_bytes()
}

fn ensure(
    holds: bool,
    field: &'static str,
    rule: &str,
    value: impl std::fmt::Debug,
) -> Result<(), FederationError> {
    if holds { Ok(()) } else { Err(FederationError::Invalid(field, rule.to_owned(), format!("{value:?}"))) }
}

impl Roster {
    pub(crate) fn check(&self) -> Result<(), FederationError> {
        let count = self.participants.len();
        ensure(
            (MIN_PARTICIPANTS..=MAX_PARTICIPANTS).contains(&count),
            "participants",
            &format!("{MIN_PARTICIPANTS} to {MAX_PARTICIPANTS}"),
            count,
        )?;
        let mut keys = BTreeSet::new();
        for (name, key) in &self.participants {
            let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
            ensure(
                is_plain && (1..=64).contains(&name.len()),
                "participant name",
                "1 to 64 letters, digits, underscores or hyphens",
                name,
            )?;
            let is_key =
                StaticSecret::from([1; 32]).diffie_hellman(&PublicKey::from(*key)).was_contributory();
            ensure(
                is_key && keys.insert(key),
                "participant",
                "listed with a valid, unique X25519 key",
                name,
            )?;
        }
        // Each participant replies once in a round, so two different sums would need 2 * threshold - count colluding
        // participants.
        let least = MIN_PARTICIPANTS.max(count * 2 / 3 + 1);
        ensure(
            (least..=count).contains(&self.threshold),
            "threshold",
            &format!("{least} to {count}"),
            self.threshold,
        )?;
        let percent = self.cost_exponent_percent.unwrap_or(0);
        ensure(
            Settings::COST_EXPONENT_PERCENTS.contains(&percent),
            "cost_exponent",
            "0 to 2",
            f64::from(percent) / 100.0,
        )?;
        let Some(Privacy { noise, epsilon, delta }) = self.privacy else { return Ok(()) };
        ensure((0.01..=1_000.0).contains(&noise), "noise", "0.01 to 1000", noise)?;
        ensure(epsilon > 0.0 && epsilon <= 500.0, "epsilon", "above 0 and at most 500", epsilon)?;
        ensure((1e-15..=0.01).contains(&delta), "delta", "1e-15 to 0.01", delta)
    }

    /// Returns true if the participants send their cost exponents. With noise they do not: the privacy budget covers only the
    /// table, and the noise of a few participants would exceed the whole range of an exponent.
    pub fn averages_cost_exponents(&self) -> bool {
        self.privacy.is_none() && self.cost_exponent_percent.is_none()
    }

    /// Returns the standard deviation of each participant's noise. The minimum number of contributors together add what is
    /// accounted for.
    pub(crate) fn deviation(&self) -> f64 {
        self.privacy.map_or(0.0, |privacy| privacy.noise / (self.threshold as f64).sqrt())
    }
}
