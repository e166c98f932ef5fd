//! One participant's part in one round.
//!
//! ```text
//!   a message:  | salt 32 | ChaCha20-Poly1305 of a number for each cell | tag 16 |
//! ```
//! Its key is derived by HKDF from the salt, the X25519 secret of the sender and the receiver, and the round's parameters.
//! So a relay can neither read nor forge a message, nor replay it in another round.

use std::collections::{BTreeMap, BTreeSet};

use predis_policy::Model;
use predis_types::Rng;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce};
use ring::hkdf::{HKDF_SHA256, Salt};
use x25519_dalek::{PublicKey, StaticSecret};

use crate::{FederationError, Roster, counts, public_key, shares};

const SALT_BYTES: usize = 32;

/// The length of every message.
pub const MESSAGE_BYTES: usize = SALT_BYTES + 8 * Model::BYTES + 16;

/// Messages, by the name of the receiver or of the sender.
type Messages = BTreeMap<String, Vec<u8>>;

/// One participant's view of a round. It may add up shares only once, because two sums would reveal their difference.
pub struct Round<'a> {
    roster: &'a Roster,
    number: u64,
    secret: StaticSecret,
    name: &'a str,
}

impl<'a> Round<'a> {
    /// Creates the round with this number, for the participant that has `secret`.
    ///
    /// # Errors
    /// Returns an error if the roster is invalid.
    pub fn new(roster: &'a Roster, number: u64, secret: &[u8; 32]) -> Result<Round<'a>, FederationError> {
        roster.check()?;
        let own = public_key(secret);
        let (name, _) =
            roster.participants.iter().find(|(_, key)| **key == own).ok_or(FederationError::Stranger)?;
        Ok(Round { roster, number, secret: StaticSecret::from(*secret), name })
    }

    /// Returns the participant's name.
    pub fn name(&self) -> &'a str {
        self.name
    }

    /// Adds noise to a model, and returns a share of it for each participant.
    pub fn share(&self, model: &Model, rng: &mut dyn Rng) -> Messages {
        let contribution = counts::contribution(model, self.roster.deviation(), rng);
        let shares = shares::split(&contribution, self.roster.threshold, self.roster.participants.len(), rng);
        self.seal(shares.iter(), &BTreeSet::new(), rng)
    }

    /// Returns true if a share is intact, and was made for this roster and round.
    pub fn accepts(&self, from: &str, share: &[u8]) -> bool {
        self.open(from, share, &BTreeSet::new()).is_some()
    }

    /// Returns the sum of the contributors' shares, encrypted for each participant.
    ///
    /// # Errors
    /// Returns an error if there are too few shares, or if one is damaged.
    pub fn add_up(&self, shares: &Messages, rng: &mut dyn Rng) -> Result<Messages, FederationError> {
        self.ensure_enough(shares.len())?;
        let mut sum = vec![0; Model::BYTES];
        for (from, message) in shares {
            let (_, share) = self
                .open(from, message, &BTreeSet::new())
                .ok_or_else(|| FederationError::Damaged(from.clone()))?;
            sum.iter_mut().zip(share).for_each(|(sum, part)| *sum = shares::add(*sum, part));
        }
        Ok(self.seal(std::iter::repeat(&sum), &shares.keys().cloned().collect(), rng))
    }

    /// Returns the mean of the contributors' models, from the sums of the remaining participants. A damaged sum is ignored.
    ///
    /// # Errors
    /// Returns an error if too few sums are left.
    pub fn finish(&self, contributors: &BTreeSet<String>, sums: &Messages) -> Result<Model, FederationError> {
        self.ensure_enough(contributors.len())?;
        let sums = sums.iter().filter_map(|(from, message)| self.open(from, message, contributors));
        let sums: Vec<_> = sums.take(self.roster.threshold).collect();
        self.ensure_enough(sums.len())?;
        counts::mean(&shares::join(&sums), contributors.len(), self.roster.deviation())
            .ok_or(FederationError::NoModel)
    }

    fn ensure_enough(&self, count: usize) -> Result<(), FederationError> {
        if count < self.roster.threshold {
            Err(FederationError::TooFew(count, self.roster.threshold))
        } else {
            Ok(())
        }
    }

    /// Derives the key of one message between this participant and another. For a share, `contributors` is empty.
    fn key(&self, other: &[u8; 32], from: &str, contributors: &BTreeSet<String>, salt: &[u8]) -> LessSafeKey {
        let Roster { participants, threshold, .. } = self.roster;
        let mut terms = format!(
            "predis federation 1 {} {threshold} {} {from}",
            self.number,
            self.roster.deviation().to_bits()
        )
        .into_bytes();
        for (name, key) in participants {
            terms.extend([&[u8::from(contributors.contains(name))], &key[..], name.as_bytes()].concat());
        }
        let shared = Salt::new(HKDF_SHA256, salt)
            .extract(self.secret.diffie_hellman(&PublicKey::from(*other)).as_bytes());
        LessSafeKey::new(shared.expand(&[&terms], &CHACHA20_POLY1305).expect("a key is short").into())
    }

