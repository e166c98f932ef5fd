//! A part with a long value travels in pieces, ahead of its message: the sender copies one piece at a time, and the receiver
//! gathers them where the value stays.

use bytes::Bytes;
use predis_proto::replica::ReplicateRequest;
use predis_types::limits::MAX_MESSAGE_BYTES;
use tonic::Status;

const PIECE_BYTES: usize = 256 << 10;

/// The messages that bring a part, which is these bytes one behind the other.
pub(super) fn cut(part: &[Bytes]) -> Vec<ReplicateRequest> {
    let long_part_bytes = part.iter().map(Bytes::len).sum::<usize>() as u64;
    let pieces = part.iter().flat_map(|bytes| bytes.chunks(PIECE_BYTES).map(|piece| bytes.slice_ref(piece)));
    pieces.map(|piece| ReplicateRequest { piece, long_part_bytes, ..Default::default() }).collect()
}

/// The pieces that have come since the last message.
#[derive(Default)]
pub struct Gathered(Vec<u8>);

impl Gathered {
    /// Takes what comes next on a stream; the message, once it is whole.
    pub fn add(&mut self, mut message: ReplicateRequest) -> Result<Option<ReplicateRequest>, Status> {
        if message.piece.is_empty() {
            message.parts.extend((!self.0.is_empty()).then(|| std::mem::take(&mut self.0).into()));
            return Ok(Some(message));
        }
        let (least, len) = (self.0.len() + message.piece.len(), message.long_part_bytes as usize);
        if !(least..=MAX_MESSAGE_BYTES).contains(&len) {
            return Err(Status::invalid_argument(format!(
                "long_part_bytes: must be {least} to {MAX_MESSAGE_BYTES}, got {len}"
            )));
        }
        self.0
            .try_reserve_exact(len - self.0.len())
            .map_err(|error| Status::resource_exhausted(error.to_string()))?;
        self.0.extend_from_slice(&message.piece);
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_make_the_last_part_of_the_next_message_and_no_more_than_they_say() {
        let part = [Bytes::from("head"), (0..1_000_000).map(|at| (at % 251) as u8).collect(), Bytes::new()];
        let (mut gathered, message) =
            (Gathered::default(), ReplicateRequest { parts: vec!["first".into()], ..Default::default() });
        cut(&part).into_iter().for_each(|piece| assert_eq!(gathered.add(piece).unwrap(), None));
        gathered.add(cut(&part).remove(0)).unwrap_err();
        assert_eq!(gathered.add(message.clone()).unwrap().unwrap().parts, [&b"first"[..], &part.concat()]);
        assert_eq!(gathered.add(message.clone()).unwrap(), Some(message));
        gathered.add(ReplicateRequest { long_part_bytes: u64::MAX, ..cut(&part).remove(0) }).unwrap_err();
    }
}
