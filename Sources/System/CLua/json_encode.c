// json.encode. The output is deterministic: keys are sorted.
#include "json_tree.h"

#include <stdio.h>
#include <stdlib.h>

// The text is in the VM's scratch buffer.
typedef struct {
    lua_State *L;
    int replace;
    // The end of the text, and how far it can grow without a call of `grow`.
    char *end;
    char *limit;
} encoder;

// Makes the buffer's count that of the text, and raises an error if the text is too long.
__attribute__((cold)) static void grow(encoder *e, size_t more) {
    buffer *text = &vm_of(e->L)->scratch;
    size_t most = vm_longest_text(vm_of(e->L));
    text->count = e->end ? (size_t)(e->end - (char *)text->bytes) : 0;
    if (text->count > most) luaL_error(e->L, "the JSON text is larger than %d MiB", (int)(most >> 20));
    if (!buffer_reserve(text, more)) luaL_error(e->L, "out of memory");
    e->end = (char *)text->bytes + text->count;
    e->limit = (char *)text->bytes + (text->capacity < most ? text->capacity : most);
}

static inline char *reserve(encoder *e, size_t count) {
    if (e->limit - e->end < (ptrdiff_t)count) grow(e, count);
    return e->end;
}

static inline void add(encoder *e, const char *bytes, size_t count) {
    e->end = (char *)memcpy(reserve(e, count), bytes, count) + count;
}

// Escapes one character, or one byte that is not UTF-8.
static char *escape(char *out, unsigned char c) {
    static const char hex[] = "0123456789abcdef";
    static const char letters[0x80] = {['"'] = '"', ['\\'] = '\\', ['\n'] = 'n', ['\r'] = 'r', ['\t'] = 't'};
    if (c >= 0x80) return stpcpy(out, "\xEF\xBF\xBD");
    *out++ = '\\';
    if (letters[c]) {
        *out++ = letters[c];
    } else {
        out = stpcpy(out, "u00");
        *out++ = hex[c >> 4];
        *out++ = hex[c & 15];
    }
    return out;
}

// The bytes that stand for themselves in a string.
static const char is_plain[256] = {[' ' ... '"' - 1] = 1, ['"' + 1 ... '\\' - 1] = 1, ['\\' + 1 ... 0x7F] = 1};

// Adds a string from `p` on. Works in chunks, so that a long one needs little more room than its text.
__attribute__((noinline))
static void add_escaped(encoder *e, const unsigned char *start, const unsigned char *p, const unsigned char *end) {
    enum { CHUNK_BYTES = 256, LONGEST_ESCAPE = 6 };
    while (p < end) {
        char *out = reserve(e, CHUNK_BYTES * LONGEST_ESCAPE);
        const unsigned char *chunk_end = end - p > CHUNK_BYTES ? p + CHUNK_BYTES : end;
        while (p < chunk_end) {
            unsigned char c = *p;
            size_t length;
            if (is_plain[c]) {
                *out++ = (char)*p++;
            } else if (c >= 0x80 && (length = utf8_length(p, end))) {
                while (length--) *out++ = (char)*p++;
            } else if (c < 0x80 || e->replace) {
                out = escape(out, *p++);
            } else {
                luaL_error(e->L, "a string is not UTF-8 (byte %d)", (int)(p - start) + 1);
            }
        }
        e->end = out;
    }
}

// Most strings need no escape. The zero byte after each string of Lua ends the second loop.
static void add_string(encoder *e, json_node text) {
    const unsigned char *start = (const unsigned char *)text.text, *p = start, *end = p + text.count;
    vm_charge(e->L, 1 + text.count / 16);
    char *out = reserve(e, (size_t)text.count + 1);
    *out++ = '"';
    for (; end - p >= 8 && !json_special_bytes((const char *)p); p += 8, out += 8) memcpy(out, p, 8);
    while (is_plain[*p]) *out++ = (char)*p++;
    e->end = out;
    if (p < end) add_escaped(e, start, p, end);
    add(e, "\"", 1);
}

// Adds `digits` with a point before the last `decimals` of them, and without zeros at the end of the fraction.
static void add_decimal(encoder *e, lua_Integer digits, int decimals) {
    char text[24], *end = text + sizeof text, *p = end;
    lua_Unsigned rest = digits < 0 ? 0 - (lua_Unsigned)digits : (lua_Unsigned)digits;
    for (; decimals > 0; decimals--, rest /= 10)
        if (p < end || rest % 10) *--p = (char)('0' + rest % 10);
    if (p < end) *--p = '.';
    do *--p = (char)('0' + rest % 10); while (rest /= 10);
    if (digits < 0) *--p = '-';
    add(e, p, (size_t)(end - p));
}

static void add_float(encoder *e, double value) {
    if (!isfinite(value)) luaL_error(e->L, "a number is not finite and has no JSON form");
    // printf is slow, and most numbers have few decimals. In this range they have at most 15 digits, and %g uses no exponent.
    double millionths = round(value * 1e6);
    if (fabs(value) >= 1e-4 && fabs(value) < 1e9 && millionths / 1e6 == value) return add_decimal(e, (lua_Integer)millionths, 6);
    char text[40];
    int count = snprintf(text, sizeof text, "%.15g", value);
    if (strtod(text, NULL) != value) count = snprintf(text, sizeof text, "%.17g", value);
    add(e, text, (size_t)count);
}

