// The environment of a script: reduced libraries, host functions and handles, all read-only.
#include "internal.h"

#include <string.h>

static int frozen_write(lua_State *L) {
    if (lua_type(L, 2) == LUA_TSTRING)
        return luaL_error(L, "cannot assign '%s': globals and libraries are read-only, declare it local", lua_tostring(L, 2));
    return luaL_error(L, "globals and libraries are read-only");
}

int vm_thaw(lua_State *L, int index) {
    if (luaL_getmetafield(L, index, "__newindex") == LUA_TNIL) return 0;
    int is_frozen = lua_tocfunction(L, -1) == frozen_write;
    lua_pop(L, 1);
    if (!is_frozen) return 0;
    luaL_getmetafield(L, index, "__index");
    lua_replace(L, index);
    return 1;
}

void vm_freeze(lua_State *L) {
    lua_createtable(L, 0, 0);
    lua_createtable(L, 0, 4);
    lua_pushvalue(L, -3);
    lua_setfield(L, -2, "__index");
    lua_pushcfunction(L, frozen_write);
    lua_setfield(L, -2, "__newindex");
    lua_pushboolean(L, 0);
    lua_setfield(L, -2, "__metatable");
    lua_setmetatable(L, -2);
    lua_remove(L, -2);
}

// The functions of the host's table that are written in C.
static lua_CFunction native_find(const char *module, const char *name) {
    static const struct {
        const char *module;
        const char *name;
        lua_CFunction function;
    } natives[] = {
        {"json", "encode", json_encode},
        {"json", "decode", json_decode},
        {"json", "get", json_get},
        {"json", "find", json_find},
        {"json", "array", json_array},
        {"json", "is_array", json_is_array},
        {"json", "shape", json_shape},
        {"json", "schema", json_schema},
        {"json", "set", json_set},
        {"rule", "is_decoded", lazy_is_decoded},
        {"regex", "compile", regex_compile},
        {"regex", "test", regex_test},
        {"regex", "match", regex_match},
        {":regex", "test", regex_method_test},
        {":regex", "match", regex_method_match},
        {":regex", "find", regex_method_find},
        {":regex", "gsub", regex_method_gsub},
        {"yaml", "decode", yaml_decode},
        {"yaml", "decode_all", yaml_decode_all},
        {"yaml", "encode", yaml_encode},
        {"protobuf", "decode", protobuf_decode},
        {"protobuf", "get", protobuf_get},
        {"protobuf", "list", protobuf_list},
        {"kubernetes", "object", kubernetes_object},
        {"base64", "encode", text_base64_encode},
        {"base64", "decode", text_base64_decode},
        {"hex", "encode", text_hex_encode},
        {"hex", "decode", text_hex_decode},
        {"hash", "crc32", text_crc32},
        {"glob", "match", text_glob_match},
        {"prefix", "of", text_prefix_of},
        {"", "test", vm_register_test},
    };
    for (size_t i = 0; i < sizeof natives / sizeof *natives; i++)
        if (strcmp(natives[i].module, module) == 0 && strcmp(natives[i].name, name) == 0)
            return natives[i].function;
    return NULL;
}

// It calls host_call directly, with the same upvalues, so that errors name the line of the script.
static int log_call(lua_State *L) {
    show_log_arguments(L);
    return host_call(L);
}

static void push_function(lua_State *L, const moonraft_function *f) {
    if (f->id < 0) {
        lua_CFunction native = native_find(f->module, f->name);
        if (!native) luaL_error(L, "no native function %s.%s", f->module, f->name);
        lua_pushcfunction(L, native);
        return;
    }
    // One light userdata and not two integers, because every call of the function reads it.
    lua_pushlightuserdata(L, (void *)((uintptr_t)f->phases << 8 | (uintptr_t)f->id));
    if (f->module[0] == ':')
        lua_pushfstring(L, "%s:%s", f->module + 1, f->name);
    else if (f->module[0])
        lua_pushfstring(L, "%s.%s", f->module, f->name);
    else
        lua_pushstring(L, f->name);
    lua_pushcclosure(L, strcmp(f->module, "log") == 0 ? log_call : host_call, 2);
    if (f->is_paged) iterator_wrap(L);
}

// Pushes the table `module` of the table at `parent`; creates it if it does not exist.
static void push_module(lua_State *L, int parent, const char *module) {
    lua_getfield(L, parent, module);
    if (lua_istable(L, -1)) return;
    lua_pop(L, 1);
    lua_newtable(L);
    lua_pushvalue(L, -1);
    lua_setfield(L, parent, module);
}

static int32_t handle_kind_named(const char *name) {
    for (int32_t kind = 1; kind < MOONRAFT_HANDLES; kind++)
        if (strcmp(handle_kind_name(kind), name) == 0) return kind;
    return 0;
}

