/* Preloaded into a member, writes the bytes that it has allocated and not freed to the file HEAPUSE_FILE, once a second.
 *
 * Resident memory cannot show a slow leak, because it includes the free space of all the allocator's arenas.
 */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <malloc.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

static int file;

static void *report(void *unused) {
    for (;; sleep(1)) {
        struct mallinfo2 heap = mallinfo2();
        uint64_t bytes = heap.uordblks + heap.hblkhd;
        if (pwrite(file, &bytes, sizeof bytes, 0) != sizeof bytes) err(1, "HEAPUSE_FILE");
    }
    return unused;
}

__attribute__((constructor)) static void start(void) {
    const char *path = getenv("HEAPUSE_FILE");
    if (!path) return;
    file = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    if (file < 0) err(1, "%s", path);

    // The signals of the member must not reach this thread.
    sigset_t all, previous;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &previous);
    pthread_t thread;
    if (pthread_create(&thread, NULL, report, NULL) != 0) errx(1, "cannot start a thread");
    pthread_sigmask(SIG_SETMASK, &previous, NULL);
}
