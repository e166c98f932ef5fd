//! Groups keys into patterns such as `product:*:reviews`, and keeps the origin time of the most expensive ones.

use predis_types::mix64;

use super::Rate;

/// The maximum number of patterns that are tracked.
const MAX_PATTERNS: usize = 64;

/// A longer pattern is cut off, and ends with a wildcard.
const MAX_PATTERN_BYTES: usize = 96;

/// A longer word is taken for an identifier.
const MAX_WORD_BYTES: usize = 32;

/// A pattern is reported only once this many keys have matched it, so that no report names a single key.
const MIN_KEYS: u32 = 8;

/// The number of measurements after which a pattern has a usual cost, and the number that it averages at most.
const MIN_MEASUREMENTS: u32 = 8;
const MAX_MEASUREMENTS: u32 = 256;

/// The priorities are halved after this many misses, so that patterns of earlier workloads make way.
const HALF_LIFE_MISSES: u64 = 1 << 16;

/// A pattern holds application state if more than one of this many new keys is modified later.
const CREATIONS_PER_MODIFICATION: u32 = 16;

/// A pattern is rebuilt on demand if more than one of this many new keys follows a miss of its own.
const CREATIONS_PER_REBUILD: u32 = 16;

/// A pattern holds application state if one of its words begins like one of these.
const STATE_WORDS: [&[u8]; 10] = [
    b"sess",
    b"mwsession",
    b"lock",
    b"redlock",
    b"mutex",
    b"throttl",
    b"ratelimit",
    b"limiter",
    b"nonce",
    b"idempoten",
];

const WILDCARD: u8 = b'*';

/// The misses of the keys that match one pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PatternTime {
    /// The pattern, in which `*` stands for an identifier. It has only ASCII letters and punctuation.
    pub pattern: String,
    /// The number of misses that were measured.
    pub misses: u64,
    /// Their total time.
    pub spent_us: u64,
}

/// The hash of a pattern's text.
pub(super) type PatternId = u64;

/// What a key has in common with others.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyShape {
    pub(super) pattern: PatternId,
    /// The pattern's position in [`Patterns`]. It is valid until the next key is looked up.
    index: usize,
    /// The hash of the first identifier after a word, such as `17` in `page:17:en`.
    pub(super) identifier: Option<u64>,
}

/// Hashes a short text. A collision only merges statistics.
fn hash_of(text: &[u8]) -> u64 {
    text.chunks(8).fold(text.len() as u64, |hash, chunk| {
        mix64(chunk.iter().fold(hash, |word, byte| word.rotate_left(8) ^ u64::from(*byte)))
    })
}

/// Writes the pattern of `key` to `out`, and returns the first identifier that follows a word.
///
/// A segment that looks like an identifier becomes a wildcard. So does the last one, unless an identifier has followed a word:
/// `user:alice` and `user:bob` have the same pattern, but `user:7:cart` and `user:7:orders` do not.
pub fn write_pattern<'k>(key: &'k [u8], out: &mut Vec<u8>) -> Option<&'k [u8]> {
    out.clear();
    let mut has_word = false;
    let mut identifier = None;
    let mut rest = key;
    loop {
        let end = rest.iter().position(|byte| b":/|{}".contains(byte)).unwrap_or(rest.len());
        let segment = &rest[..end];
        let word = leading_word(segment);
        let is_identifier = word.len() < segment.len();
        if end == rest.len() && !is_identifier && identifier.is_none() && !segment.is_empty() {
            out.push(WILDCARD);
            return has_word.then_some(segment);
        }
        if out.len() + word.len() + 2 >= MAX_PATTERN_BYTES {
            out.push(WILDCARD);
            return identifier;
        }
        out.extend_from_slice(word);
        out.extend(is_identifier.then_some(WILDCARD));
        has_word |= !word.is_empty();
        if is_identifier && has_word && identifier.is_none() {
            identifier = segment[word.len()..].split(|byte| *byte == b'.').next();
        }
        let Some((separator, after)) = rest[end..].split_first() else { return identifier };
        out.push(*separator);
        rest = after;
    }
}

