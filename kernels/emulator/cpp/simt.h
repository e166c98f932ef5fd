// What the kernels use of CUDA, on the CPU. compile.sh turns `__shared__` into a call of `simt::shared`.
#pragma once

#define __device__
#define __global__
#define __forceinline__ inline
#define __launch_bounds__(...)
#define __syncthreads() simt::barrier(__LINE__)

namespace simt {

struct Index {
    unsigned x;
};

// May let other threads run.
void preempt();
void barrier(int line);
// This block's copy of the variable that `tag` stands for.
void* shared_bytes(const void* tag, unsigned bytes, unsigned alignment);

template <class T> T& shared(const void* tag) { return *(T*)shared_bytes(tag, sizeof(T), alignof(T)); }

// Others may run on both sides of an atomic access.
template <class Access> unsigned between_preemptions(Access access) {
    preempt();
    const unsigned before = access();
    preempt();
    return before;
}

}  // namespace simt

extern simt::Index threadIdx, blockIdx;

inline int __ffs(int word) { return __builtin_ffs(word); }

// Fibers need no real atomics, but ThreadSanitizer must see them. They are relaxed, as CUDA's are.
inline unsigned load_relaxed(const unsigned* word) {
    return simt::between_preemptions([=] { return __atomic_load_n(word, __ATOMIC_RELAXED); });
}

inline unsigned atomicAdd(unsigned* word, unsigned more) {
    return simt::between_preemptions([=] { return __atomic_fetch_add(word, more, __ATOMIC_RELAXED); });
}

inline unsigned atomicOr(unsigned* word, unsigned bits) {
    return simt::between_preemptions([=] { return __atomic_fetch_or(word, bits, __ATOMIC_RELAXED); });
}

inline unsigned atomicAnd(unsigned* word, unsigned bits) {
    return simt::between_preemptions([=] { return __atomic_fetch_and(word, bits, __ATOMIC_RELAXED); });
}

inline unsigned atomicCAS(unsigned* word, unsigned from, unsigned to) {
    return simt::between_preemptions([&] {
        __atomic_compare_exchange_n(word, &from, to, false, __ATOMIC_RELAXED, __ATOMIC_RELAXED);
        return from;
    });
}
