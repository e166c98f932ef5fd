//! The sizes of the pages of a full sync.

use predis_replica::StreamConfig;

#[test]
fn pages_of_a_long_sync_grow_to_a_limit() {
    let sizes = [0, 31, 32, 64, u64::MAX].map(|index| StreamConfig::default().bytes_of_page(index) >> 10);
    assert_eq!(sizes, [64, 64, 128, 256, 256]);
}