/// Returns the beginning of a segment that is not part of an identifier, such as `user_` of `user_17`.
fn leading_word(segment: &[u8]) -> &[u8] {
    let is_joiner = |byte: &u8| b"._-".contains(byte);
    if !segment.iter().all(|byte| byte.is_ascii_alphanumeric() || is_joiner(byte)) {
        return &[];
    }
    let is_word = |part: &&[u8]| part.len() <= MAX_WORD_BYTES && !part.iter().any(u8::is_ascii_digit);
    &segment[..segment.split_inclusive(is_joiner).take_while(is_word).map(<[u8]>::len).sum()]
}

fn names_state(pattern: &[u8]) -> bool {
    let begins_with = |word: &[u8], start: &[u8]| {
        word.get(..start.len()).is_some_and(|own| own.eq_ignore_ascii_case(start))
    };
    pattern
        .split(|byte| !byte.is_ascii_alphabetic())
        .any(|word| STATE_WORDS.iter().any(|start| begins_with(word, start)))
}

/// What is known about one pattern.
#[derive(Debug, Default)]
pub(super) struct Pattern {
    id: PatternId,
    text: Vec<u8>,
    names_state: bool,
    misses: u64,
    spent_us: u64,
    /// The recent origin time, plus that of the pattern that this one displaced.
    priority: u64,
    /// Each key sets one bit, by its hash.
    keys: u64,
    /// The mean and the variance of the binary logarithms of the recent costs in microseconds, and their number.
    usual_octaves: f32,
    variance: f32,
    measurements: u32,
    /// How often a new key follows a miss of its own, and how often it is modified later.
    rebuilds: Rate,
    modifications: Rate,
    /// How often a rebuild is followed by the write of a much larger key, and the pattern of the last such key.
    leads: Rate,
    result: Option<PatternId>,
    /// How often a rebuild on a shared connection is linked to one of another family that encloses it.
    nestings: Rate,
    /// Whether a key has been written as the result of an index key's rebuild.
    pub(super) has_index: bool,
}

impl Pattern {
    /// Returns the binary logarithm of the usual cost in microseconds, if enough misses have been measured.
    pub(super) fn usual_octaves(&self) -> Option<f32> {
        (self.measurements >= MIN_MEASUREMENTS).then_some(self.usual_octaves)
    }

    /// Returns the highest cost that is still usual, which is two standard deviations above the mean, or 0 if that is unknown.
    pub(super) fn highest_usual_us(&self) -> u64 {
        self.usual_octaves().map_or(0, |octaves| (octaves + 2.0 * self.variance.sqrt()).exp2() as u64)
    }

    /// Moves the usual cost towards a measurement that can be trusted.
    pub(super) fn learn(&mut self, octaves: f32) {
        self.measurements = (self.measurements + 1).min(MAX_MEASUREMENTS);
        let rate = 1.0 / self.measurements as f32;
        let deviation = octaves - self.usual_octaves;
        self.usual_octaves += rate * deviation;
        self.variance = (1.0 - rate) * (self.variance + rate * deviation * deviation);
    }

    /// Counts a new key, which has either been missed itself, or is written in the burst of another key's rebuild.
    pub(super) fn note_creation(&mut self, was_missed: bool) {
        self.rebuilds.add(was_missed);
        self.modifications.add(false);
    }

    /// Counts a rebuild by a client of this node, after which [`Patterns::note_index`] may be called.
    pub(super) fn note_rebuild(&mut self) {
        self.leads.add(false);
    }

    /// Counts a rebuild on a connection that threads share, after which [`Pattern::note_nested`] may be called.
    pub(super) fn note_pooled_rebuild(&mut self) {
        self.nestings.add(false);
    }

    /// Records that this many rebuilds have turned out to be enclosed by the one that they are linked to.
    pub(super) fn note_nested(&mut self, rebuilds: u16) {
        self.nestings.add_events(rebuilds);
    }

    /// Returns true if the rebuilds are linked to enclosing ones more often than chance explains.
    pub(super) fn is_usually_nested(&self) -> bool {
        self.nestings.is_usual()
    }

    /// Counts the first change of a key after its creation.
    pub(super) fn note_modification(&mut self) {
        self.modifications.add_events(1);
    }

    /// Returns true if the keys are named like sessions, locks or counters, or are often changed after their creation as those
    /// are. They may begin with a miss too.
    pub(super) fn holds_state(&self) -> bool {
        self.names_state || self.modifications.exceeds(CREATIONS_PER_MODIFICATION)
    }

