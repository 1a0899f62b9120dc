// Simulates a slow disk for tests/bench/neighbours, which loads it into the node with LD_PRELOAD. While the file $SLOW_DISK
// exists, an fsync under a directory named "second" takes 3 s, and a blocking read of the topic "cold" takes 10 ms.
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static void delay(int fd, const char *part, useconds_t micros) {
    char link[32], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (access(getenv("SLOW_DISK"), F_OK) == 0 && readlink(link, path, sizeof path - 1) > 0 && strstr(path, part))
        usleep(micros);
}

int fsync(int fd) {
    delay(fd, "/second", 3000000);
    return syscall(SYS_fsync, fd);
}

int fdatasync(int fd) {
    delay(fd, "/second", 3000000);
    return syscall(SYS_fdatasync, fd);
}

ssize_t pread64(int fd, void *buffer, size_t count, off64_t position) {
    delay(fd, "/cold-", 10000);
    return syscall(SYS_pread64, fd, buffer, count, position);
}
