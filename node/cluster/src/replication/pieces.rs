//! Receives the large values of releases up to 0.2.1. They send a *part* (one partition's update) with such a value in pieces,
//! ahead of the rest of its message on a gRPC stream.

use predis_proto::replica::ReplicateRequest;
use predis_types::limits::MAX_MESSAGE_BYTES;
use tonic::Status;

/// Reassembles a large partition update from the pieces that precede its message on a replication stream.
#[derive(Default)]
pub struct PieceAssembler(Vec<u8>);

impl PieceAssembler {
    /// Consumes the next request on a stream. Returns `None` for a piece, or else the message with any assembled part appended.
    pub fn add(&mut self, mut message: ReplicateRequest) -> Result<Option<ReplicateRequest>, Status> {
        if message.piece.is_empty() {
            message.parts.extend((!self.0.is_empty()).then(|| std::mem::take(&mut self.0).into()));
            return Ok(Some(message));
        }
        let min_len = self.0.len() + message.piece.len();
        let len = message.long_part_bytes as usize;
        if !(min_len..=MAX_MESSAGE_BYTES).contains(&len) {
            return Err(Status::invalid_argument(format!(
                "long_part_bytes: must be {min_len} to {MAX_MESSAGE_BYTES}, got {len}"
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
    use bytes::Bytes;

    fn split(part: &[Bytes]) -> Vec<ReplicateRequest> {
        let long_part_bytes = part.iter().map(Bytes::len).sum::<usize>() as u64;
        let pieces =
            part.iter().flat_map(|bytes| bytes.chunks(256 << 10).map(|piece| bytes.slice_ref(piece)));
        pieces.map(|piece| ReplicateRequest { piece, long_part_bytes, ..Default::default() }).collect()
    }

    #[test]
    fn pieces_become_the_last_part_and_cannot_exceed_their_declared_length() {
        let part = [Bytes::from("head"), (0..1_000_000).map(|at| (at % 251) as u8).collect(), Bytes::new()];
        let mut assembler = PieceAssembler::default();
        let message = ReplicateRequest { parts: vec!["first".into()], ..Default::default() };
        split(&part).into_iter().for_each(|piece| assert_eq!(assembler.add(piece).unwrap(), None));
        assembler.add(split(&part).remove(0)).unwrap_err();
        assert_eq!(assembler.add(message.clone()).unwrap().unwrap().parts, [&b"first"[..], &part.concat()]);
        assert_eq!(assembler.add(message.clone()).unwrap(), Some(message));
        assembler.add(ReplicateRequest { long_part_bytes: u64::MAX, ..split(&part).remove(0) }).unwrap_err();
    }
}
