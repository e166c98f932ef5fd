// Runs a grid on one host thread: which blocks are resident, which lane of which warp goes next, barriers.
//
// Never compiled with -fsanitize=thread: all fibers share this state. SIMT_TSAN reports the order that a GPU promises.
#include "simt.h"

#include "fiber.h"
#include "launch.h"
#include "random.h"

simt::Index threadIdx, blockIdx;

namespace simt {
namespace {

constexpr unsigned LANES = 32, WARPS = THREADS / LANES, RESIDENT_BLOCKS = 3;
constexpr unsigned SHARED_BYTES = 48 << 10, SHARED_VARIABLES = 16;
// No valid address, and far too long a length.
constexpr uint64_t POISON = 0xdeadbee0badc0de0;
// After this many preemption points in which no thread has ended, all are taken to spin.
constexpr unsigned PATIENCE = 20'000'000;

struct Variable {
    const void* tag;
    void* bytes;
};

// The place of a resident block.
struct Block {
    unsigned index, waiting, ended;
    int barrier_line;
    // Counts starts and barriers. What threads did in one phase happens before the next.
    unsigned phase;
    uint64_t phase_clocks[2];
    unsigned variable_count, shared_used;
    Variable variables[SHARED_VARIABLES];
    alignas(128) char shared[SHARED_BYTES];
};

struct Warp {
    unsigned first_fiber;
    uint32_t ready_lanes;
};

struct Grid {
    const Kernel* kernel;
    void* const* parameters;
    Random random;
    unsigned blocks, started, first_block;
    bool backwards;
    unsigned preempt_one_in, spins;
    // Those with a lane that can run.
    Warp warps[RESIDENT_BLOCKS * WARPS];
    unsigned warp_count;
    // What runs now.
    unsigned warp, fiber;
    Outcome outcome;
};

Grid grid;
Block resident[RESIDENT_BLOCKS];
Fiber host, fibers[RESIDENT_BLOCKS * THREADS];
unsigned prepared_fibers;
TSAN(uint64_t start_clock, end_clock;)

Block& this_block() { return resident[grid.fiber / THREADS]; }

[[noreturn]] void give_up(Outcome outcome, const char* why) {
    fprintf(stderr, "emulator: %s, block %u, thread %u: %s\n", grid.kernel->name, blockIdx.x, threadIdx.x, why);
    grid.outcome = outcome;
    prepared_fibers = 0;
    fibers[grid.fiber].switch_to(host);
    abort();
}

void wake_all(Block& block) {
    block.waiting = 0;
    block.phase++;
    const unsigned first = (&block - resident) * THREADS;
    for (unsigned warp = 0; warp < WARPS; warp++) grid.warps[grid.warp_count++] = {first + warp * LANES, ~0u};
    grid.warp = grid.random.below(grid.warp_count);
}

void start_block(Block& block) {
    const unsigned index = (grid.first_block + grid.started++) % grid.blocks;
    block.index = grid.backwards ? grid.blocks - 1 - index : index;
    block.ended = block.variable_count = block.shared_used = 0;
    wake_all(block);
}

// Mostly another lane of the same warp, so that warps drift apart. Lanes are not in lockstep, as from Volta on.
Fiber& choose() {
    if (!grid.warp_count) return host;
    if (grid.warp >= grid.warp_count || grid.random.one_in(16)) grid.warp = grid.random.below(grid.warp_count);
    const Warp& warp = grid.warps[grid.warp];
    const unsigned from = grid.random.below(LANES);
    const uint64_t twice = (uint64_t)warp.ready_lanes << LANES | warp.ready_lanes;
    grid.fiber = warp.first_fiber + (from + __builtin_ctzll(twice >> from)) % LANES;
    threadIdx.x = grid.fiber % THREADS;
    blockIdx.x = this_block().index;
    return fibers[grid.fiber];
}

void pass_on() {
    Fiber& from = fibers[grid.fiber];
    Fiber& to = choose();
    if (&from != &to) from.switch_to(to);
}

void enter_phase() { TSAN(__tsan_acquire(&this_block().phase_clocks[(this_block().phase - 1) % 2])); }

// Stops a thread that was counted as waiting or ended, until the next phase.
void leave_phase(Block& block) {
    if (block.waiting && block.ended) give_up(Outcome::FAILED, "deadlock: a barrier waits for a thread that has ended");
    TSAN(__tsan_release(&block.phase_clocks[block.phase % 2]));
    Warp& warp = grid.warps[grid.warp];
    warp.ready_lanes &= ~(1u << grid.fiber % LANES);
    if (!warp.ready_lanes) warp = grid.warps[--grid.warp_count];
    if (block.waiting == THREADS) wake_all(block);
    if (block.ended == THREADS && grid.started < grid.blocks) start_block(block);
    pass_on();
}

// A fiber is the same thread of one block after another.
void run_threads() {
    for (;;) {
        TSAN(__tsan_acquire(&start_clock));
        enter_phase();
        grid.kernel->run_thread(grid.parameters);
        TSAN(__tsan_release(&end_clock));
        grid.spins = 0;
        this_block().ended++;
        leave_phase(this_block());
    }
}

void count_spin() {
    if (++grid.spins > PATIENCE) give_up(Outcome::FAILED, "deadlock: threads spin and none ends");
}

}  // namespace

void preempt() {
    count_spin();
    if (grid.random.one_in(grid.preempt_one_in)) pass_on();
}

void barrier(int line) {
    count_spin();
    Block& block = this_block();
    if (block.waiting && block.barrier_line != line) give_up(Outcome::FAILED, "deadlock: threads wait at two barriers");
    block.barrier_line = line;
    block.waiting++;
    leave_phase(block);
    enter_phase();
}

void* shared_bytes(const void* tag, unsigned bytes, unsigned alignment) {
    Block& block = this_block();
    for (unsigned known = 0; known < block.variable_count; known++) {
        if (block.variables[known].tag == tag) return block.variables[known].bytes;
    }
    const unsigned offset = (block.shared_used + alignment - 1) & -alignment, words = (bytes + 7) / 8;
    block.shared_used = offset + words * 8;
    if (block.shared_used > SHARED_BYTES || block.variable_count == SHARED_VARIABLES) {
        give_up(Outcome::FAILED, "too much shared memory");
    }
    uint64_t* variable = (uint64_t*)(block.shared + offset);
    for (unsigned word = 0; word < words; word++) variable[word] = POISON;
    block.variables[block.variable_count++] = {tag, variable};
    return variable;
}

Outcome launch(const Kernel& kernel, unsigned blocks, void* const* parameters, uint64_t seed) {
    if (!blocks) return Outcome::DONE;
    grid = {};
    grid.kernel = &kernel;
    grid.parameters = parameters;
    grid.random = {seed};
    grid.blocks = blocks;
    grid.first_block = grid.random.below(blocks);
    grid.backwards = grid.random.one_in(2);
    // Some races need a switch at every step, others a thread that gets far ahead.
    grid.preempt_one_in = 1 << grid.random.below(5);
    while (grid.started < blocks && grid.started < RESIDENT_BLOCKS) start_block(resident[grid.started]);
    for (; prepared_fibers < grid.started * THREADS; prepared_fibers++) {
        fibers[prepared_fibers].reset(run_threads, prepared_fibers);
    }
    host.adopt_caller();
    TSAN(__tsan_release(&start_clock));
    host.switch_to(choose());
    TSAN(__tsan_acquire(&end_clock));
    return grid.outcome;
}

#ifndef SIMT_TSAN
struct SourcePlace {
    const char* file;
    unsigned line;
};

// What -fsanitize=alignment calls. It fails the launch as a GPU does, and no sanitizer runtime is needed.
extern "C" void __ubsan_handle_type_mismatch_v1(void* place, void* address) {
    const auto [file, line] = *(const SourcePlace*)place;
    char why[512];
    snprintf(why, sizeof why, "misaligned address %p at %s:%u", address, file, line);
    give_up(Outcome::MISALIGNED, why);
}
#endif

}  // namespace simt
