//! Groups keys into patterns such as `product:*:reviews`, and keeps the origin time of the most expensive ones.

/// The maximum number of patterns that are tracked.
const MAX_PATTERNS: usize = 64;

/// A longer pattern is cut off, and ends with a wildcard.
const MAX_PATTERN_BYTES: usize = 64;

/// A longer segment is taken for an identifier.
const MAX_WORD_BYTES: usize = 32;

/// A pattern is reported only once this many keys have matched it, so that no report names a single key.
const MIN_KEYS: u32 = 8;

/// The number of measurements after which a pattern has a usual cost, and the number that it averages at most.
const MIN_MEASUREMENTS: u32 = 8;
const MAX_MEASUREMENTS: u32 = 256;

/// The priorities are halved after this many misses, so that patterns of earlier workloads make way.
const HALF_LIFE_MISSES: u64 = 1 << 16;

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

/// Writes the pattern of `key` to `out`.
///
/// A segment that looks like an identifier becomes a wildcard. So does the last one, unless an identifier has followed a word:
/// `user:alice` and `user:bob` have the same pattern, but `user:7:cart` and `user:7:orders` do not.
pub(super) fn write_pattern(key: &[u8], out: &mut Vec<u8>) {
    out.clear();
    let mut has_word = false;
    let mut has_identifier = false;
    let mut rest = key;
    loop {
        let end = rest.iter().position(|byte| b":/|{}".contains(byte)).unwrap_or(rest.len());
        let segment = &rest[..end];
        let word = leading_word(segment);
        let is_identifier = word.len() < segment.len();
        if end == rest.len() && !is_identifier && !has_identifier && !segment.is_empty() {
            return out.push(WILDCARD);
        }
        if out.len() + word.len() + 2 >= MAX_PATTERN_BYTES {
            return out.push(WILDCARD);
        }
        out.extend_from_slice(word);
        out.extend(is_identifier.then_some(WILDCARD));
        has_word |= !word.is_empty();
        has_identifier |= is_identifier && has_word;
        let Some((separator, after)) = rest[end..].split_first() else { return };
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
    let end = match segment.iter().position(u8::is_ascii_digit) {
        Some(digit) => segment[..digit].iter().rposition(is_joiner).map_or(0, |joiner| joiner + 1),
        None => segment.len(),
    };
    if end > MAX_WORD_BYTES { &[] } else { &segment[..end] }
}

/// What is known about one pattern.
#[derive(Debug, Default)]
pub(super) struct Pattern {
    text: Vec<u8>,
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

    /// Counts a miss of the key with this hash.
    pub(super) fn count(&mut self, hash: u64, spent_us: u64) {
        self.misses += 1;
        self.spent_us += spent_us;
        self.priority += spent_us;
        self.keys |= 1 << (hash % 64);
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
    /// Returns the pattern of a key. If the table is full, a new pattern displaces the one with the lowest priority.
    pub(super) fn of_key(&mut self, key: &[u8]) -> &mut Pattern {
        self.lookups += 1;
        if self.lookups.is_multiple_of(HALF_LIFE_MISSES) {
            self.patterns.iter_mut().for_each(|pattern| pattern.priority /= 2);
        }
        write_pattern(key, &mut self.scratch);
        if let Some(index) = self.patterns.iter().position(|pattern| pattern.text == self.scratch) {
            return &mut self.patterns[index];
        }
        let mut new = Pattern { text: self.scratch.clone(), ..Pattern::default() };
        if self.patterns.len() == MAX_PATTERNS
            && let Some(lowest) = (0..MAX_PATTERNS).min_by_key(|index| self.patterns[*index].priority)
        {
            new.priority = self.patterns.swap_remove(lowest).priority;
        }
        self.patterns.push(new);
        self.patterns.last_mut().expect("a pattern was just added")
    }

    /// Returns at most `limit` patterns, those with the most recent origin time first.
    pub(super) fn most_expensive(&self, limit: usize) -> Vec<PatternTime> {
        let mut shared: Vec<&Pattern> =
            self.patterns.iter().filter(|pattern| pattern.keys.count_ones() >= MIN_KEYS).collect();
        shared.sort_by_key(|pattern| std::cmp::Reverse(pattern.priority.min(pattern.spent_us)));
        let time = |pattern: &Pattern| PatternTime {
            pattern: String::from_utf8_lossy(&pattern.text).into_owned(),
            misses: pattern.misses,
            spent_us: pattern.spent_us,
        };
        shared.into_iter().take(limit).map(time).collect()
    }
}
