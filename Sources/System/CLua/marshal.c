// Encodes values passed between Swift and Lua. Both directions use one flat encoding. Each value starts with a tag
// byte. Integers and numbers follow in 8 bytes in the machine's byte order, strings as a 4-byte length and the
// bytes, handles as a kind byte and a 4-byte number. A map is followed by keys and values in turn, an array by its
// values, both up to the end tag.
#include "internal.h"

#include <string.h>

const char key_functions = 0;

static void put(lua_State *L, buffer *out, const void *bytes, size_t count) {
    size_t most = vm_longest_value(vm_of(L));
    if (out->count + count > most) luaL_error(L, "the value is larger than %d MiB", (int)(most >> 20));
    if (!buffer_append(out, bytes, count)) luaL_error(L, "out of memory");
}

static void put_tag(lua_State *L, buffer *out, uint8_t tag) { put(L, out, &tag, 1); }

static void put_handle(lua_State *L, buffer *out, uint8_t kind, int32_t number) {
    put_tag(L, out, MOONRAFT_HANDLE);
    put(L, out, &kind, 1);
    put(L, out, &number, sizeof number);
}

// Keeps a function for the life of the VM, and returns its number. Rules and the options of sinks have functions.
static int32_t keep_function(lua_State *L, int index) {
    if (vm_of(L)->phase > MOONRAFT_PHASE_INIT) luaL_error(L, "a function cannot be passed to the host");
    lua_rawgetp(L, LUA_REGISTRYINDEX, &key_functions);
    int32_t number = (int32_t)lua_rawlen(L, -1) + 1;
    lua_pushvalue(L, index);
    lua_rawseti(L, -2, number);
    lua_pop(L, 1);
    return number;
}

static void encode(lua_State *L, buffer *out, int index, int depth);

void marshal_check_encodable(lua_State *L, int index) {
    if (luaL_getmetafield(L, index, "__unencodable") != LUA_TNIL) luaL_error(L, "%s", luaL_checkstring(L, -1));
}

static void encode_table(lua_State *L, buffer *out, int index, int depth) {
    lua_Unsigned count;
    luaL_checkstack(L, 8, "value nested too deep");
    if (array_check(L, index, &count)) {
        put_tag(L, out, MOONRAFT_ARRAY);
        for (lua_Unsigned i = 1; i <= count; i++) {
            lua_rawgeti(L, index, (lua_Integer)i);
            encode(L, out, lua_gettop(L), depth + 1);
            lua_pop(L, 1);
        }
    } else {
        marshal_check_encodable(L, index);
        put_tag(L, out, MOONRAFT_MAP);
        lua_pushnil(L);
        while (table_next(L, index)) {
            int top = lua_gettop(L);
            encode(L, out, top - 1, depth + 1);
            encode(L, out, top, depth + 1);
            lua_pop(L, 1);
        }
    }
    put_tag(L, out, MOONRAFT_END);
}

static void encode(lua_State *L, buffer *out, int index, int depth) {
    vm_charge(L, 1);
    switch (lua_type(L, index)) {
    case LUA_TNIL: put_tag(L, out, MOONRAFT_NIL); return;
    case LUA_TBOOLEAN: put_tag(L, out, lua_toboolean(L, index) ? MOONRAFT_TRUE : MOONRAFT_FALSE); return;
    case LUA_TNUMBER:
        if (lua_isinteger(L, index)) {
            int64_t value = lua_tointeger(L, index);
            put_tag(L, out, MOONRAFT_INTEGER);
            put(L, out, &value, sizeof value);
        } else {
            double value = lua_tonumber(L, index);
            put_tag(L, out, MOONRAFT_NUMBER);
            put(L, out, &value, sizeof value);
        }
        return;
    case LUA_TSTRING: {
        size_t count;
        const char *text = lua_tolstring(L, index, &count);
        uint32_t length = (uint32_t)count;
        put_tag(L, out, MOONRAFT_STRING);
        put(L, out, &length, sizeof length);
        put(L, out, text, count);
        return;
    }
    case LUA_TTABLE:
        if (depth >= MAX_DEPTH) luaL_error(L, "the value is nested more than %d levels", MAX_DEPTH);
        encode_table(L, out, index, depth);
        return;
    case LUA_TLIGHTUSERDATA: put_tag(L, out, MOONRAFT_NULL); return;
    case LUA_TUSERDATA: {
        handle *h = lua_touserdata(L, index);
        put_handle(L, out, (uint8_t)h->kind, h->number);
        return;
    }
    case LUA_TFUNCTION: put_handle(L, out, MOONRAFT_HANDLE_FUNCTION, keep_function(L, index)); return;
    default: luaL_error(L, "a %s cannot be passed to the host", luaL_typename(L, index));
    }
}

void marshal_encode(lua_State *L, buffer *out, int index) { encode(L, out, lua_absindex(L, index), 0); }

