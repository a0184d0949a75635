// The named functions in the fields `procedures`, `timers` and `jobs` of the entry table.
#include "internal.h"

static const char key_scripts[3] = {0};

static const void *key_of(int phase) { return &key_scripts[phase - MOONRAFT_PHASE_PROCEDURE]; }

// The host gets a copy, so a script cannot replace these functions after they were checked.
static void keep(lua_State *L, int entry, int phase, const char *field) {
    lua_newtable(L);
    int copy = lua_gettop(L);
    lua_pushstring(L, field);
    int type = lua_rawget(L, entry);
    if (type == LUA_TTABLE) {
        for (lua_pushnil(L); table_next(L, copy + 1); lua_settop(L, copy + 2)) {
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
    keep(L, index, MOONRAFT_PHASE_JOB, "jobs");
}

void scripts_push(lua_State *L, int phase) { lua_rawgetp(L, LUA_REGISTRYINDEX, key_of(phase)); }

// Replaces the JSON text on top of the stack by its value, or by an empty table if there is none.
// If it is not JSON, this leaves nil and a message in its place and returns 0.
static int decode_arguments(lua_State *L) {
    int index = lua_gettop(L);
    if (lua_rawlen(L, index) > 0) {
        lua_pushcfunction(L, json_decode);
        lua_insert(L, index);
        lua_call(L, 1, 2);
        if (lua_isnil(L, index)) {
            const char *verdict = vm_of(L)->has_met_json_limit ? "cannot be read" : "are not JSON";
            lua_pushfstring(L, "the arguments %s: %s", verdict, lua_tostring(L, index + 1));
            lua_replace(L, index + 1);
            return 0;
        }
        lua_settop(L, index);
        // Clients send `null` for no arguments.
        if (!lua_islightuserdata(L, index)) return 1;
    }
    lua_newtable(L);
    lua_replace(L, index);
    return 1;
}

int scripts_prepare_call(lua_State *L) {
    int phase = vm_of(L)->phase;
    scripts_push(L, phase);
    lua_pushvalue(L, 1);
    if (lua_rawget(L, -2) != LUA_TFUNCTION) luaL_error(L, "there is no function '%s'", lua_tostring(L, 1));
    lua_replace(L, 1);
    lua_settop(L, 2);
    if (phase == MOONRAFT_PHASE_TIMER) return 1;
    if (phase == MOONRAFT_PHASE_JOB) lua_getfield(L, 2, "args");
    if (!decode_arguments(L)) {
        lua_rotate(L, 1, 2);
        lua_settop(L, 2);
        return 0;
    }
    if (phase == MOONRAFT_PHASE_JOB) lua_setfield(L, 2, "args");
    return 1;
}
