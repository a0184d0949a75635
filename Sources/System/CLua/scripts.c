// Procedures and timers: the named functions in the fields `procedures` and `timers` of the entry table.
#include "internal.h"

static const char key_scripts[2] = {0};

static const void *key_of(int phase) { return &key_scripts[phase == MOONRAFT_PHASE_TIMER]; }

// The host gets a copy, so a script cannot replace these functions after they were checked.
static void keep(lua_State *L, int entry, int phase, const char *field) {
    lua_newtable(L);
    int copy = lua_gettop(L);
    lua_pushstring(L, field);
    int type = lua_rawget(L, entry);
    if (type == LUA_TTABLE) {
        for (lua_pushnil(L); lua_next(L, copy + 1); lua_settop(L, copy + 2)) {
            if (lua_type(L, -2) != LUA_TSTRING || !lua_isfunction(L, -1))
                luaL_error(L, "%s must map names to functions", field);
            lua_pushvalue(L, -2);
            lua_insert(L, -2);
            lua_rawset(L, copy);
        }
        vm_of(L)->present |= 1u << phase;
    }
    lua_settop(L, copy);
    lua_rawsetp(L, LUA_REGISTRYINDEX, key_of(phase));
}

void scripts_keep(lua_State *L, int index) {
    keep(L, index, MOONRAFT_PHASE_PROCEDURE, "procedures");
    keep(L, index, MOONRAFT_PHASE_TIMER, "timers");
}

void scripts_push(lua_State *L, int phase) { lua_rawgetp(L, LUA_REGISTRYINDEX, key_of(phase)); }

int scripts_prepare_call(lua_State *L) {
    int phase = vm_of(L)->phase;
    scripts_push(L, phase);
    lua_pushvalue(L, 1);
    if (lua_rawget(L, -2) != LUA_TFUNCTION) luaL_error(L, "there is no function '%s'", lua_tostring(L, 1));
    lua_replace(L, 1);
    lua_settop(L, 2);
    if (phase == MOONRAFT_PHASE_TIMER) return 1;
    if (lua_rawlen(L, 2) == 0) {
        lua_newtable(L);
        lua_replace(L, 2);
        return 1;
    }
    lua_pushcfunction(L, json_decode);
    lua_insert(L, 2);
    lua_call(L, 1, 2);
    if (lua_islightuserdata(L, 2)) {
        // Clients send `null` for no arguments.
        lua_newtable(L);
        lua_replace(L, 2);
    }
    if (!lua_isnil(L, 2)) {
        lua_settop(L, 2);
        return 1;
    }
    lua_pushfstring(L, "the arguments are not JSON: %s", lua_tostring(L, 3));
    lua_replace(L, 3);
    lua_remove(L, 1);
    return 0;
}
