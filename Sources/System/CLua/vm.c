// Creates and destroys VMs.
#include "internal.h"

#include <stdlib.h>

static int panic(lua_State *L) {
    (void)L;
    // Unreachable: every call into Lua is protected.
    abort();
}

moonraft_vm *moonraft_vm_create(const moonraft_vm_options *options) {
    moonraft_vm *vm = calloc(1, sizeof *vm);
    if (!vm) return NULL;
    vm->cap = options->memory_bytes;
    vm->block_cap = options->memory_bytes / 4;
    vm->period = options->hook_period > 0 ? options->hook_period : 100;
    vm->big_class = vm->big_sticky = -1;
    vm->host = options->host;
    vm->sources = options->sources;
    vm->coverage = options->coverage;
    vm->hooks = options->hooks;
    vm->limit = UINT64_MAX;
    vm->start = moonraft_monotonic_nanoseconds();
    vm->deadline = vm->start + (UINT64_C(1) << 60);
    lua_State *L = lua_newstate(vm_allocate, vm);
    if (!L) {
        free(vm);
        return NULL;
    }
    lua_atpanic(L, panic);
    *(moonraft_vm **)lua_getextraspace(L) = vm;
    vm->L = L;
    lua_pushcfunction(L, vm_set_up);
    lua_pushlightuserdata(L, (void *)options);
    if (lua_pcall(L, 1, 1, 0) != LUA_OK) {
        moonraft_vm_destroy(vm);
        return NULL;
    }
    // Slot 1 of the stack holds the trampoline for the life of the VM.
    vm_arm(vm, vm->period);
    return vm;
}

void moonraft_vm_destroy(moonraft_vm *vm) {
    if (!vm) return;
    if (vm->L) {
        // Scripts cannot register finalizers, so closing the state runs no script code.
        lua_sethook(vm->L, NULL, 0, 0);
        lua_close(vm->L);
    }
    vm_free_spares(vm);
    for (int i = 0; i < vm->test_count; i++) free(vm->test_names[i]);
    for (int i = 0; i < MAX_PURE; i++) memo_free(vm->memos[i]);
    buffer_free(&vm->results);
    buffer_free(&vm->encoded);
    buffer_free(&vm->scratch);
    buffer_free(&vm->tree);
    buffer_free(&vm->marks);
    buffer_free(&vm->entries);
    free(vm);
}

static int set_global(lua_State *L) {
    vm_request *r = lua_touserdata(L, 1);
    lua_rawgetp(L, LUA_REGISTRYINDEX, &key_env);
    lua_getmetatable(L, -1);
    lua_getfield(L, -1, "__index");
    marshal_decode(L, r->bytes, r->count);
    if (lua_istable(L, -1)) vm_freeze(L);
    lua_setfield(L, -2, r->chunk);
    return 0;
}

int32_t moonraft_vm_set_global(
    moonraft_vm *vm, const char *name, const uint8_t *bytes, size_t count) {
    vm_request r = {.chunk = name, .bytes = bytes, .count = count};
    vm_begin(vm, MOONRAFT_PHASE_LOAD, (moonraft_budget){UINT64_MAX / 2, 10000000000u});
    return vm_protected_call(vm, set_global, &r, 0);
}

const moonraft_outcome *moonraft_vm_outcome(const moonraft_vm *vm) { return &vm->outcome; }
size_t moonraft_vm_memory(const moonraft_vm *vm) { return vm->bytes; }
