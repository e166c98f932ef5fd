// How the driver and the test find a kernel and run it.
#pragma once
#include <cstdint>

namespace simt {

constexpr unsigned THREADS = 256;

using PointerTest = bool (*)(const void*);

// Parameters are passed as to cuLaunchKernel: one pointer to each.
struct Kernel {
    const char* name;
    unsigned parameter_count;
    const unsigned* parameter_bytes;
    void (*run_thread)(void* const* parameters);
    bool (*all_pointers)(void* const* parameters, PointerTest test);
    // Tests the pointers to what is read again for every key.
    bool (*all_tables)(void* const* parameters, PointerTest test);
};

// Null if there is none of this name.
const Kernel* find_kernel(const char* name);

enum class Outcome { DONE, MISALIGNED, FAILED };

// Runs a grid to its end, or prints why it cannot. A process may run one at a time.
Outcome launch(const Kernel& kernel, unsigned blocks, void* const* parameters, uint64_t seed);

}  // namespace simt
