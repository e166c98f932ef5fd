// The kernel sources compiled for the CPU, and the list of them with their parameters.
#include <cstring>
#include <utility>

#include "collect_misses.cu"
#include "contains.cu"
#include "contains_ids.cu"
#include "expire.cu"
#include "get.cu"
#include "launch.h"
#include "lookup.cu"
#include "lookup_ids.cu"
#include "move.cu"
#include "put.cu"
#include "remove.cu"

namespace simt {
namespace {

static_assert(THREADS == BLOCK_THREADS);

template <class T> bool passes(const T&, PointerTest) { return true; }
template <class T> bool passes(T* pointer, PointerTest test) { return test(pointer); }
bool passes(const Table& it, PointerTest test) { return test(it.arena) && test(it.buckets) && test(it.unlisted); }
bool passes(const Query& it, PointerTest test) { return test(it.keys) && test(it.key_bytes) && test(it.scope.spaces); }
bool passes(const IdQuery& it, PointerTest test) { return test(it.ids) && test(it.prefix) && test(it.scope.spaces); }

template <class T> bool tables_pass(const T&, PointerTest) { return true; }
bool tables_pass(const Query& it, PointerTest test) { return test(it.scope.spaces); }
bool tables_pass(const IdQuery& it, PointerTest test) { return test(it.prefix) && test(it.scope.spaces); }

template <auto function, class... Parameter, size_t... index>
Kernel describe_each(const char* name, std::index_sequence<index...>) {
    static const unsigned bytes[] = {sizeof(Parameter)...};
    return {
        name,
        sizeof...(Parameter),
        bytes,
        [](void* const* parameters) { function(*(Parameter*)parameters[index]...); },
        [](void* const* parameters, PointerTest test) { return (passes(*(Parameter*)parameters[index], test) && ...); },
        [](void* const* parameters, PointerTest test) { return (tables_pass(*(Parameter*)parameters[index], test) && ...); },
    };
}

template <auto function, class... Parameter> Kernel describe(const char* name, void (*)(Parameter...)) {
    return describe_each<function, Parameter...>(name, std::index_sequence_for<Parameter...>());
}

#define DESCRIBE(function) describe<function>(#function, function)

const Kernel KERNELS[] = {
    DESCRIBE(predis_collect_misses), DESCRIBE(predis_contains), DESCRIBE(predis_contains_ids), DESCRIBE(predis_expire),
    DESCRIBE(predis_get),            DESCRIBE(predis_lookup),   DESCRIBE(predis_lookup_ids),   DESCRIBE(predis_move),
    DESCRIBE(predis_put),            DESCRIBE(predis_remove),
};

}  // namespace

const Kernel* find_kernel(const char* name) {
    for (const Kernel& kernel : KERNELS) {
        if (!strcmp(kernel.name, name)) return &kernel;
    }
    return nullptr;
}

}  // namespace simt
