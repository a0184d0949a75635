/* A disk that hangs or is full, for one process, by LD_PRELOAD.
 *
 * It concerns the files below a directory `sinks`. While the working directory has a file `stall-CALL`, that call does not
 * return, and it creates the file `stalled`. While it has a file `full`, writes fail with ENOSPC.
 *
 * While it has a file `stall-member`, writes and syncs of the log and the database hang instead, and with
 * `stall-database` only the syncs of the database. While it has a file `slow-member`,
 * each of their syncs takes 100 ms. While it has a file `stall-install`, a snapshot that takes the place of the database hangs.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int is_sink(const char *path) { return strstr(path, "/sinks/") != NULL && strstr(path, "/sinks/.") == NULL; }

static int is_member(const char *path) { return strstr(path, "/member/") != NULL; }

static int is_database(const char *path) { return strstr(path, "/member/db/") != NULL; }

static int has_path(int descriptor, int (*matches)(const char *)) {
    char link[64], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
    return readlink(link, path, sizeof path - 1) > 0 && matches(path);
}

static void hang(const char *marker) {
    if (access(marker, F_OK) != 0) return;
    close((int)syscall(SYS_openat, AT_FDCWD, "stalled", O_CREAT | O_WRONLY, 0600));
    while (access(marker, F_OK) == 0) usleep(10000);
}

int fdatasync(int descriptor) {
    if (has_path(descriptor, is_sink)) hang("stall-sync");
    if (has_path(descriptor, is_member)) hang("stall-member");
    if (has_path(descriptor, is_database)) hang("stall-database");
    if (has_path(descriptor, is_member) && access("slow-member", F_OK) == 0) usleep(100000);
    return (int)syscall(SYS_fdatasync, descriptor);
}

int rename(const char *from, const char *to) {
    if (strstr(from, ".snapshot") != NULL && is_database(to)) hang("stall-install");
    return renameat(AT_FDCWD, from, AT_FDCWD, to);
}

ssize_t pwrite(int descriptor, const void *bytes, size_t count, off_t offset) {
    if (has_path(descriptor, is_member)) hang("stall-member");
    return syscall(SYS_pwrite64, descriptor, bytes, count, offset);
}

ssize_t write(int descriptor, const void *bytes, size_t count) {
    if (has_path(descriptor, is_sink)) {
        hang("stall-write");
        if (access("full", F_OK) == 0) {
            errno = ENOSPC;
            return -1;
        }
    }
    return syscall(SYS_write, descriptor, bytes, count);
}

int open(const char *path, int flags, ...) {
    va_list arguments;
    va_start(arguments, flags);
    mode_t mode = flags & O_CREAT ? va_arg(arguments, mode_t) : 0;
    va_end(arguments);
    if (is_sink(path)) hang("stall-open");
    return (int)syscall(SYS_openat, AT_FDCWD, path, flags, mode);
}
