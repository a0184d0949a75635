// The texts of decoded numbers, so that json.encode does not turn 1.0 into 1, or round an id of 20 digits.
//
// A Lua number has no room for its text, so the text belongs to its place in a table. An integer that was rounded also keeps
// its digits if a script moves it to another place in the same call.
#include "json_tree.h"

#include <stdlib.h>

// In the registry: for each table the texts of its members, and the digits of rounded integers by their value.
static const char key_texts = 0, key_digits = 0;

static void push_text(lua_State *L, const json_node *number) {
    json_node text = json_text_of_float(number);
    lua_pushlstring(L, text.text, text.count);
}

void json_numbers_open(lua_State *L) {
    lua_newtable(L);
    lua_createtable(L, 0, 1);
    lua_pushliteral(L, "k");
    lua_setfield(L, -2, "__mode");
    lua_setmetatable(L, -2);
    lua_rawsetp(L, LUA_REGISTRYINDEX, &key_texts);
}

void json_keep_text(lua_State *L, int table, const json_node *number) {
    luaL_checkstack(L, 5, NULL);
    int key = lua_gettop(L);
    table = lua_absindex(L, table);
    lua_rawgetp(L, LUA_REGISTRYINDEX, &key_texts);
    lua_pushvalue(L, table);
    if (lua_rawget(L, -2) == LUA_TNIL) {
        lua_newtable(L);
        lua_pushvalue(L, table);
        lua_pushvalue(L, -2);
        lua_rawset(L, key + 1);
    }
    lua_pushvalue(L, key);
    push_text(L, number);
    lua_rawset(L, -3);
    lua_settop(L, key);
}

void json_keep_digits(lua_State *L, const json_node *number) {
    if (!json_is_rounded_integer(number)) return;
    luaL_checkstack(L, 5, NULL);
    if (!vm_of(L)->has_rounded_integers) {
        lua_newtable(L);
        lua_rawsetp(L, LUA_REGISTRYINDEX, &key_digits);
        vm_of(L)->has_rounded_integers = 1;
    }
    lua_rawgetp(L, LUA_REGISTRYINDEX, &key_digits);
    lua_pushnumber(L, number->number);
    push_text(L, number);
    lua_pushvalue(L, -2);
    // If two integers round to the same float, nothing shows whether a script has put one in the place of the other.
    int is_ambiguous = lua_rawget(L, -4) != LUA_TNIL && !lua_rawequal(L, -1, -2);
    lua_pop(L, 1 + is_ambiguous);
    if (is_ambiguous) lua_pushboolean(L, 0);
    lua_rawset(L, -3);
    lua_pop(L, 1);
}

// Leaves what it has looked at on the stack.
static int find_by_place(lua_State *L, int table, int key, double value) {
    lua_rawgetp(L, LUA_REGISTRYINDEX, &key_texts);
    lua_pushvalue(L, table);
    if (lua_rawget(L, -2) == LUA_TNIL) return 0;
    lua_pushvalue(L, key);
    if (lua_rawget(L, -2) == LUA_TNIL) return 0;
    vm_charge(L, lua_rawlen(L, -1) / 4);
    return strtod(lua_tostring(L, -1), NULL) == value;
}

static int find_by_value(lua_State *L, double value) {
    if (!vm_of(L)->has_rounded_integers) return 0;
    lua_rawgetp(L, LUA_REGISTRYINDEX, &key_digits);
    lua_pushnumber(L, value);
    if (lua_rawget(L, -2) == LUA_TBOOLEAN) luaL_error(L, "two integers are too large to be told apart; edit the text with json.set");
    return !lua_isnil(L, -1);
}

int json_push_kept_text(lua_State *L, int table, double value) {
    luaL_checkstack(L, 6, NULL);
    int key = lua_gettop(L), is_found = find_by_value(L, value) || find_by_place(L, table, key, value);
    if (is_found) lua_replace(L, key);
    lua_settop(L, key - !is_found);
    return is_found;
}
