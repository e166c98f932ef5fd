//! A seeded mutation fuzzer for the frame parser. `PREDIS_FUZZ_SECONDS` makes it run for that long.

use crate::{
    Buffers, Frame, Kind,
    frame::{Decoder, encode},
};
use bytes::{Buf, BufMut, Bytes};
use predis_types::{Rng, SplitMix64, limits::MAX_MESSAGE_BYTES};
use std::time::{Duration, Instant};

fn random_len(rng: &mut SplitMix64, max_bits: u64) -> usize {
    let bits = rng.below(max_bits + 1);
    rng.below(1 << bits) as usize
}

/// Returns random frames, and their encoding.
fn generate(rng: &mut SplitMix64) -> (Vec<Frame>, Vec<u8>) {
    let mut frames = Vec::new();
    let mut output = Buffers::default();
    for _ in 0..=rng.below(8) {
        let kind = Kind::ALL[rng.below(Kind::ALL.len() as u64) as usize];
        let pieces: Vec<Bytes> =
            (0..rng.below(4)).map(|_| vec![rng.next_u64() as u8; random_len(rng, 14)].into()).collect();
        frames.push(Frame { kind, payload: pieces.concat().into() });
        encode(kind, pieces.into_iter().collect(), &mut output);
    }
    let mut encoded = Vec::new();
    while output.has_remaining() {
        let len = (1 + random_len(rng, 15)).min(output.remaining());
        encoded.put((&mut output).take(len));
    }
    (frames, encoded)
}

fn mutate(bytes: &mut Vec<u8>, rng: &mut SplitMix64) {
    for _ in 0..=rng.below(3) {
        let start = random_len(rng, 14).min(bytes.len());
        let end = bytes.len().min(start + 1 + rng.below(8) as usize);
        match rng.below(4) {
            0 => bytes.truncate(start),
            1 => drop(bytes.drain(start..end)),
            2 => bytes[start..end].fill(rng.below(6) as u8),
            _ => bytes[start..end].fill(rng.next_u64() as u8),
        }
    }
}

/// Returns the complete frames of `input`, and whether an invalid header follows them.
fn reference(mut input: &[u8]) -> (Vec<Frame>, bool) {
    let mut frames = Vec::new();
    while let (Ok(len), Ok(number)) = (input.try_get_u32(), input.try_get_u8()) {
        let len = len as usize;
        let kind = Kind::ALL.into_iter().find(|kind| *kind as u8 == number);
        let Some(kind) = kind.filter(|_| len <= MAX_MESSAGE_BYTES) else { return (frames, true) };
        if input.len() < len {
            break;
        }
        frames.push(Frame { kind, payload: input.copy_to_bytes(len) });
    }
    (frames, false)
}

/// Like [`reference`], with the real decoder and reads of random sizes. Some payloads keep the decoder's buffer alive.
fn decode(mut input: &[u8], rng: &mut SplitMix64) -> (Vec<Frame>, bool) {
    let mut decoder = Decoder::default();
    let mut frames = Vec::new();
    loop {
        match decoder.next_frame() {
            Ok(Some(frame)) if rng.below(4) == 0 => frames.push(frame),
            Ok(Some(frame)) => {
                frames.push(Frame { payload: Bytes::copy_from_slice(&frame.payload), ..frame })
            }
            Ok(None) if input.is_empty() => return (frames, false),
            Ok(None) => {
                let mut space = decoder.space(1 + random_len(rng, 15));
                let len = space.remaining_mut().min(input.len());
                space.put((&mut input).take(len));
            }
            Err(_) => return (frames, true),
        }
    }
}

#[test]
fn any_input_in_any_reads_gives_the_frames_of_a_simple_parser() {
    let seconds = std::env::var("PREDIS_FUZZ_SECONDS").map_or(0, |seconds| seconds.parse().unwrap());
    let end = Instant::now() + Duration::from_secs(seconds);
    let mut seed = 0;
    let mut rejected = 0;
    while seed < 2000 || Instant::now() < end {
        let mut rng = SplitMix64::new(seed);
        let (frames, mut input) = generate(&mut rng);
        assert!(decode(&input, &mut rng) == (frames, false), "seed {seed}");
        mutate(&mut input, &mut rng);
        let decoded = decode(&input, &mut rng);
        assert!(decoded == reference(&input), "seed {seed}");
        rejected += u64::from(decoded.1);
        decoded.0.into_iter().for_each(|frame| drop(frame.into_reply().and_then(Frame::decode::<Bytes>)));
        seed += 1;
    }
    println!("{seed} cases, {rejected} with an invalid header");
    assert!(rejected > seed / 10);
}

#[test]
fn the_buffer_is_reused_and_a_huge_frame_has_its_own() {
    let mut decoder = Decoder::default();
    let mut receive = |kind, len| {
        let mut input = Buffers::default();
        encode(kind, Buffers::from_iter([vec![1; len].into()]), &mut input);
        loop {
            if let Some(frame) = decoder.next_frame().unwrap() {
                return frame.payload;
            }
            let mut space = decoder.space(input.remaining());
            let len = space.remaining_mut();
            space.put((&mut input).take(len));
        }
    };
    let start = receive(Kind::Replicate, 100_000).as_ptr();
    for len in [10, 90_000, 100_000] {
        assert_eq!(receive(Kind::Replicate, len).as_ptr(), start);
    }
    assert!(receive(Kind::Replicate, 9 << 20).is_unique());
}
