// Fibers for simt.cpp: their stacks, the switch between them, and what ThreadSanitizer is told of both.
#pragma once
#include <sys/mman.h>

#include <cstdio>
#include <cstdlib>

#if !defined(__x86_64__) && !defined(SIMT_UCONTEXT)
#define SIMT_UCONTEXT
#endif

#ifdef SIMT_UCONTEXT
#include <ucontext.h>

using Registers = ucontext_t;

inline void simt_swap(Registers* from, Registers* to) { swapcontext(from, to); }

inline void prepare(Registers& registers, char* stack, size_t bytes, void (*entry)()) {
    getcontext(&registers);
    registers.uc_stack = {stack, 0, bytes};
    makecontext(&registers, entry, 0);
}
#else
// The stack pointer; the others lie on the stack. swapcontext would cost a system call.
using Registers = void**;

extern "C" void simt_swap(Registers* from, Registers* to);
asm(R"(
    .pushsection .text
    .globl simt_swap
    .hidden simt_swap
simt_swap:
    push %rbp; push %rbx; push %r12; push %r13; push %r14; push %r15
    mov %rsp, (%rdi)
    mov (%rsi), %rsp
    pop %r15; pop %r14; pop %r13; pop %r12; pop %rbx; pop %rbp
    ret
    .popsection
)");

inline void prepare(Registers& registers, char* stack, size_t bytes, void (*entry)()) {
    // Six registers, where to go, and a return address that ends backtraces.
    registers = (void**)(stack + bytes) - 8;
    registers[6] = (void*)entry;
    registers[7] = nullptr;
}
#endif

#ifdef SIMT_TSAN
#include <sanitizer/tsan_interface.h>
#define TSAN(...) __VA_ARGS__
#else
#define TSAN(...)
#endif

class Fiber {
public:
    // Makes this stand for the calling host thread.
    void adopt_caller() { TSAN(identity = __tsan_get_current_fiber()); }

    // The next switch to it calls `entry`, which must not return.
    void reset(void (*entry)(), unsigned number) {
        if (!stack) allocate();
        // Staggered, or the tops of all stacks would compete for the same cache sets.
        prepare(registers, stack, STACK_BYTES - number * 448 % 32768, entry);
    }

    void switch_to(Fiber& next) {
        // A switch orders nothing: on a GPU the two run at once.
        TSAN(__tsan_switch_to_fiber(next.identity, __tsan_switch_to_fiber_no_sync));
        simt_swap(&registers, &next.registers);
    }

private:
    // Room for a signal handler or a sanitizer's report; only what is touched costs memory.
    static constexpr size_t STACK_BYTES = 128 << 10, GUARD_BYTES = 64 << 10;

    void allocate() {
        void* mapped = mmap(nullptr, GUARD_BYTES + STACK_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
        stack = (char*)mapped + GUARD_BYTES;
        if (mapped == MAP_FAILED || mprotect(stack, STACK_BYTES, PROT_READ | PROT_WRITE)) {
            perror("emulator: no stack for a fiber");
            abort();
        }
        TSAN(identity = __tsan_create_fiber(0));
    }

    Registers registers;
    char* stack;
    TSAN(void* identity;)
};
