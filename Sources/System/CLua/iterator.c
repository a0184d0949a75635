// Iterators over pairs, for `for pair in op:deleted(prefix) do`. The host returns them page by page: its function takes
// two arguments and the last key so far, and returns an array of pairs and whether there are more.
#include "internal.h"

enum { FUNCTION = 1, FIRST_ARGUMENT, SECOND_ARGUMENT, LAST_KEY, PAGE, POSITION, HAS_MORE, UPVALUES = HAS_MORE };

static void fetch_page(lua_State *L) {
    for (int i = FUNCTION; i <= LAST_KEY; i++) lua_pushvalue(L, lua_upvalueindex(i));
    lua_call(L, 3, 2);
    lua_replace(L, lua_upvalueindex(HAS_MORE));
    // The script can change a pair, so its key is read now.
    if (lua_rawgeti(L, -1, (lua_Integer)lua_rawlen(L, -1)) == LUA_TTABLE) {
        lua_getfield(L, -1, "key");
        lua_replace(L, lua_upvalueindex(LAST_KEY));
    }
    lua_pop(L, 1);
    lua_replace(L, lua_upvalueindex(PAGE));
}

static int next_pair(lua_State *L) {
    lua_Integer position = lua_tointeger(L, lua_upvalueindex(POSITION)) + 1;
    int is_used_up = position > (lua_Integer)lua_rawlen(L, lua_upvalueindex(PAGE));
    if (is_used_up && lua_toboolean(L, lua_upvalueindex(HAS_MORE))) {
        fetch_page(L);
        position = 1;
    }
    lua_pushinteger(L, position);
    lua_replace(L, lua_upvalueindex(POSITION));
    lua_rawgeti(L, lua_upvalueindex(PAGE), position);
    return 1;
}

static int open_iterator(lua_State *L) {
    lua_settop(L, 2);
    lua_pushvalue(L, lua_upvalueindex(FUNCTION));
    lua_insert(L, 1);
    lua_settop(L, POSITION);
    lua_pushboolean(L, 1);
    lua_pushcclosure(L, next_pair, UPVALUES);
    return 1;
}

void iterator_wrap(lua_State *L) { lua_pushcclosure(L, open_iterator, 1); }