int vm_set_up(lua_State *L) {
    const moonraft_vm_options *options = lua_touserdata(L, 1);
    lua_settop(L, 0);

    // The reduced libraries, in a table of globals (index 1).
    base_open(L);
    string_open(L);
    lua_setfield(L, 1, "string");
    table_open(L);
    lua_setfield(L, 1, "table");

    // math, with a seeded generator.
    luaopen_math(L);
    lua_getfield(L, -1, "randomseed");
    lua_pushinteger(L, (lua_Integer)options->seed);
    lua_call(L, 1, 0);
    lua_setfield(L, 1, "math");

    // Handles: one metatable for each kind, with its methods in __index (index 2).
    lua_newtable(L);
    lua_pushvalue(L, -1);
    lua_rawsetp(L, LUA_REGISTRYINDEX, &key_handles);
    objects_open(L);

    // Host functions.
    for (int32_t i = 0; i < options->function_count; i++) {
        const moonraft_function *f = &options->functions[i];
        if (f->module[0] == ':') {
            int32_t kind = handle_kind_named(f->module + 1);
            if (!kind) return luaL_error(L, "no handle kind %s", f->module);
            lua_rawgeti(L, 2, kind);
            lua_getfield(L, -1, "methods");
            push_function(L, f);
            lua_setfield(L, -2, f->name);
            lua_pop(L, 2);
        } else if (f->module[0]) {
            push_module(L, 1, f->module);
            push_function(L, f);
            lua_setfield(L, -2, f->name);
            lua_pop(L, 1);
        } else {
            push_function(L, f);
            lua_setfield(L, 1, f->name);
        }
    }
    lua_getfield(L, 1, "log");
    if (lua_istable(L, -1)) {
        lua_getfield(L, -1, "info");
        lua_rawsetp(L, LUA_REGISTRYINDEX, &key_log);
    }
    lua_settop(L, 2);
    lua_getfield(L, 1, "json");
    if (lua_istable(L, -1)) {
        lua_pushlightuserdata(L, NULL);
        lua_setfield(L, -2, "null");
    }
    lua_settop(L, 2);
    // The metatable that marks JSON arrays.
    lua_newtable(L);
    lua_pushboolean(L, 0);
    lua_setfield(L, -2, "__metatable");
    lua_rawsetp(L, LUA_REGISTRYINDEX, &key_array);
    lazy_open(L);
    json_numbers_open(L);

    // The metatable of strings: it has the methods, and scripts cannot change it.
    lua_pushliteral(L, "");
    lua_newtable(L);
    lua_getfield(L, 1, "string");
    lua_setfield(L, -2, "__index");
    lua_pushboolean(L, 0);
    lua_setfield(L, -2, "__metatable");
    lua_setmetatable(L, -2);
    lua_pop(L, 1);

    // Make the libraries read-only, then the globals.
    lua_newtable(L);
    int names = lua_gettop(L);
    int count = 0;
    lua_pushnil(L);
    while (table_next(L, 1)) {
        if (lua_istable(L, -1)) {
            lua_pushvalue(L, -2);
            lua_rawseti(L, names, ++count);
        }
        lua_pop(L, 1);
    }
    for (int i = 1; i <= count; i++) {
        lua_rawgeti(L, names, i);
        lua_pushvalue(L, -1);
        lua_rawget(L, 1);
        vm_freeze(L);
        lua_rawset(L, 1);
    }
    lua_settop(L, 1);
    lua_pushvalue(L, 1);
    vm_freeze(L);
    lua_pushvalue(L, -1);
    lua_setfield(L, 1, "_G");
    lua_pushvalue(L, -1);
    lua_rawsetp(L, LUA_REGISTRYINDEX, &key_env);
    // No script can reach Lua's own table of globals; it is emptied all the same.
    lua_rawseti(L, LUA_REGISTRYINDEX, LUA_RIDX_GLOBALS);
    // As in Lua, the standard libraries are modules that are loaded already.
    static const char *const standard[] = {"_G", "math", "os", "string", "table", "utf8"};
    // Lua's own table of modules gives a function its name in an error message. No script can reach it.
    lua_newtable(L);
    lua_newtable(L);
    for (size_t i = 0; i < sizeof standard / sizeof *standard; i++) {
        lua_getfield(L, 1, standard[i]);
        lua_pushvalue(L, -1);
        lua_setfield(L, -3, standard[i]);
        vm_thaw(L, lua_gettop(L));
        lua_setfield(L, -3, standard[i]);
    }
    lua_rawsetp(L, LUA_REGISTRYINDEX, &key_loaded);
    lua_setfield(L, LUA_REGISTRYINDEX, LUA_LOADED_TABLE);
    lua_newtable(L);
    lua_rawsetp(L, LUA_REGISTRYINDEX, &key_tests);
    lua_newtable(L);
    lua_rawsetp(L, LUA_REGISTRYINDEX, &key_functions);
    lua_newtable(L);
    lua_rawsetp(L, LUA_REGISTRYINDEX, &key_ops);

    // The trampoline of hook calls has the hooks and objects as upvalues, so a call needs no lookups.
    lua_settop(L, 0);
    for (int i = 0; i < MOONRAFT_PHASES; i++) lua_pushnil(L);
    for (int32_t kind = MOONRAFT_HANDLE_REQ; kind <= MOONRAFT_HANDLE_PEER; kind++) handle_push(L, kind, 0);
    lua_pushcclosure(L, vm_call_hook, lua_gettop(L));
    return 1;
}
