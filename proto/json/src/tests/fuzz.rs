//! Mutates documents and paths. Each test runs some thousand cases, or as many as fit into `PREDIS_FUZZ_SECONDS`.

use super::execute;
use crate::parse;
use predis_types::{Rng, SplitMix64};
use std::time::{Duration, Instant};

const CASES: u64 = 30_000;

const DOCUMENTS: [&str; 5] = [
    r#"{"a":[1,2.5,{"a":"x]\"","b":[[],[true]]}],"b":{"a":{"a":null},"é":-0.001},"c":"\u0001\\"}"#,
    r#"[[1,[2,3],4],{"a":1,"b":2},"a,b",false,1e-7,18446744073709551615]"#,
    r#"{"a":null,"b":{"c":{"d":null}}}"#,
    r#""text""#,
    "-12.0625",
];
const DOCUMENT_PIECES: &str = r#"{ } [ ] , : " \ \u00 \ud83d \ude00 \/ - . 0 00000 e E+ 9 "a":1, null é"#;

const PATHS: [&str; 10] = [
    "$",
    ".a[2].b",
    "$..*",
    "$..a",
    "$..[0,-1,0]",
    "$.*[1:-1:2]",
    r#"$['b',"a"].*"#,
    "$..[?(@.a == $.b.a || (@ >= 1.5 && @ != 'x'))]",
    "$[?@..[?(@ =~ '^[a-x]+')]]",
    "b.é",
];
const PATH_PIECES: &str =
    r#"$ @ . .. * [ ] ( ) ? , : ' " \ - 0 99999999999999999999 && || == =~ < a [*] [0] .a null"#;

/// `V` stands for a value, and `N` for an integer.
const COMMANDS: &str = "get,get $..a INDENT V,get FORMAT EXPAND,resp,type,objkeys,objlen,strlen,arrlen,arrindex V N N,set V,\
    set V NX,set V FPHA BF16,merge V,del,clear,numincrby N,nummultby V,numpowby N,toggle,strappend V,arrappend V V,\
    arrinsert N V,arrpop N,arrtrim N N";
const INTEGERS: [&str; 7] = ["0", "1", "2", "-1", "-2", "9223372036854775807", "-9223372036854775808"];

struct Fuzzer(SplitMix64);

impl Fuzzer {
    /// Runs cases, which return true if their input was valid. Enough of them must be, or they would test little.
    fn run(case: impl Fn(&mut Fuzzer) -> bool) {
        let duration =
            std::env::var("PREDIS_FUZZ_SECONDS").ok().map(|text| Duration::from_secs(text.parse().unwrap()));
        let began = Instant::now();
        let mut cases = 0;
        let mut valid = 0;
        while duration.map_or(cases < CASES, |duration| began.elapsed() < duration) {
            valid += u64::from(case(&mut Fuzzer(SplitMix64::new(cases))));
            cases += 1;
        }
        eprintln!("{valid} of {cases} cases were valid");
        assert!(valid > cases / 10);
    }

    fn below(&mut self, bound: usize) -> usize {
        self.0.below(bound as u64) as usize
    }

    fn pick<'a>(&mut self, choices: impl IntoIterator<Item = &'a str>) -> &'a str {
        let choices = Vec::from_iter(choices);
        choices[self.below(choices.len())]
    }

    fn mutated(&mut self, samples: &[&str], pieces: &str) -> Vec<u8> {
        let mut text = Vec::from(samples[self.below(samples.len())]);
        for _ in 0..self.below(4) {
            let at = self.below(text.len() + 1);
            let end = text.len().min(at + self.below(3));
            let piece = match self.below(8) {
                0 => vec![self.below(256) as u8],
                1 => b" ".repeat(self.below(2)),
                _ => self.pick(pieces.split(' ')).repeat(if self.below(100) == 0 { 200 } else { 1 }).into(),
            };
            text.splice(at..end, piece);
        }
        text
    }

    fn execute_any(&mut self, document: &mut Option<Vec<u8>>, path: &[u8]) -> bool {
        let mut words = self.pick(COMMANDS.split(',')).split(' ');
        let name = words.next().unwrap();
        let rest = words.map(|word| match word {
            "V" => self.pick(DOCUMENTS),
            "N" => self.pick(INTEGERS),
            word => word,
        });
        let args: Vec<&[u8]> = std::iter::once(path).chain(rest.map(str::as_bytes)).collect();
        execute(document, name, &args).is_ok()
    }
}

/// Compares with a tolerance for floats, because `serde_json` may round their last digit wrongly.
fn is_same(left: &serde_json::Value, right: &serde_json::Value) -> bool {
    use serde_json::Value::{Array, Object};
    match (left, right) {
        (Array(left), Array(right)) => {
            left.len() == right.len() && left.iter().zip(right).all(|(left, right)| is_same(left, right))
        }
        (Object(left), Object(right)) => {
            left.keys().eq(right.keys()) && left.iter().all(|(name, value)| is_same(value, &right[name]))
        }
        _ if left.is_f64() && right.is_f64() => {
            left.as_f64().unwrap().to_bits().abs_diff(right.as_f64().unwrap().to_bits()) <= 8
        }
        _ => left == right,
    }
}

#[test]
fn fuzz_documents_against_serde_json() {
    Fuzzer::run(|fuzzer| {
        let text = fuzzer.mutated(&DOCUMENTS, DOCUMENT_PIECES);
        // A damaged backup can store any text, and commands must not panic on it.
        let path = fuzzer.pick(PATHS);
        fuzzer.execute_any(&mut Some(text.clone()), path.as_bytes());

        let expected = serde_json::from_slice(&text).ok();
        assert_eq!(parse(&text).is_ok(), expected.is_some(), "{}", text.escape_ascii());
        let Some(expected) = expected else { return false };
        let canonical = parse(&text).unwrap();
        assert_eq!(parse(&canonical).unwrap(), canonical);
        assert!(is_same(&serde_json::from_slice(&canonical).unwrap(), &expected), "{}", text.escape_ascii());
        true
    });
}

#[test]
fn fuzz_paths_and_commands_keep_documents_canonical() {
    Fuzzer::run(|fuzzer| {
        let mut document = Some(fuzzer.pick(DOCUMENTS).into());
        let path = fuzzer.mutated(&PATHS, PATH_PIECES);
        (0..2).all(|_| {
            let is_valid = fuzzer.execute_any(&mut document, &path);
            if let Some(text) = &document {
                assert_eq!(
                    parse(text).as_deref(),
                    Ok(&text[..]),
                    "{} left {}",
                    path.escape_ascii(),
                    text.escape_ascii()
                );
            }
            is_valid
        })
    });
}
