// lookup: as contains, and one row for each key: its value, cut to the row or filled up with zeros.
#include "copy.cuh"
#include "table.cuh"

KERNEL predis_lookup(Table table, Shape shape, Query query, i32* lengths, u8* rows, u32 row_bytes) {
    copy_all(shape, [&](u32 item) {
        const Head* head = find(table, query, item);
        u8* row = rows + (u64)item * row_bytes;
        lengths[item] = head ? (i32)head->value_bytes : -1;
        if (!head) return Copy{nullptr, row, 0, row_bytes};
        const u32 bytes = head->value_bytes < row_bytes ? head->value_bytes : row_bytes;
        return Copy{(const u8*)head + value_offset(head), row, bytes, row_bytes};
    });
}
