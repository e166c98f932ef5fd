//! LCS: the longest common subsequence of two strings.

use bytes::Bytes;
use predis_resp::Reply;

use super::{integer, length};
use crate::error::CommandError;
use crate::request::{Key, Request};
use crate::store::Store;

/// How many pairs of bytes are compared at most: the partition is locked for as long as it takes, some 20 ms.
const MOST_PAIRS: usize = 4 << 20;

/// What is asked for besides the subsequence itself.
#[derive(Default)]
struct Options {
    len: bool,
    idx: bool,
    with_match_len: bool,
    min_match_len: i64,
}

impl Options {
    fn parse(options: &[&[u8]]) -> Result<Options, CommandError> {
        let mut parsed = Options::default();
        let mut rest = options.iter();
        while let Some(option) = rest.next() {
            let is = |name: &[u8]| option.eq_ignore_ascii_case(name);
            if is(b"LEN") {
                parsed.len = true;
            } else if is(b"IDX") {
                parsed.idx = true;
            } else if is(b"WITHMATCHLEN") {
                parsed.with_match_len = true;
            } else if is(b"MINMATCHLEN") {
                parsed.min_match_len = integer(rest.next().ok_or(CommandError::Syntax)?)?;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(parsed)
    }
}

/// Bytes that both strings have one behind the other: where they end in each, and how many they are.
struct Run {
    ends: [usize; 2],
    len: usize,
}

/// The runs that make up a longest common subsequence, the last one first.
fn runs(one: &[u8], other: &[u8]) -> Vec<Run> {
    let width = other.len() + 1;
    // How long it is of the first so many bytes of each.
    let mut lengths = vec![0_u32; (one.len() + 1) * width];
    for (row, byte) in one.iter().enumerate() {
        for (column, same) in other.iter().map(|against| byte == against).enumerate() {
            let (above, at) = (row * width + column, (row + 1) * width + column + 1);
            lengths[at] = if same { lengths[above] + 1 } else { lengths[above + 1].max(lengths[at - 1]) };
        }
    }
    let (mut row, mut column, mut runs, mut is_open) = (one.len(), other.len(), Vec::<Run>::new(), false);
    while row > 0 && column > 0 {
        if one[row - 1] == other[column - 1] {
            match runs.last_mut().filter(|_| is_open) {
                Some(run) => run.len += 1,
                None => runs.push(Run { ends: [row, column], len: 1 }),
            }
            (row, column, is_open) = (row - 1, column - 1, true);
        } else {
            is_open = false;
            if lengths[(row - 1) * width + column] > lengths[row * width + column - 1] {
                row -= 1;
            } else {
                column -= 1;
            }
        }
    }
    runs
}

/// The string of a key, or an empty one.
fn string(store: &mut Store<'_>, key: Key<'_>) -> Result<Bytes, CommandError> {
    let Some(at) = store.read(key) else { return Ok(Bytes::new()) };
    let entry = store.entry(at);
    entry.string().map_err(|_| CommandError::Other("ERR The specified keys must contain string values"))?;
    Ok(entry.to_bytes())
}

/// `LCS key1 key2 [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]`
pub(crate) fn lcs(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let options = Options::parse(&request.args[3..])?;
    if options.len && options.idx {
        return Ok(Reply::error("ERR If you want both the length and indexes, please just use IDX."));
    }
    let other = store.key(request.args[2]);
    let (one, other) = (string(store, request.key())?, string(store, other)?);
    if (one.len() + 1).saturating_mul(other.len() + 1) > MOST_PAIRS {
        return Ok(Reply::error("ERR Insufficient memory, transient memory for LCS exceeds 16 MiB"));
    }
    let runs = runs(&one, &other);
    let total = Reply::Integer(length(runs.iter().map(|run| run.len).sum()));
    if options.len {
        return Ok(total);
    }
    if !options.idx {
        let bytes = runs.iter().rev().flat_map(|run| &one[run.ends[0] - run.len..run.ends[0]]);
        return Ok(Reply::Bulk(bytes.copied().collect()));
    }
    let long_enough = runs.iter().filter(|run| length(run.len) >= options.min_match_len);
    let matches = long_enough.map(|run| {
        let span = |end: usize| Reply::Array([end - run.len, end - 1].map(|at| length(at).into()).to_vec());
        let mut found: Vec<Reply> = run.ends.into_iter().map(span).collect();
        found.extend(options.with_match_len.then(|| length(run.len).into()));
        Reply::Array(found)
    });
    Ok(Reply::Map(vec![
        (Reply::text("matches"), Reply::Array(matches.collect())),
        (Reply::text("len"), total),
    ]))
}
