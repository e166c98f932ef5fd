//! Stores the text of a JSON document as fields, so that an edit replicates only the chunks that it touches.
//!
//! ```text
//!   small:  "" => the whole text
//!   large:  position => chunk, position => chunk, ..., END => ""
//! ```
//! Positions are big-endian numbers with gaps between them, where new chunks fit in. A backup is restored in pieces, and the end
//! marker shows that the last one has arrived.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use predis_json::{Splice, apply, len_after};
use predis_types::packed::{self, Unpack, pack_reserved};

use crate::collection::{Fields, Pair};

/// The maximum size of a chunk.
const CHUNK_BYTES: usize = 8 << 10;

/// Edited text that is shorter than this is merged with a neighbouring chunk.
const MIN_CHUNK_BYTES: usize = CHUNK_BYTES / 4;

/// The largest distance between new positions. It leaves most numbers for appends.
const MAX_GAP: u64 = 1 << 40;

/// The name of the end marker, which comes after every position.
const END: &[u8] = &[0xff; 9];

fn ends_document((name, _): Pair<'_>) -> bool {
    name.is_empty() || name == END
}

/// Returns true unless the document is still being restored.
pub(crate) fn is_complete(fields: Fields<'_>) -> bool {
    fields.len().checked_sub(1).and_then(|last| fields.at(last)).is_some_and(ends_document)
}

/// Returns the text of a document, if it is complete.
pub(crate) fn text(fields: Fields<'_>) -> Option<Cow<'_, [u8]>> {
    match fields.at(0)? {
        ([], whole) => Some(whole.into()),
        _ => is_complete(fields).then(|| concat(fields.iter()).into()),
    }
}

/// Returns the text that a document will have after an edit, if it is complete then.
pub(crate) fn text_after(fields: Fields<'_>, edit: &[u8]) -> Option<Vec<u8>> {
    let mut chunks: BTreeMap<&[u8], Option<&[u8]>> =
        fields.iter().map(|(name, chunk)| (name, Some(chunk))).collect();
    chunks.extend(Unpack(edit));
    let remaining = chunks.iter().filter_map(|(name, chunk)| Some((*name, (*chunk)?)));
    ends_document(remaining.clone().next_back()?).then(|| concat(remaining))
}

fn concat<'a>(fields: impl Iterator<Item = Pair<'a>>) -> Vec<u8> {
    fields.map(|(_, chunk)| chunk).collect::<Vec<_>>().concat()
}

/// Returns the packed fields of a document.
pub(crate) fn pack(text: &[u8]) -> Vec<u8> {
    if text.len() <= CHUNK_BYTES {
        return pack_reserved([(&[][..], Some(text))].into_iter());
    }
    let mut fields = Vec::with_capacity(text.len() + text.len() / 128);
    for (position, chunk) in place(text, 0..u64::MAX) {
        packed::put((&position.to_be_bytes(), Some(chunk)), &mut fields);
    }
    packed::put((END, Some(&[])), &mut fields);
    fields
}

/// Divides text into chunks of equal size, and gives them positions strictly between two others.
fn place(text: &[u8], between: Range<u64>) -> impl Iterator<Item = (u64, &[u8])> {
    let count = text.len().div_ceil(CHUNK_BYTES);
    let gap = ((between.end - between.start) / (count as u64 + 1)).min(MAX_GAP);
    (1..)
        .zip(text.chunks(text.len().div_ceil(count)))
        .map(move |(index, chunk)| (between.start + index * gap, chunk))
}

