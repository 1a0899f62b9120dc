// Simulates a slow disk for a node that loads it with LD_PRELOAD.
//
// - Each fsync takes $SYNC_DELAY microseconds longer. `gregor-bench --sync-delay` sets that.
// - While the file $SLOW_DISK exists, an fsync under a directory named "second" takes 3 s, and a blocking read of the topic
//   "cold" takes 10 ms. tests/bench/neighbours uses that.
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static void delay(int fd, const char *part, useconds_t micros) {
    const char *flag = getenv("SLOW_DISK");
    if (!flag || access(flag, F_OK) != 0)
        return;
    char link[32], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, part))
        usleep(micros);
}

static int slow_sync(long call, int fd) {
    const char *micros = getenv("SYNC_DELAY");
    if (micros)
        usleep(atoi(micros));
    delay(fd, "/second", 3000000);
    return syscall(call, fd);
}

int fsync(int fd) {
    return slow_sync(SYS_fsync, fd);
}

int fdatasync(int fd) {
    return slow_sync(SYS_fdatasync, fd);
}

ssize_t pread64(int fd, void *buffer, size_t count, off64_t position) {
    delay(fd, "/cold-", 10000);
    return syscall(SYS_pread64, fd, buffer, count, position);
}
