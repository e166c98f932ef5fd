// move: copies records to other addresses, where the table finds them from now on. No address is named twice.
#include "copy.cuh"
#include "table.cuh"

struct Move {
    u32 from;
    u32 to;
};

KERNEL predis_move(Table table, Shape shape, const Move* moves) {
    copy_all(shape, [&](u32 item) {
        const Move move = moves[item];
        const Head* head = head_at(table, move.from);
        const u64 hash = hash_record(table, head);
        exchange(table, hash, digest_of(hash), move.from, move.to);
        return Copy{(const u8*)head, (u8*)head_at(table, move.to), record_bytes(head), record_bytes(head)};
    });
}
