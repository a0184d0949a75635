// Handles: userdata that scripts can hold and that only the host can read.
#include "internal.h"

const char key_handles = 0;

const char *handle_kind_name(int32_t kind) {
    static const char *const names[MOONRAFT_HANDLES] = {
        "", "secret", "file", "keys", "sink", "metric", "plugin_under_test", "records", "regex", "req", "id", "rec",
        "cred", "peer", "op",
    };
    return kind > 0 && kind < MOONRAFT_HANDLES ? names[kind] : "";
}

void handle_push(lua_State *L, int32_t kind, int32_t number) {
    handle *h = lua_newuserdatauv(L, sizeof *h, 0);
    h->kind = kind;
    h->number = number;
    handle_set_metatable(L, kind);
}

void handle_set_metatable(lua_State *L, int32_t kind) {
    lua_rawgetp(L, LUA_REGISTRYINDEX, &key_handles);
    lua_rawgeti(L, -1, kind);
    lua_setmetatable(L, -3);
    lua_pop(L, 1);
}

handle *handle_at(lua_State *L, int index) {
    // Every full userdata that a script can hold is a handle.
    return lua_type(L, index) == LUA_TUSERDATA ? lua_touserdata(L, index) : NULL;
}
