// json.decode. Rejects what two parsers could read differently: repeated keys, control characters in strings, lone
// surrogates, trailing text.
#include "internal.h"

#include <stdlib.h>
#include <string.h>

typedef struct {
    lua_State *L;
    const char *start;
    const char *p;
    const char *end;
    const char *problem;
} decoder;

static int bad(decoder *d, const char *problem) {
    if (!d->problem) d->problem = problem;
    return 0;
}

static void skip_space(decoder *d) {
    while (d->p < d->end && (*d->p == ' ' || *d->p == '\t' || *d->p == '\n' || *d->p == '\r')) d->p++;
}

static int hex_unit(decoder *d, unsigned *unit) {
    if (d->end - d->p < 4) return bad(d, "short \\u escape");
    *unit = 0;
    for (int i = 0; i < 4; i++) {
        char c = *d->p++;
        unsigned digit;
        if (c >= '0' && c <= '9') digit = (unsigned)(c - '0');
        else if (c >= 'a' && c <= 'f') digit = (unsigned)(c - 'a' + 10);
        else if (c >= 'A' && c <= 'F') digit = (unsigned)(c - 'A' + 10);
        else return bad(d, "bad \\u escape");
        *unit = *unit * 16 + digit;
    }
    return 1;
}

static int add_code_point(buffer *out, unsigned code) {
    unsigned char b[4];
    size_t n;
    if (code < 0x80) {
        b[0] = (unsigned char)code;
        n = 1;
    } else if (code < 0x800) {
        b[0] = (unsigned char)(0xC0 | code >> 6);
        b[1] = (unsigned char)(0x80 | (code & 63));
        n = 2;
    } else if (code < 0x10000) {
        b[0] = (unsigned char)(0xE0 | code >> 12);
        b[1] = (unsigned char)(0x80 | ((code >> 6) & 63));
        b[2] = (unsigned char)(0x80 | (code & 63));
        n = 3;
    } else {
        b[0] = (unsigned char)(0xF0 | code >> 18);
        b[1] = (unsigned char)(0x80 | ((code >> 12) & 63));
        b[2] = (unsigned char)(0x80 | ((code >> 6) & 63));
        b[3] = (unsigned char)(0x80 | (code & 63));
        n = 4;
    }
    return buffer_append(out, b, n);
}

static int read_escape(decoder *d, buffer *out) {
    if (d->p >= d->end) return bad(d, "unfinished string");
    char c = *d->p++;
    switch (c) {
    case '"': case '\\': case '/': return buffer_byte(out, (uint8_t)c);
    case 'b': return buffer_byte(out, '\b');
    case 'f': return buffer_byte(out, '\f');
    case 'n': return buffer_byte(out, '\n');
    case 'r': return buffer_byte(out, '\r');
    case 't': return buffer_byte(out, '\t');
    case 'u': break;
    default: return bad(d, "bad escape");
    }
    unsigned unit, low;
    if (!hex_unit(d, &unit)) return 0;
    if (unit >= 0xDC00 && unit < 0xE000) return bad(d, "lone surrogate");
    if (unit >= 0xD800 && unit < 0xDC00) {
        if (d->end - d->p < 2 || d->p[0] != '\\' || d->p[1] != 'u') return bad(d, "lone surrogate");
        d->p += 2;
        if (!hex_unit(d, &low)) return 0;
        if (low < 0xDC00 || low >= 0xE000) return bad(d, "lone surrogate");
        unit = 0x10000 + ((unit - 0xD800) << 10) + (low - 0xDC00);
    }
    return add_code_point(out, unit);
}

// Pushes a string. d->p is just after the opening quote.
static int read_string(decoder *d) {
    buffer *out = &vm_of(d->L)->scratch;
    const char *kept = d->p;
    out->count = 0;
    while (d->p < d->end) {
        unsigned char c = (unsigned char)*d->p;
        if (c == '"') {
            size_t tail = (size_t)(d->p - kept);
            d->p++;
            if (out->count == 0) {
                lua_pushlstring(d->L, kept, tail);
            } else {
                if (!buffer_append(out, kept, tail)) return bad(d, "out of memory");
                lua_pushlstring(d->L, (const char *)out->bytes, out->count);
            }
            return 1;
        }
        if (c == '\\') {
            if (!buffer_append(out, kept, (size_t)(d->p - kept))) return bad(d, "out of memory");
            d->p++;
            if (!read_escape(d, out)) return 0;
            kept = d->p;
            continue;
        }
        if (c < 0x20) return bad(d, "control character in a string");
        size_t length = c < 0x80 ? 1 : utf8_length((const unsigned char *)d->p, (const unsigned char *)d->end);
        if (!length) return bad(d, "text that is not UTF-8");
        d->p += length;
    }
    return bad(d, "unfinished string");
}

static int digits(decoder *d) {
    const char *start = d->p;
    while (d->p < d->end && *d->p >= '0' && *d->p <= '9') d->p++;
    return d->p > start;
}

