// Lua's basic functions and os, reduced to what a plugin may use.
#include "internal.h"

#include <string.h>

const char key_log = 0;

// Rejects metamethods whose work the budget does not see: finalizers run with hooks off, and weak tables are work
// for the garbage collector.
static int base_setmetatable(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    int type = lua_type(L, 2);
    luaL_argexpected(L, type == LUA_TNIL || type == LUA_TTABLE, 2, "nil or table");
    lazy_complete(L, 1);
    if (type == LUA_TTABLE) {
        lazy_complete(L, 2);
        static const char *const rejected[] = {"__gc", "__close", "__mode"};
        for (int i = 0; i < 3; i++) {
            lua_pushstring(L, rejected[i]);
            lua_rawget(L, 2);
            if (!lua_isnil(L, -1)) return luaL_error(L, "a metatable with %s is rejected", rejected[i]);
            lua_pop(L, 1);
        }
    }
    if (luaL_getmetafield(L, 1, "__metatable") != LUA_TNIL) return luaL_error(L, "cannot change a protected metatable");
    lua_settop(L, 2);
    lua_setmetatable(L, 1);
    return 1;
}

static int call_completed(lua_State *L) {
    if (lua_istable(L, 1)) lazy_complete(L, 1);
    return call_stock(L);
}

// Lua's own function would return its own `next`, which knows neither lazy nor read-only tables.
static int base_pairs(lua_State *L) {
    luaL_checkany(L, 1);
    if (luaL_getmetafield(L, 1, "__pairs") != LUA_TNIL) {
        lua_pushvalue(L, 1);
        lua_call(L, 1, 3);
        return 3;
    }
    lua_pushcfunction(L, pending_next);
    lua_pushvalue(L, 1);
    lua_pushnil(L);
    return 3;
}

static int base_collectgarbage(lua_State *L) {
    const char *option = luaL_optstring(L, 1, "count");
    if (strcmp(option, "count") != 0) return luaL_error(L, "collectgarbage is limited to \"count\"");
    lua_pushnumber(L, (double)vm_of(L)->bytes / 1024);
    return 1;
}

static int base_print(lua_State *L) {
    show_values(L);
    if (lua_rawgetp(L, LUA_REGISTRYINDEX, &key_log) == LUA_TNIL) return 0;
    lua_insert(L, -2);
    lua_call(L, 1, 0);
    return 0;
}

// ---- os ----

static double host_now(lua_State *L) {
    moonraft_vm *vm = vm_of(L);
    memo_spoil(vm);
    return vm->host.now ? vm->host.now(vm->host.context) : moonraft_realtime_seconds();
}

static int os_time(lua_State *L) {
    if (lua_isnoneornil(L, 1)) {
        lua_pushinteger(L, (lua_Integer)host_now(L));
        return 1;
    }
    return call_stock(L);
}

static int os_date(lua_State *L) {
    size_t count;
    luaL_optlstring(L, 1, "%c", &count);
    vm_charge(L, count * 4);
    lua_settop(L, 2);
    if (lua_isnil(L, 2)) {
        lua_pushinteger(L, (lua_Integer)host_now(L));
        lua_replace(L, 2);
    }
    return call_stock(L);
}

int base_open(lua_State *L) {
    static const char *const kept[] = {
        "assert", "error", "ipairs", "rawequal", "rawlen", "select", "tostring", "type",
    };
    lua_newtable(L);
    int globals = lua_gettop(L);
    luaopen_base(L);
    for (size_t i = 0; i < sizeof kept / sizeof *kept; i++) {
        lua_getfield(L, -1, kept[i]);
        lua_setfield(L, globals, kept[i]);
    }
    wrap_stock(L, globals + 1, globals, "tonumber", call_charged);
    wrap_stock(L, globals + 1, globals, "getmetatable", call_completed);
    wrap_stock(L, globals + 1, globals, "rawset", call_completed);
    lua_settop(L, globals);
    lua_pushliteral(L, "Lua 5.4");
    lua_setfield(L, globals, "_VERSION");
    static const luaL_Reg own[] = {
        {"next", pending_next},
        {"pairs", base_pairs},
        {"rawget", pending_rawget},
        {"pcall", vm_pcall},
        {"setmetatable", base_setmetatable},
        {"collectgarbage", base_collectgarbage},
        {"print", base_print},
        {"require", vm_require},
        {NULL, NULL},
    };
    luaL_setfuncs(L, own, 0);

    luaopen_os(L);
    lua_newtable(L);
    lua_getfield(L, -2, "clock");
    lua_setfield(L, -2, "clock");
    lua_getfield(L, -2, "time");
    lua_pushcclosure(L, os_time, 1);
    lua_setfield(L, -2, "time");
    lua_getfield(L, -2, "date");
    lua_pushcclosure(L, os_date, 1);
    lua_setfield(L, -2, "date");
    lua_setfield(L, globals, "os");
    lua_settop(L, globals);
    return 1;
}
