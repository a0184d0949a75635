// The limits of a script: instructions, time and memory, and how a script that exceeds them is stopped.
//
// A spent budget cannot be an ordinary Lua error: pcall would catch it, and the script could run on. So vm_violate
// sets `violation` and arms the count hook for every instruction. The hook then raises an error each time it runs,
// our own pcall raises it again when it sees the flag, and scripts do not get the functions that run code with the
// hook off (xpcall, coroutines, finalizers, __close). The hook cannot see work inside C functions, so those
// functions charge for it themselves.
//
// The budget of time counts the CPU time of the thread, because wall time would reject good writes on a busy machine.
#include "internal.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

// ---- clocks ----

uint64_t moonraft_monotonic_nanoseconds(void) {
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

double moonraft_realtime_seconds(void) {
    struct timespec t;
    clock_gettime(CLOCK_REALTIME, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

// ---- budget ----

static void budget_hook(lua_State *L, lua_Debug *unused);

// Lua has only one hook, so this one also passes the count events on.
static void coverage_hook(lua_State *L, lua_Debug *event) {
    // More than noting a line takes, so that a test does not spend its time budget only because of the coverage.
    enum { NANOSECONDS_PER_LINE = 200 };
    if (event->event == LUA_HOOKCOUNT) return budget_hook(L, event);
    coverage_note(vm_of(L)->coverage, L, event);
    vm_of(L)->deadline += NANOSECONDS_PER_LINE;
}

void vm_arm(moonraft_vm *vm, int period) {
    vm->armed = period;
    if (vm->coverage)
        lua_sethook(vm->L, coverage_hook, LUA_MASKCOUNT | LUA_MASKLINE, period);
    else
        lua_sethook(vm->L, budget_hook, LUA_MASKCOUNT, period);
}

void vm_violate(moonraft_vm *vm, int kind) {
    if (vm->violation) return;
    vm->violation = kind;
    if (vm->L) vm_arm(vm, 1);
}

// The error value of a spent budget. Scripts never see it.
static const char spent_budget = 0;

int vm_raise_violation(lua_State *L) {
    // Allocates nothing: the budget may be spent because memory ran out.
    lua_pushlightuserdata(L, (void *)&spent_budget);
    return lua_error(L);
}

static uint64_t thread_nanoseconds(void) {
    struct timespec t;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

// Whether the time budget is spent. On a busy machine the thread may not run for longer than the budget, which is
// not the script's fault. So after the deadline the thread's CPU time decides, up to eight times the budget in wall
// time. Reading the CPU time is a system call. It is read for the first time once a call has taken 1 ms, and the
// time until then counts as used.
static int late(moonraft_vm *vm) {
    uint64_t now = moonraft_monotonic_nanoseconds();
    if (vm->thread_start == 0 && now - vm->start > 1000000) {
        vm->thread_start = thread_nanoseconds();
        uint64_t quarter = (vm->deadline - vm->start) / 4;
        vm->thread_used = now - vm->start < quarter ? now - vm->start : quarter;
    }
    if (now <= vm->deadline) return 0;
    uint64_t budget = vm->deadline - vm->start;
    if (now - vm->start > 8 * budget) return 1;
    return thread_nanoseconds() - vm->thread_start + vm->thread_used >= budget;
}

// Remembers the line of the script that runs. Functions written in C have none, so it looks for their caller.
static void note_place(moonraft_vm *vm) {
    lua_Debug frame;
    for (int level = 0; lua_getstack(vm->L, level, &frame); level++) {
        if (!lua_getinfo(vm->L, "Sl", &frame) || frame.currentline <= 0) continue;
        snprintf(vm->place, sizeof vm->place, "%s:%d", frame.short_src, frame.currentline);
        return;
    }
}

int vm_exceed(lua_State *L, int kind) {
    vm_violate(vm_of(L), kind);
    note_place(vm_of(L));
    return vm_raise_violation(L);
}

static int spent(moonraft_vm *vm) {
    if (vm->violation) {
        if (vm->violation == MOONRAFT_MEMORY && !vm->place[0]) note_place(vm);
        return 1;
    }
    if (vm->used > vm->limit) {
        vm_violate(vm, MOONRAFT_INSTRUCTIONS);
    } else if (late(vm)) {
        vm_violate(vm, MOONRAFT_TIME);
    } else {
        return 0;
    }
    note_place(vm);
    return 1;
}

static void budget_hook(lua_State *L, lua_Debug *unused) {
    (void)unused;
    moonraft_vm *vm = vm_of(L);
    vm->used += (uint64_t)vm->armed;
    vm->since_clock += (uint64_t)vm->armed;
    if (vm->armed == 1 && !vm->violation && vm->big_class < 4 && vm->since_clock < 50) {
        if (vm->used <= vm->limit) return;
    }
    vm->since_clock = 0;
    if (spent(vm)) vm_raise_violation(L);
    // When an allocation fails, Lua has left the script before its line can be read.
    if (vm->bytes > vm->cap / 4 * 3) note_place(vm);
}

int vm_check_budget(moonraft_vm *vm) {
    vm->since_clock = 0;
    return spent(vm);
}

// A pcall that does not catch the error of a spent budget. A memory error also ends the call: otherwise a script
// could retry a failing allocation in a loop until its time is up.
int vm_pcall(lua_State *L) {
    luaL_checkany(L, 1);
    lua_pushboolean(L, 1);
    lua_insert(L, 1);
    int status = lua_pcall(L, lua_gettop(L) - 2, LUA_MULTRET, 0);
    moonraft_vm *vm = vm_of(L);
    if (status == LUA_ERRMEM) vm_violate(vm, MOONRAFT_MEMORY);
    if (vm->violation) return vm_raise_violation(L);
    if (status != LUA_OK) {
        lua_pushboolean(L, 0);
        lua_insert(L, -2);
        return 2;
    }
    return lua_gettop(L);
}

// ---- memory ----

// A single instruction on a long string (a comparison, a concatenation, a conversion) can take long, and no hook
// interrupts it. While such strings exist, the hook runs more often; see vm_period.
static int class_of(size_t size) {
    int class = 0;
    size >>= BIG_SHIFT + 1;
    while (size) {
        class++;
        size >>= 1;
    }
    return class < BIG_CLASSES ? class : BIG_CLASSES - 1;
}

int vm_period(const moonraft_vm *vm) {
    if (vm->big_class < 0) return vm->period;
    int period = vm->period >> vm->big_class;
    return period > 1 ? period : 1;
}

static void big_recount(moonraft_vm *vm) {
    vm->big_class = vm->big_sticky;
    for (int i = 0; i < vm->big_count; i++)
        if (vm->big[i].class > vm->big_class) vm->big_class = vm->big[i].class;
}

static void big_made(moonraft_vm *vm, void *block, size_t size) {
    int class = class_of(size);
    if (vm->big_count < MAX_BIG) {
        vm->big[vm->big_count++] = (big_block){block, (uint8_t)class};
    } else if (class > vm->big_sticky) {
        vm->big_sticky = class;
    }
    if (class > vm->big_class) {
        vm->big_class = class;
        // Only shortened during a call: arming the hook restarts its count, and a script must not be able to delay
        // the hook by restarting the count again and again.
        if (vm->L && vm_period(vm) < vm->armed) vm_arm(vm, vm_period(vm));
    }
}

static void big_gone(moonraft_vm *vm, void *block) {
    for (int i = 0; i < vm->big_count; i++) {
        if (vm->big[i].block != block) continue;
        vm->big[i] = vm->big[--vm->big_count];
        big_recount(vm);
        return;
    }
}

// The collector frees hundreds of small blocks at once, which is more than the fast path of malloc holds, and the next calls
// need the same sizes again. So a VM keeps some, unless a sanitizer must see every free.
enum { MAX_SPARE_BYTES = __has_feature(address_sanitizer) ? 0 : 128 << 10 };

// These are the sizes to which glibc rounds anyway.
static size_t spare_index(size_t size) { return (size + 7) / 16; }
static size_t rounded(size_t size) { return MAX_SPARE_BYTES ? spare_index(size) * 16 + 8 : size; }

static void release(moonraft_vm *vm, void *block, size_t size) {
    if (spare_index(size) < SPARE_SIZES && vm->spare_bytes < MAX_SPARE_BYTES) {
        *(void **)block = vm->spares[spare_index(size)];
        vm->spares[spare_index(size)] = block;
        vm->spare_bytes += rounded(size);
        return;
    }
    if (size >= (size_t)1 << BIG_SHIFT) big_gone(vm, block);
    free(block);
}

static void *take_spare(moonraft_vm *vm, size_t size) {
    void **block = spare_index(size) < SPARE_SIZES ? vm->spares[spare_index(size)] : NULL;
    if (!block) return NULL;
    vm->spares[spare_index(size)] = *block;
    vm->spare_bytes -= rounded(size);
    return block;
}

void vm_free_spares(moonraft_vm *vm) {
    for (size_t i = 0; i < SPARE_SIZES; i++)
        while (vm->spares[i]) free(take_spare(vm, i * 16 + 8));
}

void *vm_allocate(void *context, void *block, size_t old, size_t size) {
    moonraft_vm *vm = context;
    size_t before = block ? old : 0;
    if (size == 0) {
        vm->bytes -= before;
        if (block) release(vm, block, old);
        return NULL;
    }
    if (size > before && (size > vm->block_cap || vm->bytes - before + size > vm->cap)) {
        // After a failed allocation Lua collects all garbage and retries once. The hook does not run during that walk
        // of the heap.
        if (++vm->rejections > MAX_REJECTIONS) vm_violate(vm, MOONRAFT_MEMORY);
        return NULL;
    }
    void *fresh = block ? NULL : take_spare(vm, size);
    if (!fresh) fresh = realloc(block, rounded(size));
    if (!fresh) return size <= before ? block : NULL;
    vm->bytes = vm->bytes - before + size;
    // For a new block Lua passes the kind of object in `old`.
    if (!block && size >= (size_t)1 << BIG_SHIFT && old == LUA_TSTRING) big_made(vm, fresh, size);
    return fresh;
}
