// json.schema. The validator is the Lua code in schema/. It runs in the sandbox, so the budget of a hook meters it like
// the plugin's own code. A VM loads it with the first call.
#include "internal.h"

#include <math.h>

// `#embed` is from C23, and the compiler knows it in every mode.
#pragma clang diagnostic ignored "-Wc23-extensions"

static const uint8_t values[] = {
#embed "schema/values.lua"
};
static const uint8_t uri[] = {
#embed "schema/uri.lua"
};
static const uint8_t patterns[] = {
#embed "schema/patterns.lua"
};
static const uint8_t evaluation[] = {
#embed "schema/evaluation.lua"
};
static const uint8_t assertions[] = {
#embed "schema/assertions.lua"
};
static const uint8_t applicators[] = {
#embed "schema/applicators.lua"
};
static const uint8_t metaschema[] = {
#embed "schema/metaschema.lua"
};
static const uint8_t compiler[] = {
#embed "schema/compiler.lua"
};
static const uint8_t api[] = {
#embed "schema/api.lua"
};

// Each module gets a table of the modules above it as its argument.
#define MODULE(name) {#name, "=json.schema/" #name, name, sizeof name}
static const struct {
    const char *name;
    const char *chunk;
    const uint8_t *bytes;
    size_t count;
} modules[] = {
    MODULE(values),      MODULE(uri),        MODULE(patterns), MODULE(evaluation), MODULE(assertions),
    MODULE(applicators), MODULE(metaschema), MODULE(compiler), MODULE(api),
};

static const char key_schema = 0;

// kind(value): the JSON type of a value, or nil if it has none. Integers are "number".
static int native_kind(lua_State *L) {
    const char *kind = NULL;
    switch (lua_type(L, 1)) {
    case LUA_TLIGHTUSERDATA: kind = "null"; break;
    case LUA_TBOOLEAN: kind = "boolean"; break;
    case LUA_TSTRING: kind = "string"; break;
    case LUA_TNUMBER: kind = isnan(lua_tonumber(L, 1)) ? NULL : "number"; break;
    case LUA_TTABLE: kind = array_is_marked(L, 1) || lua_rawlen(L, 1) > 0 ? "array" : "object"; break;
    }
    lua_pushstring(L, kind);
    return 1;
}

// length(text): the number of code points. utf8.len accepts only 64 KiB.
static int native_length(lua_State *L) {
    size_t count;
    const char *text = luaL_checklstring(L, 1, &count);
    vm_charge(L, count / 64);
    lua_Integer length = 0;
    for (size_t i = 0; i < count; i++) length += (text[i] & 0xC0) != 0x80;
    lua_pushinteger(L, length);
    return 1;
}

// Pushes the result of the last module.
static void load_modules(lua_State *L) {
    static const luaL_Reg natives[] = {{"kind", native_kind}, {"length", native_length}, {NULL, NULL}};
    lua_newtable(L);
    luaL_newlib(L, natives);
    lua_setfield(L, -2, "native");
    for (size_t i = 0; i < sizeof modules / sizeof *modules; i++) {
        vm_load_text(L, modules[i].chunk, modules[i].bytes, modules[i].count);
        lua_pushvalue(L, -2);
        lua_call(L, 1, 1);
        lua_setfield(L, -2, modules[i].name);
    }
    lua_getfield(L, -1, "api");
    lua_remove(L, -2);
}

int json_schema(lua_State *L) {
    int type = lua_type(L, 1);
    luaL_argexpected(L, type == LUA_TSTRING || type == LUA_TTABLE || type == LUA_TBOOLEAN, 1, "string or table");
    if (!lua_isnoneornil(L, 2)) luaL_checktype(L, 2, LUA_TTABLE);
    lua_settop(L, 2);
    if (lua_rawgetp(L, LUA_REGISTRYINDEX, &key_schema) == LUA_TNIL) {
        lua_pop(L, 1);
        load_modules(L);
        lua_pushvalue(L, -1);
        lua_rawsetp(L, LUA_REGISTRYINDEX, &key_schema);
    }
    lua_insert(L, 1);
    lua_call(L, 2, LUA_MULTRET);
    return lua_gettop(L);
}
