//! One participant's part in one round.
//!
//! ```text
//!   a message:  | salt 32 | a number for each cell | tag 16 | [ the cost exponent 8 | tag 16 ]
//! ```
//! Each section is encrypted with ChaCha20-Poly1305. The key is derived by HKDF from the salt, the X25519 secret of the sender and the
//! receiver, and the round's parameters. So a relay can neither read nor forge a message, nor replay it in another round.
//!
//! The exponent has a section of its own, because older releases read only the first and can so take part in the same round. It is
//! added up only if all contributors have sent it. A relay that cuts it off can thus withhold the sum, but not obtain a second one.

use std::collections::{BTreeMap, BTreeSet};

use predis_policy::{Model, Settings};
use predis_types::Rng;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce};
use ring::hkdf::{HKDF_SHA256, Salt};
use x25519_dalek::{PublicKey, StaticSecret};

use crate::{FederationError, Roster, counts, public_key, shares};

const SALT_BYTES: usize = 32;

const TAG_BYTES: usize = 16;
const TABLE_BYTES: usize = 8 * Model::BYTES + TAG_BYTES;
const EXPONENT_BYTES: usize = 8 + TAG_BYTES;

/// The maximum length of a message.
pub const MESSAGE_BYTES: usize = SALT_BYTES + TABLE_BYTES + EXPONENT_BYTES;

/// The sections of a message. A key encrypts only one message, so a section's number can be its nonce.
#[derive(Clone, Copy)]
enum Section {
    Table = 0,
    Exponent = 1,
}

impl Section {
    fn nonce(self) -> Nonce {
        Nonce::assume_unique_for_key([self as u8; 12])
    }

    fn seal(self, key: &LessSafeKey, numbers: &[u64]) -> Vec<u8> {
        let mut body: Vec<u8> = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
        key.seal_in_place_append_tag(self.nonce(), Aad::empty(), &mut body).expect("a message is short");
        body
    }

    fn open(self, key: &LessSafeKey, sealed: &[u8]) -> Option<Vec<u64>> {
        let mut body = sealed.to_vec();
        let numbers = key.open_in_place(self.nonce(), Aad::empty(), &mut body).ok()?;
        Some(numbers.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect())
    }
}

/// The content of a message: a share of one model, or the sum of such shares.
#[derive(Clone)]
struct Share {
    table: Vec<u64>,
    exponent: Option<u64>,
}