static int read_number(decoder *d) {
    const char *start = d->p;
    int integer = 1;
    if (*d->p == '-') d->p++;
    if (d->p < d->end && *d->p == '0') d->p++;
    else if (!digits(d)) return bad(d, "unexpected character");
    if (d->p < d->end && *d->p == '.') {
        integer = 0;
        d->p++;
        if (!digits(d)) return bad(d, "bad number");
    }
    if (d->p < d->end && (*d->p == 'e' || *d->p == 'E')) {
        integer = 0;
        d->p++;
        if (d->p < d->end && (*d->p == '+' || *d->p == '-')) d->p++;
        if (!digits(d)) return bad(d, "bad number");
    }
    size_t count = (size_t)(d->p - start);
    char text[64];
    if (count >= sizeof text) return bad(d, "a number with more than 63 characters");
    memcpy(text, start, count);
    text[count] = 0;
    // An integer out of range becomes a float, as in Lua's own reader.
    if (integer && count < 19) {
        lua_pushinteger(d->L, (lua_Integer)strtoll(text, NULL, 10));
    } else if (lua_stringtonumber(d->L, text) == 0) {
        return bad(d, "bad number");
    }
    return 1;
}

static int read_value(decoder *d, int depth);

static int read_array(decoder *d, int depth) {
    lua_State *L = d->L;
    array_push(L);
    lua_Integer i = 0;
    skip_space(d);
    if (d->p < d->end && *d->p == ']') {
        d->p++;
        return 1;
    }
    for (;;) {
        if (!read_value(d, depth + 1)) return 0;
        lua_rawseti(L, -2, ++i);
        skip_space(d);
        if (d->p < d->end && *d->p == ',') {
            d->p++;
            continue;
        }
        if (d->p < d->end && *d->p == ']') {
            d->p++;
            return 1;
        }
        return bad(d, "expected ',' or ']'");
    }
}

static int read_object(decoder *d, int depth) {
    lua_State *L = d->L;
    lua_newtable(L);
    skip_space(d);
    if (d->p < d->end && *d->p == '}') {
        d->p++;
        return 1;
    }
    for (;;) {
        skip_space(d);
        if (d->p >= d->end || *d->p != '"') return bad(d, "expected a key");
        d->p++;
        if (!read_string(d)) return 0;
        lua_pushvalue(L, -1);
        if (lua_rawget(L, -3) != LUA_TNIL) return bad(d, "repeated key");
        lua_pop(L, 1);
        skip_space(d);
        if (d->p >= d->end || *d->p != ':') return bad(d, "expected ':'");
        d->p++;
        if (!read_value(d, depth + 1)) return 0;
        lua_rawset(L, -3);
        skip_space(d);
        if (d->p < d->end && *d->p == ',') {
            d->p++;
            continue;
        }
        if (d->p < d->end && *d->p == '}') {
            d->p++;
            return 1;
        }
        return bad(d, "expected ',' or '}'");
    }
}

static int read_word(decoder *d, const char *word) {
    size_t count = strlen(word);
    if ((size_t)(d->end - d->p) < count || memcmp(d->p, word, count) != 0) return bad(d, "unexpected character");
    d->p += count;
    return 1;
}

static int read_value(decoder *d, int depth) {
    lua_State *L = d->L;
    if (depth > MAX_DEPTH) return bad(d, "nested too deep");
    luaL_checkstack(L, 8, "nested too deep");
    vm_charge(L, 2);
    skip_space(d);
    if (d->p >= d->end) return bad(d, "unexpected end");
    switch (*d->p) {
    case '{': d->p++; return read_object(d, depth);
    case '[': d->p++; return read_array(d, depth);
    case '"': d->p++; return read_string(d);
    case 't':
        if (!read_word(d, "true")) return 0;
        lua_pushboolean(L, 1);
        return 1;
    case 'f':
        if (!read_word(d, "false")) return 0;
        lua_pushboolean(L, 0);
        return 1;
    case 'n':
        if (!read_word(d, "null")) return 0;
        lua_pushlightuserdata(L, NULL);
        return 1;
    default: return read_number(d);
    }
}

int json_decode(lua_State *L) {
    size_t count;
    const char *text = luaL_checklstring(L, 1, &count);
    size_t most = vm_longest_value(vm_of(L));
    if (count > most) {
        luaL_pushfail(L);
        lua_pushfstring(L, "the JSON text is larger than %d MiB", (int)(most >> 20));
        return 2;
    }
    vm_charge(L, count / 32);
    decoder d = {L, text, text, text + count, NULL};
    if (read_value(&d, 0)) {
        skip_space(&d);
        if (d.p == d.end) return 1;
        bad(&d, "text after the value");
    }
    luaL_pushfail(L);
    lua_pushfstring(L, "%s at byte %d", d.problem ? d.problem : "malformed", (int)(d.p - d.start) + 1);
    return 2;
}

int json_array(lua_State *L) {
    if (lua_isnoneornil(L, 1)) {
        lua_settop(L, 0);
        lua_newtable(L);
    }
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_settop(L, 1);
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
        while (lua_next(L, 1)) {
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
