// json.decode and json.get, which copy a tree or a part of it into Lua; json.array and json.is_array.
#include "json_tree.h"

int json_decode(lua_State *L) {
    const json_node *document = json_parse(L, 1);
    if (!document) return json_failure(L);
    size_t count;
    const char *text = json_parsed_text(&count);
    json_push_lazily(L, document, text, count);
    return 1;
}

// The part of `value` that the step on top of the stack names, or NULL.
static const json_node *step_into(lua_State *L, const json_node *value) {
    if (lua_type(L, -1) == LUA_TSTRING) {
        size_t count;
        const char *name = lua_tolstring(L, -1, &count);
        return value->type == JSON_OBJECT ? json_member(L, value, name, count) : NULL;
    }
    lua_Integer left = lua_tointeger(L, -1);
    if (value->type != JSON_ARRAY) return NULL;
    FOR_ITEMS(item, value)
        if (left > 0 && --left == 0) return item;
    return NULL;
}

// json.get(text, path)
int json_get(lua_State *L) {
    lua_settop(L, 2);
    lua_Integer steps = json_read_path(L, "json.get");
    const json_node *value = json_parse(L, 1);
    if (!value) return json_failure(L);
    for (lua_Integer i = 1; value && i <= steps; i++) {
        lua_rawgeti(L, 2, i);
        value = step_into(L, value);
        lua_pop(L, 1);
    }
    if (value) json_push(L, value);
    else luaL_pushfail(L);
    return 1;
}

int json_array(lua_State *L) {
    if (lua_isnoneornil(L, 1)) {
        lua_settop(L, 0);
        lua_newtable(L);
    }
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_settop(L, 1);
    lazy_complete(L, 1);
    if (luaL_getmetafield(L, 1, "__metatable") != LUA_TNIL) lua_pop(L, 1);
    if (lua_getmetatable(L, 1)) {
        if (array_is_marked(L, 1)) {
            lua_settop(L, 1);
            return 1;
        }
        return luaL_error(L, "the table has a metatable of its own");
    }
    lua_rawgetp(L, LUA_REGISTRYINDEX, &key_array);
    lua_setmetatable(L, 1);
    return 1;
}

int json_is_array(lua_State *L) {
    int array = lua_istable(L, 1);
    if (array && !array_is_marked(L, 1)) {
        lua_Unsigned length = lua_rawlen(L, 1);
        size_t keys = 0;
        int outside = 0;
        lua_pushnil(L);
        while (length > 0 && table_next(L, 1)) {
            keys++;
            if (!array_has_index(L, -2, length)) outside = 1;
            lua_pop(L, 1);
        }
        vm_charge(L, keys);
        array = length > 0 && keys == length && !outside;
    }
    lua_pushboolean(L, array);
    return 1;
}
