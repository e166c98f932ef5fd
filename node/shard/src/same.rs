//! Comparing keys and names: most are so short that calling `memcmp` takes longer.

/// Whether they are equal. Those that are alike mostly differ at their ends.
#[inline(always)]
pub(crate) fn same(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len()
        && match one.len() {
            8..=16 => {
                one.last_chunk::<8>() == other.last_chunk() && one.first_chunk::<8>() == other.first_chunk()
            }
            17..=32 => {
                one.last_chunk::<16>() == other.last_chunk() && one.first_chunk::<16>() == other.first_chunk()
            }
            _ => one.last() == other.last() && one == other,
        }
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_byte_counts() {
        for (len, at) in (0..40).flat_map(|len| (0..40).map(move |at| (len, at))) {
            let mut other = [0; 40];
            other[at] = 1;
            assert_eq!(super::same(&[0; 40][..len], &other[..len]), at >= len);
        }
    }
}
