// Which tables are arrays. An empty table can be either, so json.array and json.decode mark arrays with a metatable.
#include "internal.h"

const char key_array = 0;

void array_push(lua_State *L) {
    lua_newtable(L);
    lua_rawgetp(L, LUA_REGISTRYINDEX, &key_array);
    lua_setmetatable(L, -2);
}

int array_is_marked(lua_State *L, int index) {
    // Every encoder asks this before it writes a table without items.
    pending_check(L, index);
    if (!lua_getmetatable(L, index)) return 0;
    lua_rawgetp(L, LUA_REGISTRYINDEX, &key_array);
    int marked = lua_rawequal(L, -1, -2);
    lua_pop(L, 2);
    return marked;
}

int array_has_index(lua_State *L, int index, lua_Unsigned length) {
    return lua_isinteger(L, index) && (lua_Unsigned)lua_tointeger(L, index) - 1 < length;
}

int array_check(lua_State *L, int index, lua_Unsigned *count) {
    lua_Unsigned n = lua_rawlen(L, index);
    *count = n;
    if (n == 0) return array_is_marked(L, index);
    lua_Unsigned keys = 0;
    lua_pushnil(L);
    while (table_next(L, index)) {
        lua_pop(L, 1);
        if (++keys > n || !array_has_index(L, -1, n)) {
            lua_pop(L, 1);
            return 0;
        }
    }
    return keys == n;
}
