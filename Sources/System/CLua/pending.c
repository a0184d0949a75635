// Pairs that a script reads from writes that are not applied yet. Only their key and value are known. A script that
// needs more is stopped, and the host runs it again when the pair is complete.
#include "internal.h"

static const char key_pending = 0;

// A pair that a script has kept from an earlier call has no further fields.
static int stop(lua_State *L) {
    moonraft_vm *vm = vm_of(L);
    if (!vm->has_pending_pair) return 0;
    vm_violate(vm, MOONRAFT_STOPPED);
    return vm_raise_violation(L);
}

int pending_next(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_settop(L, 2);
    // Each step of `pairs` comes here, and most tables have no metatable.
    if (lua_getmetatable(L, 1)) {
        lua_pop(L, 1);
        pending_check(L, 1);
        vm_thaw(L, 1);
        lazy_complete(L, 1);
    }
    if (raw_next(L, 1)) return 2;
    lua_pushnil(L);
    return 1;
}

int pending_rawget(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    luaL_checkany(L, 2);
    lua_settop(L, 2);
    lazy_complete(L, 1);
    lua_pushvalue(L, 2);
    if (lua_rawget(L, 1) != LUA_TNIL) return 1;
    pending_check(L, 1);
    if (!vm_thaw(L, 1)) return 1;
    lua_settop(L, 2);
    lua_rawget(L, 1);
    return 1;
}

static int pending_pairs(lua_State *L) {
    stop(L);
    lua_pushcfunction(L, pending_next);
    lua_pushvalue(L, 1);
    return 2;
}

void pending_mark(lua_State *L) {
    luaL_checkstack(L, 3, NULL);
    if (lua_rawgetp(L, LUA_REGISTRYINDEX, &key_pending) == LUA_TNIL) {
        static const luaL_Reg methods[] = {{"__index", stop}, {"__pairs", pending_pairs}, {NULL, NULL}};
        lua_pop(L, 1);
        lua_newtable(L);
        luaL_setfuncs(L, methods, 0);
        lua_pushboolean(L, 0);
        lua_setfield(L, -2, "__metatable");
        lua_pushvalue(L, -1);
        lua_rawsetp(L, LUA_REGISTRYINDEX, &key_pending);
    }
    lua_setmetatable(L, -2);
    vm_of(L)->has_pending_pair = 1;
}

void pending_check(lua_State *L, int index) {
    if (!vm_of(L)->has_pending_pair || !lua_getmetatable(L, index)) return;
    lua_rawgetp(L, LUA_REGISTRYINDEX, &key_pending);
    int is_pending = lua_rawequal(L, -1, -2);
    lua_pop(L, 2);
    if (is_pending) stop(L);
}
