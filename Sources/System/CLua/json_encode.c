// json.encode. The output is deterministic: keys are sorted.
#include "internal.h"

#include <float.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

typedef struct {
    lua_State *L;
    buffer *out;
    int replace;
    size_t most;
} encoder;

static void add(encoder *e, const char *bytes, size_t count) {
    if (e->out->count + count > e->most) luaL_error(e->L, "the JSON text is larger than %d MiB", (int)(e->most >> 20));
    if (!buffer_append(e->out, bytes, count)) luaL_error(e->L, "out of memory");
}

// Escapes one character, or one byte that is not UTF-8.
static char *escape(char *out, unsigned char c) {
    static const char hex[] = "0123456789abcdef";
    if (c >= 0x80) return stpcpy(out, "\xEF\xBF\xBD");
    *out++ = '\\';
    if (c == '"' || c == '\\') {
        *out++ = (char)c;
    } else if (c == '\n' || c == '\r' || c == '\t') {
        *out++ = c == '\n' ? 'n' : c == '\r' ? 'r' : 't';
    } else {
        out = stpcpy(out, "u00");
        *out++ = hex[c >> 4];
        *out++ = hex[c & 15];
    }
    return out;
}

// Works in chunks, because JSON inside a string has an escape every few bytes.
static void add_string(encoder *e, const char *text, size_t count) {
    enum { CHUNK_BYTES = 256, LONGEST_ESCAPE = 6 };
    const unsigned char *p = (const unsigned char *)text, *end = p + count;
    vm_charge(e->L, 1 + count / 16);
    add(e, "\"", 1);
    while (p < end) {
        char chunk[CHUNK_BYTES * LONGEST_ESCAPE], *out = chunk;
        const unsigned char *chunk_end = end - p > CHUNK_BYTES ? p + CHUNK_BYTES : end;
        while (p < chunk_end) {
            unsigned char c = *p;
            size_t length;
            if (c >= 0x20 && c < 0x80 && c != '"' && c != '\\') {
                *out++ = (char)*p++;
            } else if (c >= 0x80 && (length = utf8_length(p, end))) {
                while (length--) *out++ = (char)*p++;
            } else if (c < 0x80 || e->replace) {
                out = escape(out, *p++);
            } else {
                luaL_error(e->L, "a string is not UTF-8 (byte %d)", (int)(p - (const unsigned char *)text) + 1);
            }
        }
        add(e, chunk, (size_t)(out - chunk));
    }
    add(e, "\"", 1);
}

static void add_number(encoder *e, int index) {
    char text[40];
    int count;
    if (lua_isinteger(e->L, index)) {
        count = snprintf(text, sizeof text, "%lld", (long long)lua_tointeger(e->L, index));
    } else {
        double value = lua_tonumber(e->L, index);
        if (!isfinite(value)) luaL_error(e->L, "a number is not finite and has no JSON form");
        count = snprintf(text, sizeof text, "%.15g", value);
        if (strtod(text, NULL) != value) count = snprintf(text, sizeof text, "%.17g", value);
    }
    add(e, text, (size_t)count);
}

static int compare_keys(const void *a, const void *b) {
    const json_key *x = a, *y = b;
    size_t n = x->count < y->count ? x->count : y->count;
    int order = memcmp(x->text, y->text, n);
    if (order) return order;
    return x->count < y->count ? -1 : x->count > y->count;
}

const json_key *json_push_keys(lua_State *L, int index, size_t *count) {
    luaL_checkstack(L, 8, "value nested too deep");
    lua_Unsigned length = lua_rawlen(L, index);
    size_t keys = 0;
    int other = 0, outside = 0;
    lua_pushnil(L);
    while (lua_next(L, index)) {
        keys++;
        if (lua_type(L, -2) != LUA_TSTRING) other = 1;
        if (!array_has_index(L, -2, length)) outside = 1;
        lua_pop(L, 1);
    }
    vm_charge(L, keys);
    if (keys == 0) marshal_check_encodable(L, index);
    *count = keys;
    // The length of a table with a hole is not reliable: { 1, nil, 3, x = 4 } can have as many keys as its length.
    if (keys == length && !outside && (length > 0 || array_is_marked(L, index))) return NULL;
    if (other) luaL_error(L, "a table is neither an array nor a map with string keys");
    // The keys are sorted in memory that Lua manages, so an error leaks nothing.
    json_key *sorted = lua_newuserdatauv(L, sizeof(json_key) * (keys ? keys : 1), 0);
    size_t i = 0;
    lua_pushnil(L);
    while (lua_next(L, index)) {
        sorted[i].text = lua_tolstring(L, -2, &sorted[i].count);
        i++;
        lua_pop(L, 1);
    }
    qsort(sorted, keys, sizeof *sorted, compare_keys);
    vm_charge(L, keys * 4);
    return sorted;
}

static void add_value(encoder *e, int index, int depth);

static void add_table(encoder *e, int index, int depth) {
    lua_State *L = e->L;
    size_t keys;
    const json_key *sorted = json_push_keys(L, index, &keys);
    if (!sorted) {
        add(e, "[", 1);
        for (size_t i = 1; i <= keys; i++) {
            if (i > 1) add(e, ",", 1);
            lua_rawgeti(L, index, (lua_Integer)i);
            add_value(e, lua_gettop(L), depth + 1);
            lua_pop(L, 1);
        }
        add(e, "]", 1);
        return;
    }
    add(e, "{", 1);
    for (size_t i = 0; i < keys; i++) {
        if (i > 0) add(e, ",", 1);
        add_string(e, sorted[i].text, sorted[i].count);
        add(e, ":", 1);
        lua_pushlstring(L, sorted[i].text, sorted[i].count);
        lua_rawget(L, index);
        add_value(e, lua_gettop(L), depth + 1);
        lua_pop(L, 1);
    }
    add(e, "}", 1);
    lua_pop(L, 1);
}

static void add_value(encoder *e, int index, int depth) {
    lua_State *L = e->L;
    switch (lua_type(L, index)) {
    case LUA_TNIL: add(e, "null", 4); return;
    case LUA_TLIGHTUSERDATA: add(e, "null", 4); return;
    case LUA_TBOOLEAN: lua_toboolean(L, index) ? add(e, "true", 4) : add(e, "false", 5); return;
    case LUA_TNUMBER: add_number(e, index); return;
    case LUA_TSTRING: {
        size_t count;
        const char *text = lua_tolstring(L, index, &count);
        add_string(e, text, count);
        return;
    }
    case LUA_TTABLE:
        if (depth >= MAX_JSON_DEPTH) luaL_error(L, "the value is nested more than %d levels", MAX_JSON_DEPTH);
        add_table(e, index, depth);
        return;
    default: luaL_error(L, "a %s has no JSON form", luaL_typename(L, index));
    }
}

int json_encode(lua_State *L) {
    moonraft_vm *vm = vm_of(L);
    luaL_checkany(L, 1);
    encoder e = {L, &vm->scratch, 0, vm_longest_text(vm)};
    if (lua_istable(L, 2)) {
        lua_pushliteral(L, "invalid");
        lua_rawget(L, 2);
        const char *invalid = lua_isstring(L, -1) ? lua_tostring(L, -1) : "error";
        if (strcmp(invalid, "replace") == 0)
            e.replace = 1;
        else if (strcmp(invalid, "error") != 0)
            return luaL_error(L, "json.encode: invalid is \"error\" or \"replace\"");
    }
    lua_settop(L, 1);
    vm->scratch.count = 0;
    add_value(&e, 1, 0);
    lua_pushlstring(L, (const char *)vm->scratch.bytes, vm->scratch.count);
    return 1;
}