static void set_integer(lua_State *L, const char *name, int64_t value) {
    lua_pushinteger(L, value);
    lua_setfield(L, -2, name);
}

// The value follows the key. A lazy table would cost as much as these six fields.
static void push_pair(lua_State *L, const moonraft_pair *pair, const char *key) {
    lua_createtable(L, 0, 6);
    lua_pushlstring(L, key, pair->key_count);
    lua_setfield(L, -2, "key");
    if (pair->has_value) {
        lua_pushlstring(L, key + pair->key_count, pair->value_count);
        lua_setfield(L, -2, "value");
    }
    if (pair->is_pending) {
        pending_mark(L);
        return;
    }
    set_integer(L, "create_revision", pair->create_revision);
    set_integer(L, "mod_revision", pair->mod_revision);
    set_integer(L, "version", pair->version);
    set_integer(L, "lease", pair->lease);
}

// Data from Swift should always be well formed. The checks turn a bug there into an error instead of an invalid
// read.
//
// `fields` is the expected size of a map, and gets its actual size. The maps of an array are alike, and a table that grows
// field by field is rebuilt several times.
static const uint8_t *decode(lua_State *L, const uint8_t *p, const uint8_t *end, int depth, int *fields) {
    if (p >= end || depth > MAX_DEPTH + 2) luaL_error(L, "malformed value from the host");
    uint8_t tag = *p++;
    size_t left = (size_t)(end - p);
    switch (tag) {
    case MOONRAFT_NIL: lua_pushnil(L); return p;
    case MOONRAFT_FALSE: lua_pushboolean(L, 0); return p;
    case MOONRAFT_TRUE: lua_pushboolean(L, 1); return p;
    case MOONRAFT_NULL: lua_pushlightuserdata(L, NULL); return p;
    case MOONRAFT_INTEGER: {
        int64_t value;
        if (left < sizeof value) break;
        memcpy(&value, p, sizeof value);
        lua_pushinteger(L, value);
        return p + sizeof value;
    }
    case MOONRAFT_NUMBER: {
        double value;
        if (left < sizeof value) break;
        memcpy(&value, p, sizeof value);
        lua_pushnumber(L, value);
        return p + sizeof value;
    }
    case MOONRAFT_STRING: {
        uint32_t length;
        if (left < sizeof length) break;
        memcpy(&length, p, sizeof length);
        p += sizeof length;
        if ((size_t)(end - p) < length) break;
        lua_pushlstring(L, (const char *)p, length);
        return p + length;
    }
    case MOONRAFT_HANDLE: {
        int32_t number;
        if (left < 5) break;
        memcpy(&number, p + 1, sizeof number);
        if (p[0] == 0 || p[0] >= MOONRAFT_HANDLES) break;
        handle_push(L, p[0], number);
        return p + 5;
    }
    case MOONRAFT_ARRAY: {
        luaL_checkstack(L, 4, "value nested too deep");
        lua_newtable(L);
        lua_Integer i = 0;
        int item_fields = 0;
        while (p < end && *p != MOONRAFT_END) {
            p = decode(L, p, end, depth + 1, &item_fields);
            lua_rawseti(L, -2, ++i);
        }
        if (p >= end) break;
        if (i == 0) {
            lua_rawgetp(L, LUA_REGISTRYINDEX, &key_array);
            lua_setmetatable(L, -2);
        }
        return p + 1;
    }
    case MOONRAFT_PAIR: {
        moonraft_pair pair;
        if (left < sizeof pair) break;
        memcpy(&pair, p, sizeof pair);
        p += sizeof pair;
        if ((size_t)(end - p) < (size_t)pair.key_count + pair.value_count) break;
        push_pair(L, &pair, (const char *)p);
        return p + pair.key_count + pair.value_count;
    }
    case MOONRAFT_MAP: {
        luaL_checkstack(L, 4, "value nested too deep");
        lua_createtable(L, 0, *fields);
        for (*fields = 0; p < end && *p != MOONRAFT_END; ++*fields) {
            p = decode(L, p, end, depth + 1, &(int){0});
            p = decode(L, p, end, depth + 1, &(int){0});
            if (lua_isnil(L, -2)) break;
            lua_rawset(L, -3);
        }
        if (p >= end) break;
        return p + 1;
    }
    default: break;
    }
    luaL_error(L, "malformed value from the host");
    return end;
}

int marshal_decode(lua_State *L, const uint8_t *bytes, size_t count) {
    const uint8_t *p = bytes, *end = bytes + count;
    int pushed = 0;
    luaL_checkstack(L, 16, "too many results");
    while (p < end) {
        if (++pushed > 8) luaL_error(L, "malformed value from the host");
        p = decode(L, p, end, 0, &(int){0});
    }
    return pushed;
}