/// Returns the packed edit that applies splices to a document with this text. Returns `None` if the document is small before or
/// afterwards, and has to be replaced.
pub(super) fn edit(fields: Fields<'_>, text: &[u8], splices: &[Splice]) -> Option<Vec<u8>> {
    if len_after(text.len(), splices) <= CHUNK_BYTES {
        return None;
    }
    let layout = Layout::of(fields).filter(|layout| layout.offsets.last() == Some(&text.len()))?;
    let mut edit = Vec::new();
    for run in layout.runs(splices) {
        let old_positions = &layout.positions[run.chunks.clone()];
        let rewritten = apply(text, layout.bytes_of(&run), &splices[run.splices.clone()]);
        let mut chunks: Vec<(u64, &[u8])> = place(&rewritten, layout.space_for(&run)).collect();
        // Replacing a field is cheaper than removing it and adding another.
        if chunks.len() <= old_positions.len() {
            chunks.iter_mut().zip(old_positions).for_each(|((position, _), old)| *position = *old);
        }
        let mut changed: BTreeMap<u64, Option<&[u8]>> =
            old_positions.iter().map(|old| (*old, None)).collect();
        changed.extend(chunks.into_iter().map(|(position, chunk)| (position, Some(chunk))));
        for (position, chunk) in changed {
            packed::put((&position.to_be_bytes(), chunk), &mut edit);
        }
    }
    Some(edit)
}

/// Consecutive chunks that are rewritten together, and the splices in them. Both are ranges of indexes.
struct Run {
    chunks: Range<usize>,
    splices: Range<usize>,
}

/// The chunks of a large document.
struct Layout {
    positions: Vec<u64>,
    /// The offset of each chunk in the text, and then the length of the text.
    offsets: Vec<usize>,
}

impl Layout {
    fn of(fields: Fields<'_>) -> Option<Layout> {
        let mut layout = Layout { positions: Vec::new(), offsets: vec![0] };
        let mut offset = 0;
        for (name, chunk) in fields.iter().take_while(|(name, _)| *name != END) {
            offset += chunk.len();
            layout.positions.push(u64::from_be_bytes(name.try_into().ok()?));
            layout.offsets.push(offset);
        }
        (offset > 0).then_some(layout)
    }

    fn chunk_at(&self, offset: usize) -> usize {
        self.offsets.partition_point(|start| *start <= offset).min(self.positions.len()) - 1
    }

    fn bytes_of(&self, run: &Run) -> Range<usize> {
        self.offsets[run.chunks.start]..self.offsets[run.chunks.end]
    }

    /// Returns the positions of the chunks before and after a run.
    fn space_for(&self, run: &Run) -> Range<u64> {
        let before = self.positions[..run.chunks.start].last().copied().unwrap_or(0);
        before..self.positions.get(run.chunks.end).copied().unwrap_or(u64::MAX)
    }

    /// Returns the runs to rewrite. An unchanged chunk separates any two of them.
    fn runs(&self, splices: &[Splice]) -> Vec<Run> {
        let run_of = |(index, splice): (usize, &Splice)| Run {
            chunks: self.chunk_at(splice.range.start)..self.chunk_at(splice.range.end) + 1,
            splices: index..index + 1,
        };
        let mut pending = splices.iter().enumerate().map(run_of).peekable();
        let mut runs: Vec<Run> = Vec::new();
        while let Some(mut run) = pending.next() {
            loop {
                while let Some(earlier) = runs.pop_if(|earlier| earlier.chunks.end >= run.chunks.start) {
                    run.chunks.start = run.chunks.start.min(earlier.chunks.start);
                    run.splices.start = earlier.splices.start;
                }
                while let Some(later) = pending.next_if(|later| later.chunks.start <= run.chunks.end) {
                    run.chunks.end = run.chunks.end.max(later.chunks.end);
                    run.splices.end = later.splices.end;
                }
                let len = len_after(self.bytes_of(&run).len(), &splices[run.splices.clone()]);
                let space = self.space_for(&run);
                // A wider run must get wider gaps, so that insertions at one place rarely renumber many chunks.
                let has_space = space.end - space.start > (len.div_ceil(CHUNK_BYTES) as u64).pow(3);
                if len >= MIN_CHUNK_BYTES && has_space {
                    break;
                }
                let margin = if has_space { 1 } else { run.chunks.len().div_ceil(2) };
                run.chunks = run.chunks.start.saturating_sub(margin)
                    ..(run.chunks.end + margin).min(self.positions.len());
            }
            runs.push(run);
        }
        runs
    }
}
