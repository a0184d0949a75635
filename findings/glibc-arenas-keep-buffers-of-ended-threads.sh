#!/usr/bin/env bash
# glibc 2.36 (Debian 12): threads that run one after the other, and free all that they allocate, leave their buffers in every
# arena if the process has more threads than arenas. malloc_trim(0) does not return that memory.
# Seen, with 16 arenas (the default for two cores), 20 idle threads and 64 jobs of 4 MiB: after malloc_trim, a thread for each
# job leaves 60 MiB resident, and one thread for all jobs 4 MiB.
. "$(dirname "$0")/lib.sh"

expect "the installed C library" "glibc 2.36" "$(getconf GNU_LIBC_VERSION)"
cd "$work"
cat >jobs.c <<'C'
#include <malloc.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static sem_t has_arena;

static void *idle(void *unused) {
    free(malloc(1));
    sem_post(&has_arena);
    pause();
    return unused;
}

static void *work(void *count) {
    for (int job = 0; job < *(int *)count; job++) free(memset(malloc(4 << 20), 1, 4 << 20));
    return NULL;
}

static long resident_bytes(void) {
    long pages = 0;
    fscanf(fopen("/proc/self/statm", "r"), "%*d %ld", &pages);
    return pages * getpagesize();
}

int main(int argc, char **argv) {
    int jobs_per_thread = atoi(argv[1]);
    pthread_t thread;
    sem_init(&has_arena, 0, 0);
    for (int each = 0; each < 20; each++) {
        pthread_create(&thread, NULL, idle, NULL);
        sem_wait(&has_arena);
    }
    long before = resident_bytes();
    for (int done = 0; done < 64; done += jobs_per_thread) {
        pthread_create(&thread, NULL, work, &jobs_per_thread);
        pthread_join(thread, NULL);
    }
    malloc_trim(0);
    printf("%ld\n", (resident_bytes() - before + (2 << 20)) / (4 << 20));
}
C
clang -O0 -pthread -o jobs jobs.c
export MALLOC_ARENA_MAX=16
expect "buffers that stay resident with a thread for each job" 15 "$(./jobs 1)"
expect "with one thread for all jobs" 1 "$(./jobs 64)"
