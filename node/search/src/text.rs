//! Splits text into words, and finds their stems. Text need not be UTF-8.

use frostem::{Algorithm, Stemmer};

/// The languages that have a stemmer.
pub(crate) const LANGUAGES: &[(&str, Algorithm)] = &[
    ("arabic", Algorithm::Arabic),
    ("danish", Algorithm::Danish),
    ("dutch", Algorithm::Dutch),
    ("english", Algorithm::English),
    ("finnish", Algorithm::Finnish),
    ("french", Algorithm::French),
    ("german", Algorithm::German),
    ("greek", Algorithm::Greek),
    ("hungarian", Algorithm::Hungarian),
    ("italian", Algorithm::Italian),
    ("norwegian", Algorithm::Norwegian),
    ("portuguese", Algorithm::Portuguese),
    ("romanian", Algorithm::Romanian),
    ("russian", Algorithm::Russian),
    ("spanish", Algorithm::Spanish),
    ("swedish", Algorithm::Swedish),
    ("turkish", Algorithm::Turkish),
    ("armenian", Algorithm::Armenian),
    ("basque", Algorithm::Basque),
    ("catalan", Algorithm::Catalan),
    ("hindi", Algorithm::Hindi),
    ("indonesian", Algorithm::Indonesian),
    ("irish", Algorithm::Irish),
    ("lithuanian", Algorithm::Lithuanian),
    ("nepali", Algorithm::Nepali),
    ("serbian", Algorithm::Serbian),
    ("tamil", Algorithm::Tamil),
    ("yiddish", Algorithm::Yiddish),
];

/// The first release with search has only this many of them.
pub(crate) const FIRST_LANGUAGES: usize = 17;

/// The words that are not indexed by default, in ascending order. Redis omits the same ones.
const STOP_WORDS: [&str; 33] = [
    "a", "an", "and", "are", "as", "at", "be", "but", "by", "for", "if", "in", "into", "is", "it", "no",
    "not", "of", "on", "or", "such", "that", "the", "their", "then", "there", "these", "they", "this", "to",
    "was", "will", "with",
];

/// The sizes of the words that are stemmed. A longer one is no word of a language, and could take quadratic time.
const STEMMED_BYTES: std::ops::RangeInclusive<usize> = 4..=96;

pub(crate) fn is_default_stop_word(word: &[u8]) -> bool {
    word.len() <= "their".len() && STOP_WORDS.binary_search_by(|stop| stop.as_bytes().cmp(word)).is_ok()
}

pub(crate) fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// Returns the byte that is escaped at the start of `text`. A backslash escapes only punctuation and whitespace.
pub(crate) fn escaped(text: &[u8]) -> Option<u8> {
    match *text {
        [b'\\', byte, ..] if byte.is_ascii_punctuation() || byte.is_ascii_whitespace() => Some(byte),
        _ => None,
    }
}

/// Removes the bytes that are escaped or satisfy `accepts` from the start of `text`, and returns them without the escapes.
pub(crate) fn take_while(text: &mut &[u8], accepts: impl Fn(u8) -> bool) -> Vec<u8> {
    let mut taken = Vec::new();
    loop {
        let (byte, len) = match (escaped(text), text.first()) {
            (Some(byte), _) => (byte, 2),
            (None, Some(&byte)) if accepts(byte) => (byte, 1),
            _ => return taken,
        };
        taken.push(byte);
        *text = &text[len..];
    }
}

/// Iterates over the words of a text, in lower case.
pub(crate) fn words(mut text: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    std::iter::from_fn(move || {
        loop {
            let word = take_while(&mut text, is_word_byte);
            if !word.is_empty() {
                return Some(lowercase(word));
            }
            text.split_off_first()?;
        }
    })
}

/// Replaces backslashes, and the punctuation and spaces beyond ASCII that keyboards produce, with spaces.
pub(crate) fn blank_out_punctuation(text: &[u8]) -> Vec<u8> {
    fn is_punctuation(character: char) -> bool {
        // The joiners at U+200C and U+200D are parts of words.
        character.is_whitespace()
            || matches!(character, '\\' | '¡' | '¿' | '«' | '»' | '´' | '،' | '؛' | '؟' | '।')
            || matches!(character, '\u{2010}'..='\u{205e}' | '\u{3001}'..='\u{3003}' | '\u{3008}'..='\u{3011}')
            || matches!(character, '\u{ff01}'..='\u{ff0f}' | '\u{ff1a}'..='\u{ff20}')
    }
    map_text(text, |text| text.replace(is_punctuation, " "))
}

pub(crate) fn lowercase(mut text: Vec<u8>) -> Vec<u8> {
    if text.is_ascii() {
        text.make_ascii_lowercase();
        return text;
    }
    map_text(&text, str::to_lowercase)
}

/// Changes the parts of a text that are valid UTF-8.
pub(crate) fn map_text(text: &[u8], change: fn(&str) -> String) -> Vec<u8> {
    let mut changed = Vec::with_capacity(text.len());
    for chunk in text.utf8_chunks() {
        changed.extend_from_slice(change(chunk.valid()).as_bytes());
        changed.extend_from_slice(chunk.invalid());
    }
    changed
}

/// Returns the stem of a word in lower case, unless that is the word itself.
pub(crate) fn stem(language: Algorithm, word: &[u8]) -> Option<Vec<u8>> {
    let word = str::from_utf8(word).ok().filter(|word| STEMMED_BYTES.contains(&word.len()))?;
    let stem = Stemmer::new(language).stem(word);
    (stem != word).then(|| stem.as_bytes().to_vec())
}

/// Returns true if at most `edits` insertions, deletions or replacements of a character turn one word into the other.
pub(crate) fn is_within_edits(left: &[char], right: &[char], edits: usize) -> bool {
    if left.len().abs_diff(right.len()) > edits {
        return false;
    }
    let common = left.iter().zip(right).take_while(|(left, right)| left == right).count();
    match (&left[common..], &right[common..]) {
        ([], _) | (_, []) => true,
        _ if edits == 0 => false,
        (left, right) => [(1, 1), (1, 0), (0, 1)].into_iter().any(|(from_left, from_right)| {
            is_within_edits(&left[from_left..], &right[from_right..], edits - 1)
        }),
    }
}
