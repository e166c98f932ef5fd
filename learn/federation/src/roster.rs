//! What all participants must have agreed on before a round: who they are, how many suffice, and how much noise there is.

use std::collections::{BTreeMap, BTreeSet};

use x25519_dalek::{PublicKey, StaticSecret};

use crate::Privacy;

/// With fewer contributions, one of them gives the other away.
const FEWEST: usize = 3;

/// Each sends a quarter of a megabyte to each other, twice.
const MOST: usize = 128;

/// Why a round does not go on.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum FederationError {
    /// A field of the roster, its rule and its value.
    #[error("{0}: must be {1}, got {2}")]
    Invalid(&'static str, String, String),
    /// The key is nobody's.
    #[error("this key does not belong to any participant in the roster")]
    Stranger,
    /// A message of this participant cannot be opened.
    #[error("the message from {0} is corrupt, or belongs to another roster or round")]
    Damaged(String),
    /// So many took part, and so many must.
    #[error("too few participants: {0} took part, but the threshold is {1}")]
    TooFew(usize, usize),
    /// The sum says nothing.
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
        /// The most that it may be.
        budget: f64,
    },
}

/// A federation.
#[derive(Clone, Debug, PartialEq)]
pub struct Roster {
    /// Names and X25519 keys. A participant's place is that of its name among them.
    pub participants: BTreeMap<String, [u8; 32]>,
    /// So many must contribute, and so many must stay until the sums.
    pub threshold: usize,
    /// `None`: the sum is exact.
    pub privacy: Option<Privacy>,
}

/// By what others know the holder of a secret.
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
        ensure((FEWEST..=MOST).contains(&count), "participants", &format!("{FEWEST} to {MOST}"), count)?;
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
        // Each answers once a round: two different sums can be had only with the help of 2 * threshold - count of them.
        let least = FEWEST.max(count * 2 / 3 + 1);
        ensure(
            (least..=count).contains(&self.threshold),
            "threshold",
            &format!("{least} to {count}"),
            self.threshold,
        )?;
        let Some(Privacy { noise, epsilon, delta }) = self.privacy else { return Ok(()) };
        ensure((0.01..=1_000.0).contains(&noise), "noise", "0.01 to 1000", noise)?;
        ensure(epsilon > 0.0 && epsilon <= 500.0, "epsilon", "above 0 and at most 500", epsilon)?;
        ensure((1e-15..=0.01).contains(&delta), "delta", "1e-15 to 0.01", delta)
    }

    /// The deviation of the noise that each adds: the fewest who may contribute make up all that is accounted.
    pub(crate) fn deviation(&self) -> f64 {
        self.privacy.map_or(0.0, |privacy| privacy.noise / (self.threshold as f64).sqrt())
    }
}
