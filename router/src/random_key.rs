//! The order in which RANDOMKEY tries partitions.

/// Returns the indexes of the non-empty partitions in `key_counts`, starting with the one that holds key number `key_index` and
/// wrapping around. With a uniformly random `key_index` below the total, every key is equally likely. The later partitions are for
/// the case that all keys of the first have expired.
pub fn random_key_order(key_counts: &[u64], key_index: u64) -> Vec<usize> {
    let mut keys_so_far = 0;
    let first = key_counts.iter().position(|count| {
        keys_so_far += count;
        key_index < keys_so_far
    });
    let first = first.unwrap_or(0);
    (first..key_counts.len()).chain(0..first).filter(|index| key_counts[*index] > 0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_starts_at_the_drawn_key_and_skips_empty_partitions() {
        let orders = [0, 1, 2, 3].map(|key_index| random_key_order(&[2, 0, 1, 1], key_index));
        assert_eq!(orders, [[0, 2, 3], [0, 2, 3], [2, 3, 0], [3, 0, 2]]);
        assert!(random_key_order(&[0, 0], 0).is_empty());
    }
}