/// The result of a round.
#[derive(Clone, Debug)]
pub struct Average {
    /// The mean of the tables, with the roster's cost exponent or else the mean one.
    pub model: Model,
    /// False if the exponent is 0 because it is unknown: the round has noise, or a participant did not send its exponent.
    pub has_cost_exponent: bool,
}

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
        let (threshold, holders) = (self.roster.threshold, self.roster.participants.len());
        let tables = shares::split(&contribution, threshold, holders, rng);
        let exponents =
            shares::split(&[model.settings().cost_exponent_percent.into()], threshold, holders, rng);
        let shares = tables.into_iter().zip(exponents).map(|(table, exponent)| Share {
            table,
            exponent: self.roster.averages_cost_exponents().then_some(exponent[0]),
        });
        self.seal(shares, &BTreeSet::new(), rng)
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
        let mut sum = Share { table: vec![0; Model::BYTES], exponent: Some(0) };
        for (from, message) in shares {
            let (_, share) = self
                .open(from, message, &BTreeSet::new())
                .ok_or_else(|| FederationError::Damaged(from.clone()))?;
            sum.table.iter_mut().zip(share.table).for_each(|(sum, part)| *sum = shares::add(*sum, part));
            sum.exponent = sum.exponent.zip(share.exponent).map(|(sum, part)| shares::add(sum, part));
        }
        Ok(self.seal(std::iter::repeat(sum), &shares.keys().cloned().collect(), rng))
    }

    /// Returns the mean of the contributors' models, from the sums of the remaining participants. A damaged sum is ignored.
    ///
    /// # Errors
    /// Returns an error if too few sums are left.
    pub fn finish(
        &self,
        contributors: &BTreeSet<String>,
        sums: &Messages,
    ) -> Result<Average, FederationError> {
        self.ensure_enough(contributors.len())?;
        let sums: Vec<_> =
            sums.iter().filter_map(|(from, message)| self.open(from, message, contributors)).collect();
        self.ensure_enough(sums.len())?;
        let exponent =
            self.roster.cost_exponent_percent.or_else(|| self.mean_exponent(&sums, contributors.len()));
        let tables: Vec<_> =
            sums.into_iter().take(self.roster.threshold).map(|(from, sum)| (from, sum.table)).collect();
        let table = counts::mean(&shares::join(&tables), contributors.len(), self.roster.deviation())
            .ok_or(FederationError::NoModel)?;
        let settings = Settings { cost_exponent_percent: exponent.unwrap_or(0), ..Settings::DEFAULT };
        Ok(Average { model: table.with_settings(settings), has_cost_exponent: exponent.is_some() })
    }

    /// Returns the mean of the contributors' cost exponents in percent, if enough sums have it and it is valid.
    fn mean_exponent(&self, sums: &[(usize, Share)], contributors: usize) -> Option<u8> {
        let sums: Vec<_> = sums.iter().filter_map(|(from, sum)| Some((*from, vec![sum.exponent?]))).collect();
        let sum = shares::join(sums.get(..self.roster.threshold)?)[0];
        let mean = u8::try_from((sum as f64 / contributors as f64).round() as i64).ok()?;
        Settings::COST_EXPONENT_PERCENTS.contains(&mean).then_some(mean)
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
        terms.extend(self.roster.cost_exponent_percent.iter().flat_map(|percent| [b' ', *percent]));
        for (name, key) in participants {
            terms.extend([&[u8::from(contributors.contains(name))], &key[..], name.as_bytes()].concat());
        }
        let shared = Salt::new(HKDF_SHA256, salt)
            .extract(self.secret.diffie_hellman(&PublicKey::from(*other)).as_bytes());
        LessSafeKey::new(shared.expand(&[&terms], &CHACHA20_POLY1305).expect("a key is short").into())
    }

    fn seal(
        &self,
        each: impl Iterator<Item = Share>,
        contributors: &BTreeSet<String>,
        rng: &mut dyn Rng,
    ) -> Messages {
        let sealed = self.roster.participants.iter().zip(each).map(|((to, key), share)| {
            let salt: Vec<u8> = (0..SALT_BYTES / 8).flat_map(|_| rng.next_u64().to_le_bytes()).collect();
            let key = self.key(key, self.name, contributors, &salt);
            let exponent = share.exponent.map(|exponent| Section::Exponent.seal(&key, &[exponent]));
            (
                to.clone(),
                [salt, Section::Table.seal(&key, &share.table), exponent.unwrap_or_default()].concat(),
            )
        });
        sealed.collect()
    }

    /// Decrypts a message, and returns the sender's index and the content.
    fn open(&self, from: &str, message: &[u8], contributors: &BTreeSet<String>) -> Option<(usize, Share)> {
        let (place, (_, key)) =
            self.roster.participants.iter().enumerate().find(|(_, (name, _))| *name == from)?;
        let (salt, body) = message.split_at_checked(SALT_BYTES)?;
        let (table, exponent) = body.split_at_checked(TABLE_BYTES)?;
        let key = self.key(key, from, contributors, salt);
        let exponent = Section::Exponent.open(&key, exponent).and_then(|numbers| numbers.first().copied());
        Some((place, Share { table: Section::Table.open(&key, table)?, exponent }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Privacy;
    use predis_types::SplitMix64;

    fn roster() -> Roster {
        Roster {
            participants: (1..=7).map(|at| (format!("p{at}"), public_key(&[at; 32]))).collect(),
            threshold: 5,
            privacy: None,
            cost_exponent_percent: None,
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
        let model = last.finish(&contributors, &inbox(&sums, last)).unwrap().model;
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

    /// Runs a round among five with different exponents, in which `relay` may change the first participant's shares. Returns the
    /// exponent of the result if it has one, and the length of a share.
    fn exponent_of_round(roster: &Roster, relay: impl Fn(&mut Vec<u8>)) -> (Option<u8>, usize) {
        let rng = &mut SplitMix64::new(1);
        let rounds = [1, 2, 3, 4, 5].map(|at| Round::new(roster, 7, &[at; 32]).unwrap());
        let mut shares = Vec::new();
        for (round, cost_exponent_percent) in rounds.iter().zip([100, 75, 75, 50, 3]) {
            let model = Model::start().with_settings(Settings { cost_exponent_percent, ..Settings::DEFAULT });
            shares.push((round.name, round.share(&model, rng)));
        }
        shares[0].1.values_mut().for_each(relay);
        let sums =
            rounds.each_ref().map(|round| (round.name, round.add_up(&inbox(&shares, round), rng).unwrap()));
        let contributors = rounds.iter().map(|round| round.name.to_owned()).collect();
        let Average { model, has_cost_exponent } =
            rounds[2].finish(&contributors, &inbox(&sums, &rounds[2])).unwrap();
        (has_cost_exponent.then_some(model.settings().cost_exponent_percent), shares[1].1["p1"].len())
    }

    #[test]
    fn cost_exponents_are_averaged_only_if_all_contributors_send_them() {
        assert_eq!(exponent_of_round(&roster(), |_| {}), (Some(61), MESSAGE_BYTES));
        let as_older_release = |share: &mut Vec<u8>| share.truncate(MESSAGE_BYTES - EXPONENT_BYTES);
        assert_eq!(exponent_of_round(&roster(), as_older_release).0, None);
        assert_eq!(exponent_of_round(&roster(), |share| share[MESSAGE_BYTES - EXPONENT_BYTES] ^= 1).0, None);
    }

    #[test]
    fn a_round_with_noise_sends_no_exponent_and_takes_the_agreed_one() {
        let noisy = Roster { privacy: Some(Privacy { noise: 2.0, epsilon: 8.0, delta: 1e-6 }), ..roster() };
        let agreed = Roster { cost_exponent_percent: Some(90), ..noisy.clone() };
        assert_eq!(exponent_of_round(&noisy, |_| {}), (None, MESSAGE_BYTES - EXPONENT_BYTES));
        assert_eq!(exponent_of_round(&agreed, |_| {}), (Some(90), MESSAGE_BYTES - EXPONENT_BYTES));

        let share = Round::new(&agreed, 1, &[1; 32]).unwrap().share(&Model::start(), &mut SplitMix64::new(1));
        assert!(!Round::new(&noisy, 1, &[2; 32]).unwrap().accepts("p1", &share["p2"]), "the rosters differ");
    }

    #[test]
    fn the_error_names_the_invalid_field_of_a_roster() {
        let refused =
            |roster: Roster, secret| Round::new(&roster, 1, &[secret; 32]).err().unwrap().to_string();
        assert!(refused(roster(), 9).contains("does not belong to any participant"));
        assert_eq!(refused(Roster { threshold: 4, ..roster() }, 1), "threshold: must be 5 to 7, got 4");
        assert!(
            refused(Roster { cost_exponent_percent: Some(201), ..roster() }, 1).starts_with("cost_exponent")
        );
        for (name, key) in [("../x", public_key(&[9; 32])), ("twin", public_key(&[1; 32])), ("zero", [0; 32])]
        {
            let mut roster = roster();
            roster.participants.insert(name.into(), key);
            assert!(refused(roster, 1).contains(name));
        }
    }
}
