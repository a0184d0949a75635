// Small C helpers for what Swift cannot do portably or cheaply: CRC32C, event descriptors, thread names, bcrypt,
// process statistics, arguments, DNS and messages to systemd. Every function is thread-safe unless it says
// otherwise.
#ifndef MOONRAFT_CSUPPORT_H
#define MOONRAFT_CSUPPORT_H

#include <stddef.h>
#include <stdint.h>

// The version of Moonraft. The server and the command line client report it.
#define MOONRAFT_VERSION "0.9.0"

// ---- CRC32C (Castagnoli, reflected polynomial 0x82f63b78) ----

// Extends the finished checksum `seed` (0 for a new one) by `length` bytes. Uses the SSE4.2 instruction if the
// processor has it, otherwise slice-by-8 tables; both give the same value.
uint32_t moonraft_crc32c(uint32_t seed, const void *_Nullable bytes, size_t length);

// Extends `seed` by the eight little-endian bytes of `value`.
uint32_t moonraft_crc32c_u64(uint32_t seed, uint64_t value);

// The version with tables, exported so that a test can compare it with the instruction.
uint32_t moonraft_crc32c_software(uint32_t seed, const void *_Nullable bytes, size_t length);

// ---- eventfd ----

// Creates a non-blocking, close-on-exec event descriptor. Returns -1 with errno on failure.
int moonraft_eventfd_create(void);

// Adds one to the counter and wakes a waiter. Returns 0, or -1 with errno. A full counter counts as signalled.
int moonraft_eventfd_signal(int descriptor);

// Resets the counter. Returns 1 if it was signalled, 0 if not, -1 with errno.
int moonraft_eventfd_drain(int descriptor);

// Waits at most `milliseconds` (-1: no limit) and resets the counter. Returns 1 if signalled, 0 after a timeout or
// a signal handler, -1 with errno.
int moonraft_eventfd_wait(int descriptor, int milliseconds);

// ---- threads ----

// Names the calling thread; Linux keeps the first 15 bytes. Returns 0 or an errno.
int moonraft_thread_set_name(const char *_Nonnull name);

// Sets the calling thread's nice value; Linux keeps one for each thread. Returns 0 or an errno. Any process may
// raise the value; lowering it again needs a privilege.
int moonraft_thread_set_nice(int nice);

// Gives the calling thread a normal share of the processor, but it interrupts no other thread when it wakes up
// (SCHED_BATCH, sched(7)). Returns 0 or an errno.
int moonraft_thread_set_batch(void);

// Returns the free pages of the allocator to the system. By itself, it does so only at the end of a heap. Other threads
// may have to wait for it.
void moonraft_return_free_memory(void);

// Drops pages of a mapped file from the page cache. Before Linux 5.4 it does nothing.
void moonraft_page_out(void *_Nullable start, size_t length);

// ---- files ----

// open(2) and flock(2) without variadic arguments. They return -1 with errno on failure. O_CLOEXEC is always added.
int moonraft_open(const char *_Nonnull path, int flags, unsigned int mode);
int moonraft_flock_exclusive(int descriptor);

// sync_file_range(2): starts writing the dirty pages of a range to disk. With `wait` it returns only when they are
// written, which does not yet make them durable. Returns 0, or -1 with errno.
int moonraft_write_back(int descriptor, int64_t offset, int64_t length, int wait);

// Turns O_DIRECT on if statx(2) reports that the file supports it with this alignment. Linux does so since 6.1, for
// example for ext4 and XFS. Returns 0, or -1 if nothing has changed.
int moonraft_bypass_cache(int descriptor, uint32_t alignment);

// ---- bcrypt (libxcrypt) ----

enum {
    // "$2a$NN$", 22 characters of salt, 31 of digest, and the terminating zero.
    MOONRAFT_BCRYPT_HASH_BYTES = 61,
    MOONRAFT_BCRYPT_SALT_BYTES = 16,
    // bcrypt uses only this many bytes of a password and ignores the rest.
    MOONRAFT_BCRYPT_PASSWORD_BYTES = 72,
};

// Hashes a password with 16 bytes of salt from the caller. `cost` is 4...31. Writes a zero-terminated "$2a$" hash,
// the form that Go's bcrypt (and so etcd) stores. Returns 0, or -1 if the cost is out of range, the password
// contains a zero byte (bcrypt would stop there), or the library fails.
int moonraft_bcrypt_hash(
    const void *_Nullable password, size_t length, int cost, const uint8_t *_Nonnull salt16,
    char *_Nonnull out);

// Returns 1 if the password matches the zero-terminated hash ("$2a$", "$2b$" or "$2y$") and 0 if not. Returns -1 if
// the hash is not a bcrypt hash or the password contains a zero byte. Compares in constant time.
int moonraft_bcrypt_verify(
    const void *_Nullable password, size_t length, const char *_Nonnull hash);

// ---- process statistics ----

struct moonraft_process_statistics {
    uint64_t cpu_user_microseconds;
    uint64_t cpu_system_microseconds;
    uint64_t resident_bytes;
    uint64_t virtual_bytes;
    uint64_t open_descriptors;
    uint64_t max_descriptors;
    // Unix time; 0 if /proc does not say.
    double start_time_seconds;
};

// Reads getrusage and /proc/self. Returns 0, or -1 with errno. A value that cannot be read is 0.
int moonraft_process_statistics_read(struct moonraft_process_statistics *_Nonnull out);

// ---- arguments ----

// The arguments of the process as the loader passed them, ended by a null pointer; the first is the program's name.
// Swift's CommandLine looks for them on the stack next to the environment, and does not find them if a preloaded
// library has changed the environment (swiftlang/swift issue 76080).
char *_Nullable const *_Nonnull moonraft_arguments(void);

// ---- DNS ----

// A server of a service (RFC 2782).
struct moonraft_srv {
    uint16_t priority;
    uint16_t weight;
    uint16_t port;
    char target[256];
};

// Asks the system's name servers for SRV records. Returns the length of the response, or -1 if there are none.
int moonraft_srv_query(const char *_Nonnull name, uint8_t *_Nonnull answer, int capacity);

// Reads up to `capacity` records from a response. Returns their number, or -1 if the response is malformed.
int moonraft_srv_parse(
    const uint8_t *_Nonnull answer, int length, struct moonraft_srv *_Nonnull records, int capacity);

// ---- Processes ----

// Starts a program that gets SIGTERM when the calling thread ends, also if this process is killed. It gets no signals from the
// terminal, and writes to `output`. Returns its id, or a negated errno.
int moonraft_spawn_dependent(char *_Nullable const *_Nonnull arguments, int output);

// ---- systemd ----

// Sends a state such as "READY=1" to the service manager's socket, whose path is the value of NOTIFY_SOCKET.
// Returns 0 or an errno.
int moonraft_notify(const char *_Nonnull socket_path, const char *_Nonnull state);

// ---- The key index ----

// Asks the processor to load these bytes into its cache, and does not wait for them.
static inline void moonraft_prefetch(const void *_Nullable start, size_t length) {
    for (size_t offset = 0; offset < length; offset += 64) __builtin_prefetch((const char *)start + offset);
}

#endif
