//! Mutates append-only files and manifests. Each must be rejected, or converted to a file that can be read back.
//!
//! It runs a few hundred cases, or as many as fit into `PREDIS_FUZZ_SECONDS`.

use super::tests::{convert, resp};
use predis_rdb::{Reader, aof::parse_manifest};
use predis_types::{Rng, SplitMix64};
use std::time::{Duration, Instant};

const CASES: u64 = 300;

const COMMANDS: &str = "SELECT 1;SET s 1 PXAT 99999;SETEX t 5 v;APPEND s 1;SETRANGE s 3 x;INCRBY n 2;PEXPIREAT s 5;\
    RPUSH l a b c;LSET l 1 x;LINSERT l BEFORE a b;LMOVE l m LEFT RIGHT;SADD e 1 a;SREM e 1;ZADD z 1 a 2 b;ZINCRBY z 1 a;\
    HSET h a 1 b 2;HPEXPIREAT h 99999 FIELDS 1 a;HSETEX h PXAT 7 FIELDS 1 c 1;PFADD p a b;PFMERGE q p;XADD x 1-1 f v;\
    XADD x MAXLEN 5 2-1 f v;XGROUP CREATE x g 0 ENTRIESREAD 0;XCLAIM x g c 0 1-1 TIME 5 RETRYCOUNT 1 FORCE JUSTID LASTID 1-1;\
    XGROUP SETID x g 2-1 ENTRIESREAD 2;XSETID x 9-9 ENTRIESADDED 9 MAXDELETEDID 1-0;XDEL x 2-1;MULTI;COPY l k DB 2;\
    RENAME e f;EXEC;MOVE z 3;SWAPDB 1 3;SORT m ALPHA STORE o;FUNCTION LOAD name=a;FUNCTION DELETE a;FLUSHDB";

const WORDS: &str = "0 -1 1 16 99999 9223372036854775807 -9223372036854775808 18446744073709551615-18446744073709551615 nan inf \
    * $ > + - NX FIELDS ABSTTL RESTORE BLPOP XREADGROUP SPOP EVAL DEL FLUSHALL s l e z h x p g";

const MANIFEST: &[u8] =
    b"# note\nfile \"a b.1.base.rdb\" seq 1 type b\nfile a.1.incr.aof seq 1 type h\nfile a.2.incr.aof seq 2 type i startoffset 0\n";

fn pick<T: Copy>(rng: &mut SplitMix64, items: &[T]) -> T {
    items[rng.below(items.len() as u64) as usize]
}

/// Changes arguments, which keeps the framing valid.
fn mutate_commands(rng: &mut SplitMix64, lines: &[&str]) -> Vec<u8> {
    let words: Vec<&str> = WORDS.split(' ').collect();
    let mut commands: Vec<Vec<&str>> = lines.iter().map(|line| line.split(' ').collect()).collect();
    for _ in 0..rng.below(4) {
        let at = rng.below(commands.len() as u64) as usize;
        let args = &mut commands[at];
        let position = rng.below(args.len() as u64) as usize;
        match rng.below(5) {
            0 => args.insert(position, pick(rng, &words)),
            1 => args.truncate(position + 1),
            2 => *args = pick(rng, lines).split(' ').collect(),
            _ => args[position] = pick(rng, &words),
        }
    }
    let lines: Vec<String> = commands.iter().map(|args| args.join(" ")).collect();
    resp(&lines.iter().map(String::as_str).collect::<Vec<_>>())
}

fn mutate_bytes(rng: &mut SplitMix64, bytes: &mut Vec<u8>) {
    let pieces: [&[u8]; 12] =
        [b"", b"\0", b"\r\n", b"*", b"$", b"#", b"-1", b"99999999999", b"\xff", b"\x81", b"/", b"\""];
    for _ in 0..=rng.below(3) {
        let at = rng.below(bytes.len() as u64 + 1) as usize;
        let end = bytes.len().min(at + pick(rng, &[0, 1, 1, 1, 9, 9999]));
        let random = [rng.below(256) as u8];
        let piece = if rng.below(2) == 0 { &random } else { pick(rng, &pieces) };
        bytes.splice(at..end, piece.iter().copied());
    }
}

#[test]
fn fuzz_append_only_files() {
    let duration =
        std::env::var("PREDIS_FUZZ_SECONDS").ok().map(|text| Duration::from_secs(text.parse().unwrap()));
    let lines: Vec<&str> = COMMANDS.split(';').collect();
    let (mut base, _) = convert(&[&resp(&[&["SELECT 5"], &lines[1..27]].concat())]).unwrap();
    // A checksum of zero is not verified, so mutations get past it.
    base.iter_mut().rev().take(8).for_each(|byte| *byte = 0);
    let began = Instant::now();
    let mut accepted = 0;
    let cases =
        (0..).take_while(|seed| duration.map_or(*seed < CASES, |duration| began.elapsed() < duration));
    let cases = cases.inspect(|seed| {
        let rng = &mut SplitMix64::new(*seed);
        let mut manifest = MANIFEST.to_vec();
        mutate_bytes(rng, &mut manifest);
        let names = parse_manifest(&manifest).unwrap_or_default();
        assert!(names.iter().all(|name| !name.contains('/') && name != ".."), "seed {seed}");

        let mut file = [base.clone(), mutate_commands(rng, &lines)].concat();
        if rng.below(2) == 0 {
            mutate_bytes(rng, &mut file);
        }
        if let Ok((rdb, _)) = convert(&[&file]) {
            accepted += 1;
            assert!(
                convert(&[&rdb]).is_ok() && Reader::open(&rdb[..]).unwrap().all(|record| record.is_ok()),
                "seed {seed}"
            );
        }
    });
    let cases = cases.count();
    println!("{accepted} of {cases} files were accepted");
    assert!(accepted > cases / 10 && accepted < cases);
}
