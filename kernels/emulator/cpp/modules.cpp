// Modules and launches. PTX is only checked; what runs is the kernel of the same name, compiled for the CPU.
#include "driver.h"

// Of a declaration such as `.param .u64 name` or `.param .align 8 .b8 name[32]`; 0 if it is neither.
static unsigned declared_bytes(const char* declaration) {
    unsigned number;
    if (sscanf(declaration, ".param .align %*u .b8 %*[^[][%u]", &number) == 1) return number;
    return sscanf(declaration, ".param .%*[busf]%u", &number) == 1 ? number / 8 : 0;
}

static bool has_parameters(const simt::Kernel& kernel, const std::string& entry) {
    unsigned count = 0;
    for (size_t at = entry.find(".param"); at != entry.npos; at = entry.find(".param", at + 1), count++) {
        if (count == kernel.parameter_count || kernel.parameter_bytes[count] != declared_bytes(&entry[at])) return false;
    }
    return count == kernel.parameter_count;
}

static Result run_kernel(const simt::Kernel& kernel, unsigned blocks, std::vector<std::vector<char>>& values) {
    std::vector<void*> parameters;
    for (auto& value : values) parameters.push_back(value.data());
    // The CPU could follow such a pointer; a GPU cannot.
    if (!kernel.all_pointers(parameters.data(), device_can_reach)) {
        fprintf(stderr, "emulator: %s: a parameter points to neither device nor pinned memory\n", kernel.name);
        return ILLEGAL_ADDRESS;
    }
    // A GPU would only be slow, which no test could see here.
    if (!kernel.all_tables(parameters.data(), is_device_memory)) {
        fprintf(stderr, "emulator: %s: a table that is read for every key is not in device memory\n", kernel.name);
        return LAUNCH_FAILED;
    }
    switch (simt::launch(kernel, blocks, parameters.data(), driver().random.next())) {
        case simt::Outcome::DONE: return SUCCESS;
        case simt::Outcome::MISALIGNED: return MISALIGNED_ADDRESS;
        default: return LAUNCH_FAILED;
    }
}

API cuModuleLoadData(Handle* out, const char* ptx) {
    ENTER(CONTEXT);
    if (!ptx) return INVALID_VALUE;
    const char *version = strstr(ptx, ".version"), *target = strstr(ptx, ".target");
    int major, minor, capability;
    if (!version || sscanf(version, ".version %d.%d", &major, &minor) != 2) return INVALID_IMAGE;
    if (!target || sscanf(target, ".target sm_%d", &capability) != 1) return INVALID_PTX;
    // PTX 7.0 came with CUDA 11.0, 8.0 with 12.0.
    if ((major + 4) * 1000 + minor * 10 > settings().version) return UNSUPPORTED_PTX_VERSION;
    if (capability > settings().capability) return INVALID_PTX;
    return create_in(current().modules, out, std::string(ptx));
}

API cuModuleUnload(Handle module) {
    ENTER(CONTEXT);
    TRY(finish_all());
    return current().modules.erase(module) ? SUCCESS : INVALID_HANDLE;
}

API cuModuleGetFunction(Handle* out, Handle module, const char* name) {
    ENTER(CONTEXT);
    const std::string* ptx = find_in(current().modules, module);
    if (!ptx) return INVALID_HANDLE;
    if (!name) return INVALID_VALUE;
    const size_t entry = ptx->find(std::string(".entry ") + name + "(");
    if (entry == ptx->npos) return NOT_FOUND;
    const simt::Kernel* kernel = simt::find_kernel(name);
    if (!kernel || !has_parameters(*kernel, ptx->substr(entry, ptx->find(')', entry) - entry))) {
        fprintf(stderr, "emulator: kernels.cpp has no %s with the parameters that the PTX declares\n", name);
        return INVALID_PTX;
    }
    return create_in(current().functions, out, {module, kernel});
}

API cuLaunchKernel(Handle handle, unsigned grid_x, unsigned grid_y, unsigned grid_z, unsigned block_x, unsigned block_y,
                   unsigned block_z, unsigned shared_bytes, Handle stream, char** parameters, void** extra) {
    ENTER(CONTEXT);
    const Function* function = find_in(current().functions, handle);
    if (!function || !current().modules.count(function->module)) return INVALID_HANDLE;
    if (!grid_x || grid_x > INT32_MAX || grid_y != 1 || grid_z != 1) return INVALID_VALUE;
    if (block_x != simt::THREADS || block_y != 1 || block_z != 1) return INVALID_VALUE;
    if (shared_bytes || !parameters || extra) return INVALID_VALUE;
    const simt::Kernel* kernel = function->kernel;
    if (settings().skipped_kernel == kernel->name) return SUCCESS;
    std::vector<std::vector<char>> values;
    for (unsigned index = 0; index < kernel->parameter_count; index++) {
        if (!parameters[index]) return INVALID_VALUE;
        values.emplace_back(parameters[index], parameters[index] + kernel->parameter_bytes[index]);
    }
    return enqueue(stream, [=, values = std::move(values)]() mutable { return run_kernel(*kernel, grid_x, values); });
}
