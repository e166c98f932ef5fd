"""A preloaded library that slows down the disk syncs or the name lookups of a process on demand.

    disks = SlowCalls(lab, FSYNC)
    node.launcher = disks.launcher
    node.start()
    disks.set_delay(0.6)

For GETADDRINFO, start the nodes with `--advertise localhost`, which needs no DNS server.
"""

import tempfile
from pathlib import Path

from outside_clock import preload

from .tools import require_program

# The delay is the target of a symbolic link, which can be replaced atomically and read without a file descriptor.
PRELUDE = """
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <dlfcn.h>
#include <errno.h>
#include <netdb.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

static void delay(void) {
    char text[32] = {0};
    if (readlink(DELAY_LINK, text, sizeof text - 1) < 0) return;
    long delay_ms = atol(text);
    struct timespec left = {delay_ms / 1000, delay_ms % 1000 * 1000000};
    while (nanosleep(&left, &left) && errno == EINTR) {}
}
"""

FSYNC = """
int fsync(int file) { delay(); return REAL(fsync)(file); }
int fdatasync(int file) { delay(); return REAL(fdatasync)(file); }
"""

GETADDRINFO = """
int getaddrinfo(const char *host, const char *service, const struct addrinfo *hints, struct addrinfo **result) {
    struct in6_addr parsed;
    int is_name = host && !inet_pton(AF_INET, host, &parsed) && !inet_pton(AF_INET6, host, &parsed);
    if (is_name && !(hints && hints->ai_flags & AI_NUMERICHOST)) delay();
    return REAL(getaddrinfo)(host, service, hints, result);
}
"""


class SlowCalls:
    """Delays `calls`, FSYNC or GETADDRINFO, in all processes that start with `launcher`. At first there is no delay."""

    def __init__(self, lab, calls):
        require_program("gcc", "cc")
        directory = Path(tempfile.mkdtemp(prefix="slow-calls-", dir=lab.directory))
        self.link = directory / "delay-ms"
        library = preload(directory, "slow", f'#define DELAY_LINK "{self.link}"{PRELUDE}{calls}')
        assert library, "the library does not compile"
        self.launcher = ["env", f"LD_PRELOAD={library}"]

    def set_delay(self, seconds):
        """Applies to each call that begins from now on. 0 ends the delays."""
        new_link = self.link.with_suffix(".new")
        new_link.symlink_to(str(round(seconds * 1000)))
        new_link.replace(self.link)
