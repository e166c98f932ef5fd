//! Mutates what a server sends to its replica. Every input must end in an error, without a panic or a hang.
//!
//! It runs a few hundred cases, or as many as fit into `PREDIS_FUZZ_SECONDS`.

use crate::{Error, Feed, Interpreter, Link, Position, Resync};
use predis_types::{Rng, SplitMix64};
use std::{
    io::Cursor,
    time::{Duration, Instant},
};

const CASES: u64 = 500;

const REPLIES: &str = "+OK\r\n+OK\r\n-ERR unknown\r\n\n";
const SYNCS: [&str; 3] = [
    "+FULLRESYNC id 7\r\n\n$9\r\nREDIS0009",
    "+FULLRESYNC id 9223372036854775807\r\n$EOF:0123456789012345678901234567890123456789\r\nREDIS00090123456789012345678901234567890123456789",
    "+CONTINUE other\r\n",
];
const COMMANDS: &str = "*2\r\n$6\r\nSELECT\r\n$1\r\n3\r\n*1\r\n$5\r\nMULTI\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$0\r\n\r\n\
    *1\r\n$4\r\nEXEC\r\n*3\r\n$7\r\nPUBLISH\r\n$1\r\nc\r\n$1\r\nm\r\n*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n";
const PIECES: [&str; 14] =
    ["", "\0", "\r\n", "\n", "*", "$", "%", ">", "*0\r\n", "*1\r\n", "-1", "2147483647", "17179869184", " "];

/// Follows a server that sends `input` and then closes the connection. `steps` receives what the commands ask for.
async fn follow(input: Vec<u8>, steps: &mut Vec<crate::Step>) -> Result<!, Error> {
    let mut link =
        Link::new(Box::new(tokio::io::join(Cursor::new(input), tokio::io::sink())), Duration::from_secs(60));
    let position = match link.psync(Some(&Position { id: "id".to_owned(), offset: 5 }), 0).await? {
        Resync::Partial(position) => position,
        Resync::Full(position) => {
            let mut download = link.download().await?;
            while download.next().await?.is_some() {}
            position
        }
    };
    let mut feed = Feed::begin(link, position.offset, 1 << 20);
    let mut interpreter = Interpreter::default();
    for _ in 0..1000 {
        for args in feed.batch(u64::MAX).await? {
            interpreter.push(args, steps).map_err(Error::Protocol)?;
        }
    }
    panic!("the feed neither advances nor fails");
}

#[tokio::test]
async fn fuzz_replication_streams() {
    let duration =
        std::env::var("PREDIS_FUZZ_SECONDS").ok().map(|text| Duration::from_secs(text.parse().unwrap()));
    let began = Instant::now();
    let mut with_steps = 0;
    let mut cases = 0;
    while duration.map_or(cases < CASES, |duration| began.elapsed() < duration) {
        let mut rng = SplitMix64::new(cases);
        let mut below = |bound: usize| rng.below(bound as u64) as usize;
        let mut input = [REPLIES, SYNCS[below(3)], COMMANDS].concat().into_bytes();
        for _ in 0..below(4) {
            let at = below(input.len());
            let end = input.len().min(at + below(3));
            let piece =
                if below(3) == 0 { vec![below(256) as u8] } else { PIECES[below(PIECES.len())].into() };
            input.splice(at..end, piece.repeat([1, 1, 1, 300][below(4)]));
        }
        let mut steps = Vec::new();
        let Err(error) = follow(input, &mut steps).await;
        assert!(!error.to_string().contains(char::is_control), "seed {cases}: {error:?}");
        with_steps += u64::from(!steps.is_empty());
        cases += 1;
    }
    println!("{with_steps} of {cases} streams had commands");
    assert!(with_steps > cases / 10);
}