int json_list_members(lua_State *L, int index, size_t *count) {
    luaL_checkstack(L, 8, "value nested too deep");
    lua_Unsigned length = lua_rawlen(L, index);
    size_t first = entries_count(L), keys = 0, items = 0;
    for (lua_pushnil(L); table_next(L, index); lua_pop(L, 1), keys++) {
        if (length > 0 && array_has_index(L, -2, length)) {
            items++;
        } else {
            json_node key = json_scalar_of(L, -2);
            if (key.type == JSON_STRING) *entries_add(L) = (json_entry){key, json_scalar_of(L, -1)};
        }
    }
    vm_charge(L, keys);
    if (keys == 0) marshal_check_encodable(L, index);
    *count = keys;
    // The length of a table with a hole is not reliable: { 1, nil, 3, x = 4 } can have as many keys as its length.
    if (keys == length && items == keys && (length > 0 || array_is_marked(L, index))) return 0;
    if (entries_count(L) - first < keys) luaL_error(L, "a table is neither an array nor a map with string keys");
    entries_sort(L, first, 0);
    vm_charge(L, keys * 4);
    return 1;
}

// Returns 0 for JSON_OTHER.
static inline int add_scalar(encoder *e, json_node value) {
    switch (value.type) {
    case JSON_NULL: add(e, "null", 4); return 1;
    case JSON_BOOLEAN: value.integer ? add(e, "true", 4) : add(e, "false", 5); return 1;
    case JSON_INTEGER: add_decimal(e, value.integer, 0); return 1;
    case JSON_FLOAT: add_float(e, value.number); return 1;
    case JSON_STRING: add_string(e, value); return 1;
    default: return 0;
    }
}

// Adds a float that is a member of a table. Pops its key.
static void add_member_float(encoder *e, int table, double value) {
    if (!json_push_kept_text(e->L, table, value)) return add_float(e, value);
    json_node text = json_scalar_of(e->L, -1);
    add(e, text.text, text.count);
    lua_pop(e->L, 1);
}

static void add_value(encoder *e, int depth);

static void add_table(encoder *e, int index, int depth) {
    lua_State *L = e->L;
    size_t first = entries_count(L), count;
    if (!json_list_members(L, index, &count)) {
        add(e, "[", 1);
        for (size_t i = 1; i <= count; i++) {
            if (i > 1) add(e, ",", 1);
            if (lua_rawgeti(L, index, (lua_Integer)i) != LUA_TNUMBER || lua_isinteger(L, -1)) {
                add_value(e, depth + 1);
                continue;
            }
            double value = lua_tonumber(L, -1);
            lua_pop(L, 1);
            lua_pushinteger(L, (lua_Integer)i);
            add_member_float(e, index, value);
        }
        add(e, "]", 1);
        return;
    }
    add(e, "{", 1);
    for (size_t i = 0; i < count; i++) {
        json_entry member = *entries_at(L, first + i);
        if (i > 0) add(e, ",", 1);
        add_string(e, member.key);
        add(e, ":", 1);
        if (member.value.type != JSON_FLOAT && add_scalar(e, member.value)) continue;
        lua_pushlstring(L, member.key.text, member.key.count);
        if (member.value.type == JSON_FLOAT) {
            add_member_float(e, index, member.value.number);
            continue;
        }
        lua_rawget(L, index);
        add_value(e, depth + 1);
    }
    add(e, "}", 1);
    entries_remove(L, count);
}

// Adds the value on top of the stack, and pops it.
static void add_value(encoder *e, int depth) {
    lua_State *L = e->L;
    switch (lua_type(L, -1)) {
    case LUA_TNIL: add(e, "null", 4); break;
    case LUA_TTABLE:
        if (depth >= MAX_JSON_DEPTH) luaL_error(L, "the value is nested more than %d levels", MAX_JSON_DEPTH);
        add_table(e, lua_gettop(L), depth);
        break;
    default:
        if (add_scalar(e, json_scalar_of(L, -1))) break;
        if (lua_type(L, -1) != LUA_TNUMBER) luaL_error(L, "a %s has no JSON form", luaL_typename(L, -1));
        add_float(e, lua_tonumber(L, -1));
    }
    lua_pop(L, 1);
}

int json_encode(lua_State *L) {
    moonraft_vm *vm = vm_of(L);
    luaL_checkany(L, 1);
    encoder e = {.L = L};
    if (lua_istable(L, 2)) {
        lazy_complete(L, 2);
        lua_pushliteral(L, "invalid");
        lua_rawget(L, 2);
        const char *invalid = lua_isstring(L, -1) ? lua_tostring(L, -1) : "error";
        if (strcmp(invalid, "replace") == 0)
            e.replace = 1;
        else if (strcmp(invalid, "error") != 0)
            return luaL_error(L, "json.encode: invalid is \"error\" or \"replace\"");
    }
    lua_settop(L, 1);
    vm->entries.count = 0;
    grow(&e, 1);
    add_value(&e, 0);
    grow(&e, 0);
    buffer_clear(&vm->entries);
    lua_pushlstring(L, (const char *)vm->scratch.bytes, vm->scratch.count);
    return 1;
}
