// The handles by which processes share device memory and events.
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "driver.h"

constexpr uint64_t IPC_MAGIC = 0x646574616c756d65;

uint64_t inode_of(int file) {
    struct stat status;
    return fstat(file, &status) ? 0 : status.st_ino;
}

IpcHandle export_file(int file, size_t bytes) { return {IPC_MAGIC, inode_of(file), bytes, getpid(), file, {}, IPC_MAGIC}; }

Result import_file(const IpcHandle& handle, int* file) {
    if (handle.magic != IPC_MAGIC || handle.closing_magic != IPC_MAGIC) return INVALID_VALUE;
    // A process cannot open its own handles.
    if (handle.process == getpid()) return INVALID_CONTEXT;
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/fd/%d", handle.process, handle.file);
    *file = open(path, O_RDWR | O_CLOEXEC);
    if (*file < 0) return INVALID_HANDLE;
    // The owner may have closed the descriptor, and reused it for another file.
    if (inode_of(*file) == handle.inode) return SUCCESS;
    close(*file);
    return INVALID_HANDLE;
}

Result check_exporter(const IpcHandle& handle) {
    if (!handle.magic) return SUCCESS;
    int file;
    TRY(import_file(handle, &file));
    close(file);
    return SUCCESS;
}
