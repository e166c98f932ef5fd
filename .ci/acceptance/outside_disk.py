"""Disks that fail, and disks that lose what nobody had them keep. Part of outside.py.

A preloaded library stands between the nodes and their files: it writes down how much of each file was synced, and from
some moment on has writes or syncs fail.
"""

import contextlib
import errno
import os
import re
import struct
import subprocess
import threading
import time

import grpc
import lab
from admin import Admin
from outside_clock import preload

# The file FAULT has two numbers of 32 bits: the error that writes end with, and that of syncs; 0 for none.
# RECORD gets a line for each sync, "synced INODE SIZE" for that of a file, of which a new one has nothing, "up-to INODE SIZE"
# for that of a range; and for each failure, "failed PATH".
DISK = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

static volatile int32_t none[2], *fault = none;
static const char *data, *part;
static int record = -1;

__attribute__((constructor)) static void begin(void) {
    const char *path = getenv("DISK_FAULT");
    data = getenv("DISK_DATA");
    part = getenv("DISK_PART");
    if (!path || !data || !part) return;
    int file = open(path, O_RDONLY | O_CLOEXEC);
    void *mapped = file < 0 ? MAP_FAILED : mmap(0, 8, PROT_READ, MAP_SHARED, file, 0);
    if (mapped != MAP_FAILED) fault = mapped;
    record = open(getenv("DISK_RECORD"), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
}

static int fails(int file, int error) {
    char link[40], path[4096];
    if (!error) return 0;
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    ssize_t length = readlink(link, path, sizeof path - 1);
    if (length < 0) return 0;
    path[length] = 0;
    if (strncmp(path, data, strlen(data)) || !strstr(path, part)) return 0;
    dprintf(record, "failed %s\n", path);
    errno = error;
    return 1;
}

static void note(const char *what, int file, off_t size) {
    struct stat about;
    int before = errno;
    if (record >= 0 && !fstat(file, &about) && S_ISREG(about.st_mode))
        dprintf(record, "%s %lu %ld\n", what, about.st_ino, (long)size);
    errno = before;
}

#define REAL(name) static __typeof__(&name) real; if (!real) real = (__typeof__(&name))dlsym(RTLD_NEXT, #name)
#define WRITES(name, arguments, values) \
    ssize_t name arguments { REAL(name); return fails(file, fault[0]) ? -1 : real values; }
WRITES(write, (int file, const void *from, size_t size), (file, from, size))
WRITES(writev, (int file, const struct iovec *from, int count), (file, from, count))
WRITES(pwrite, (int file, const void *from, size_t size, off_t at), (file, from, size, at))
WRITES(pwrite64, (int file, const void *from, size_t size, off64_t at), (file, from, size, at))

/* What is written while it syncs may be lost: the size is that of before. */
#define SYNCS(name, arguments, values, what, size) \
    int name arguments { \
        REAL(name); \
        struct stat about = {0}; \
        if (fails(file, fault[1])) return -1; \
        fstat(file, &about); \
        int result = real values; \
        if (!result) note(what, file, size); \
        return result; \
    }
SYNCS(fsync, (int file), (file), "synced", about.st_size)
SYNCS(fdatasync, (int file), (file), "synced", about.st_size)
SYNCS(sync_file_range, (int file, off64_t at, off64_t count, unsigned flags), (file, at, count, flags), "up-to", at + count)

#define OPENS(name) \
    int name(const char *path, int flags, ...) { \
        REAL(name); \
        va_list more; \
        va_start(more, flags); \
        int file = real(path, flags, va_arg(more, int)); \
        va_end(more); \
        struct stat about; \
        if (file >= 0 && flags & O_CREAT && !fstat(file, &about) && !about.st_size) note("synced", file, 0); \
        return file; \
    }
OPENS(open)
OPENS(open64)
"""


class Disk:
    """What one node takes for its disk."""

    def __init__(self, node, library, part=""):
        self.node, self.fault, self.record = node, node.log.with_suffix(".fault"), node.log.with_suffix(".record")
        self.set(0, 0)
        env = {"LD_PRELOAD": library, "DISK_FAULT": self.fault, "DISK_RECORD": self.record, "DISK_DATA": node.data, "DISK_PART": part}
        node.before_exec = lambda: os.environ.update({name: str(value) for name, value in env.items()})

    def set(self, writes, syncs):
        """The errors that writes and syncs end with from now on."""
        with open(self.fault, "r+b" if self.fault.exists() else "wb") as file:
            file.write(struct.pack("ii", writes, syncs))

    def failed(self):
        """The files that could not be written or synced."""
        return re.findall(r"^failed (.*)$", self.record.read_text(encoding="utf-8"), re.M)

    def lose(self):
        """Cuts the node's files back to what was synced; what was lost, by file."""
        synced = {}
        for what, inode, size in re.findall(r"^(synced|up-to) (\d+) (\d+)$", self.record.read_text(encoding="utf-8"), re.M):
            synced[int(inode)] = max(int(size), synced.get(int(inode), 0) if what == "up-to" else 0)
        lost = {}
        for path in self.node.data.rglob("*"):
            if path.is_file():
                about = path.stat()
                kept = min(about.st_size, synced.get(about.st_ino, 0))
                if kept < about.st_size:
                    lost[str(path.relative_to(self.node.data))] = about.st_size - kept
                    os.truncate(path, kept)
        return lost


def disk(place):
    """Both kinds of bad disks."""
    library = preload(place.folder, "disk", DISK)
    if not library:
        print("  skipped the disk: there is no C compiler")
        return
    place.attempt(members, library)
    place.attempt(snapshots, library)
    place.attempt(unsynced, library)


def members(place, library):
    """The disks of two followers and of the leader fail, each in its own way, and are well again."""
    nodes = place.servers("members", 3)
    disks = [Disk(node, library) for node in nodes]
    with lab.running(nodes):
        for node in nodes:
            node.start()
        lab.await_cluster(place.predis, nodes, 60)
        for disk, name, writes, syncs in [
            (disks[2], "full", errno.ENOSPC, 0),
            (disks[1], "broken", errno.EIO, errno.EIO),
            (disks[0], "broken when it syncs", 0, errno.EIO),
        ]:
            other = next(node for node in nodes if node is not disk.node)

            def change(count, other=other):
                lab.ctl(place.predis, other.grpc, "config", "set", "copy-rate", f"{count + 1}mb")

            place.attempt(failing, disk, name, writes, syncs, change)
            if disk.node.alive():
                disk.node.kill()
            place.attempt(starting, disk, name, writes, syncs)
            disk.set(0, 0)
            disk.node.start()
            place.ready(nodes)


def snapshots(place, library):
    """The disk fails when the metadata is written as a whole, which is seldom."""
    (node,) = place.servers("whole")
    disk = Disk(node, library, f"{node.data.name}/snapshot")
    with lab.running([node]), grpc.insecure_channel(f"127.0.0.1:{node.grpc}") as channel:
        node.start()
        place.ready([node])
        admin = Admin(channel)

        def change(count):
            for number in range(100):
                admin.call("Config.Set", name="copy-rate", value=f"{100 * count + number + 1}mb")

        place.attempt(failing, disk, "full", errno.ENOSPC, 0, change)


def failing(place, disk, name, writes, syncs, change, limit_s=5):
    """A member whose disk fails cannot keep what it agrees to: it ends or waits for space, and says why."""
    node, done = disk.node, threading.Event()

    def changes():
        count = 0
        while not done.is_set():
            # What is asked for at this very moment may fail.
            with contextlib.suppress(lab.Failed, subprocess.TimeoutExpired, grpc.RpcError):
                change(count)
            count += 1

    changing = threading.Thread(target=changes, daemon=True)
    disk.set(writes, syncs)
    changing.start()
    try:
        lab.until(f"something is written to a disk that is {name}", 30, disk.failed)
        began = time.monotonic()
    finally:
        done.set()
    ended(place, disk, f"node {node.number}, whose disk is {name}", os.strerror(writes or syncs), began + limit_s)


def starting(place, disk, name, writes, syncs, limit_s=5):
    """It is started again, as a supervisor does, and the disk is as bad as before."""
    disk.record.unlink()
    disk.node.log.unlink()
    disk.node.start()
    what = f"node {disk.node.number}, started on a disk that is {name}"
    # Then the directory will do: nothing but its files is read and written there.
    ended(place, disk, what, os.strerror(writes or syncs), time.monotonic() + limit_s, str(disk.node.data))
    if disk.node.alive():
        disk.node.kill()


def ended(place, disk, what, cause, end, named=None):
    """Whether the node has ended in time, and said which file it was, and why."""
    while disk.node.alive() and time.monotonic() < end:
        time.sleep(0.02)
    code, files, log = disk.node.child.poll(), disk.failed(), disk.node.log.read_text(encoding="utf-8")
    what += f", {os.path.relpath(files[0], disk.node.data) if files else 'no file'} first"
    is_expected = code is None if cause == os.strerror(errno.ENOSPC) else code is not None and code > 0
    place.checks.that(is_expected, f"{what}: 5 s later it has ended with {code}")
    # A file that takes another's place has that one's name, and a word more.
    names = [named] if named else {file.removesuffix(".tmp") for file in files}
    said = [line for line in log.splitlines() if cause in line and any(name in line for name in names)]
    place.checks.that(said, f"{what}: no line of the log names the file and {cause!r}; it ends with {disk.node.tail(1)}")


def unsynced(place, library):
    """All lose their power at once: files are what was synced of them, and every node comes up again."""
    nodes = place.servers("unsynced", 5, founding=["--copies", 5, "--partitions", 2048])
    disks = [Disk(node, library) for node in nodes]
    with lab.running(nodes):
        for node in nodes:
            node.start()
        place.ready(nodes, 60)

        def settled():
            now = lab.status(place.predis, nodes[0].grpc, timeout_s=60)
            return now["copies_due"] == 0 and now["partitions_in_place"] == now["partition_count"] and len(now["nodes"]) == len(nodes)

        try:
            lab.until("2048 partitions have their five copies", 120, settled, 0.5)
        except lab.Failed as failure:
            # The power may fail at that moment, too.
            place.checks.that(False, str(failure))
        for node in nodes:
            node.kill()
        lost = {disk.node.number: disk.lose() for disk in disks}
        print(f"  disk: never synced, and lost: {sorted({file for files in lost.values() for file in files})}")
        for node in nodes:
            node.start()
        for node in nodes:
            try:
                place.ready([node], 60)
                place.checks.that(True, "it is up")
            except (lab.Failed, lab.Ended) as failure:
                place.checks.that(False, f"after a loss of power in which {lost[node.number]} bytes were lost: {failure}"[:700])