    /// Returns true if the application computes the keys when it misses them. A pattern without a word may mix all kinds of keys.
    /// A key behind an index is seldom missed itself, because its index is missed first.
    pub(super) fn is_rebuilt_on_demand(&self) -> bool {
        self.measurements >= MIN_MEASUREMENTS
            && (self.has_index || self.rebuilds.exceeds(CREATIONS_PER_REBUILD))
            && !self.holds_state()
            && self.text.iter().any(u8::is_ascii_alphabetic)
    }

    /// Returns true if the keys only lead to others that hold the results, as the header keys of Django's `cache_page` do.
    pub(super) fn is_index(&self) -> bool {
        self.leads.exceeds(2)
    }

    /// Returns what an index pattern has in common with that of its results. Rebuilds of one family are never nested.
    pub(super) fn family(&self) -> PatternId {
        self.result.filter(|_| self.is_index()).unwrap_or(self.id)
    }

    /// Counts a miss of the key with this hash that took `cost_us`, of which `spent_us` are attributed to this pattern.
    pub(super) fn count(&mut self, hash: u64, spent_us: u64, cost_us: u64) {
        self.misses += 1;
        self.spent_us += spent_us;
        self.keys |= 1 << (hash % 64);
        self.keep(cost_us);
    }

    /// Makes the pattern less likely to be displaced, after a rebuild that took `cost_us`.
    pub(super) fn keep(&mut self, cost_us: u64) {
        self.priority += cost_us;
    }
}

/// The patterns with the most origin time, by the Space-Saving algorithm (Metwally, Agrawal, El Abbadi, ICDT 2005).
#[derive(Debug, Default)]
pub(super) struct Patterns {
    patterns: Vec<Pattern>,
    scratch: Vec<u8>,
    lookups: u64,
}

impl Patterns {
    /// Looks up a key's pattern. If the table is full, a new pattern displaces the one with the lowest priority.
    pub(super) fn shape_of(&mut self, key: &[u8]) -> KeyShape {
        self.lookups += 1;
        if self.lookups.is_multiple_of(HALF_LIFE_MISSES) {
            self.patterns.iter_mut().for_each(|pattern| pattern.priority /= 2);
        }
        let identifier = write_pattern(key, &mut self.scratch).map(hash_of);
        let id = hash_of(&self.scratch);
        let index = self.patterns.iter().position(|pattern| pattern.id == id).unwrap_or_else(|| self.add(id));
        KeyShape { pattern: id, index, identifier }
    }

    fn add(&mut self, id: PatternId) -> usize {
        let mut new = Pattern {
            id,
            text: self.scratch.clone(),
            names_state: names_state(&self.scratch),
            ..Pattern::default()
        };
        if self.patterns.len() == MAX_PATTERNS
            && let Some(lowest) = (0..MAX_PATTERNS).min_by_key(|index| self.patterns[*index].priority)
        {
            new.priority = self.patterns.swap_remove(lowest).priority;
        }
        self.patterns.push(new);
        self.patterns.len() - 1
    }

    /// Returns the pattern of the key that was looked up last.
    pub(super) fn get(&mut self, shape: KeyShape) -> &mut Pattern {
        &mut self.patterns[shape.index]
    }

    /// Returns a pattern, unless it has been displaced.
    pub(super) fn find(&mut self, id: PatternId) -> Option<&mut Pattern> {
        self.patterns.iter_mut().find(|pattern| pattern.id == id)
    }

    /// Records that a rebuild of a key with this pattern was followed by the write of a much larger key.
    pub(super) fn note_index(&mut self, id: PatternId, result: PatternId) {
        if let Some(pattern) = self.find(id) {
            pattern.leads.add_events(1);
            pattern.result = Some(result);
        }
    }

    /// Returns at most `limit` patterns, those with the most recent origin time first.
    pub(super) fn most_expensive(&self, limit: usize) -> Vec<PatternTime> {
        let mut shared: Vec<&Pattern> = self
            .patterns
            .iter()
            .filter(|pattern| pattern.keys.count_ones() >= MIN_KEYS && !pattern.is_index())
            .collect();
        shared.sort_by_key(|pattern| std::cmp::Reverse(pattern.priority.min(pattern.spent_us)));
        let time = |pattern: &Pattern| PatternTime {
            pattern: String::from_utf8_lossy(&pattern.text).into_owned(),
            misses: pattern.misses,
            spent_us: pattern.spent_us,
        };
        shared.into_iter().take(limit).map(time).collect()
    }
}