    fn seal<'n>(
        &self,
        each: impl Iterator<Item = &'n Vec<u64>>,
        contributors: &BTreeSet<String>,
        rng: &mut dyn Rng,
    ) -> Messages {
        let sealed = self.roster.participants.iter().zip(each).map(|((to, key), numbers)| {
            let salt: Vec<u8> = (0..SALT_BYTES / 8).flat_map(|_| rng.next_u64().to_le_bytes()).collect();
            let mut body: Vec<u8> = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
            let key = self.key(key, self.name, contributors, &salt);
            key.seal_in_place_append_tag(once(), Aad::empty(), &mut body).expect("a message is short");
            (to.clone(), [salt, body].concat())
        });
        sealed.collect()
    }

    /// Decrypts a message, and returns the sender's index and the numbers.
    fn open(&self, from: &str, message: &[u8], contributors: &BTreeSet<String>) -> Option<(usize, Vec<u64>)> {
        let (place, (_, key)) =
            self.roster.participants.iter().enumerate().find(|(_, (name, _))| *name == from)?;
        let (salt, body) = message.split_at_checked(SALT_BYTES).filter(|_| message.len() == MESSAGE_BYTES)?;
        let mut body = body.to_vec();
        let numbers =
            self.key(key, from, contributors, salt).open_in_place(once(), Aad::empty(), &mut body).ok()?;
        Some((place, numbers.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect()))
    }
}

/// Returns the nonce for a key that is used only once.
fn once() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::SplitMix64;

    fn roster() -> Roster {
        Roster {
            participants: (1..=7).map(|at| (format!("p{at}"), public_key(&[at; 32]))).collect(),
            threshold: 5,
            privacy: None,
        }
    }

    fn inbox(sent: &[(&str, Messages)], of: &Round<'_>) -> Messages {
        sent.iter().map(|(from, messages)| ((*from).to_owned(), messages[of.name].clone())).collect()
    }

    #[test]
    fn a_round_survives_an_absent_participant_and_one_that_leaves() {
        let (roster, rng) = (roster(), &mut SplitMix64::new(1));
        let rounds = [1, 2, 3, 4, 5, 6].map(|at| Round::new(&roster, 7, &[at; 32]).unwrap());
        let only =
            |cell| Model::from_cells((0..Model::BYTES).map(|at| f32::from(at == cell)).collect()).unwrap();
        let shares: Vec<_> =
            rounds.iter().enumerate().map(|(at, round)| (round.name, round.share(&only(at), rng))).collect();
        let sums: Vec<_> = rounds[1..]
            .iter()
            .map(|round| (round.name, round.add_up(&inbox(&shares, round), rng).unwrap()))
            .collect();
        let (last, mut contributors) =
            (&rounds[3], rounds.iter().map(|round| round.name.to_owned()).collect());
        let model = last.finish(&contributors, &inbox(&sums, last)).unwrap();
        assert!(model.cells().enumerate().all(|(at, cell)| (6.0 * cell - f32::from(at < 6)).abs() < 1e-6));

        assert_eq!(
            last.finish(&contributors, &inbox(&sums[1..], last)).err(),
            Some(FederationError::TooFew(4, 5))
        );
        assert_eq!(last.add_up(&inbox(&shares[2..], last), rng), Err(FederationError::TooFew(4, 5)));
        let damaged = Err(FederationError::Damaged("p1".into()));
        assert_eq!(last.add_up(&inbox(&shares, &rounds[2]), rng), damaged, "they are another's");
        assert_eq!(Round::new(&roster, 8, &[4; 32]).unwrap().add_up(&inbox(&shares, last), rng), damaged);
        contributors.pop_first();
        assert!(last.finish(&contributors, &inbox(&sums, last)).is_err(), "the sums are of others");
    }

    #[test]
    fn the_error_names_the_invalid_field_of_a_roster() {
        let refused =
            |roster: Roster, secret| Round::new(&roster, 1, &[secret; 32]).err().unwrap().to_string();
        assert!(refused(roster(), 9).contains("does not belong to any participant"));
        assert_eq!(refused(Roster { threshold: 4, ..roster() }, 1), "threshold: must be 5 to 7, got 4");
        for (name, key) in [("../x", public_key(&[9; 32])), ("twin", public_key(&[1; 32])), ("zero", [0; 32])]
        {
            let mut roster = roster();
            roster.participants.insert(name.into(), key);
            assert!(refused(roster, 1).contains(name));
        }
    }
}
