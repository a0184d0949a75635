// The values of plain scalars in the core schema of YAML 1.2: https://yaml.org/spec/1.2.2/#1032-tag-resolution
#include "internal.h"

#include <errno.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

static const char decimal[] = "0123456789";

static int is_one_of(const char *text, const char *a, const char *b, const char *c) {
    return strcmp(text, a) == 0 || strcmp(text, b) == 0 || strcmp(text, c) == 0;
}

static int consists_of(const char *text, const char *characters) { return *text && !text[strspn(text, characters)]; }

static const char *after_sign(const char *text) { return text + (*text == '+' || *text == '-'); }

// An integer out of range becomes a float, as in json.decode.
static int push_integer(lua_State *L, const char *text) {
    int base = 10;
    if (strncmp(text, "0o", 2) == 0 && consists_of(text + 2, "01234567")) base = 8;
    else if (strncmp(text, "0x", 2) == 0 && consists_of(text + 2, "0123456789abcdefABCDEF")) base = 16;
    else if (!consists_of(after_sign(text), decimal)) return 0;
    errno = 0;
    long long integer = strtoll(base == 10 ? text : text + 2, NULL, base);
    if (errno == 0) {
        lua_pushinteger(L, integer);
    } else if (base == 8) {
        double number = 0;
        for (const char *p = text + 2; *p; p++) number = number * 8 + (*p - '0');
        lua_pushnumber(L, number);
    } else {
        lua_pushnumber(L, strtod(text, NULL));
    }
    return 1;
}

static int push_float(lua_State *L, const char *text) {
    const char *p = after_sign(text);
    if (is_one_of(p, ".inf", ".Inf", ".INF")) {
        lua_pushnumber(L, *text == '-' ? -INFINITY : INFINITY);
        return 1;
    }
    if (is_one_of(text, ".nan", ".NaN", ".NAN")) {
        lua_pushnumber(L, NAN);
        return 1;
    }
    size_t whole = strspn(p, decimal), fraction = p[whole] == '.' ? strspn(p + whole + 1, decimal) : 0;
    if (whole + fraction == 0) return 0;
    p += whole + (p[whole] == '.') + fraction;
    if (*p && !((*p == 'e' || *p == 'E') && consists_of(after_sign(p + 1), decimal))) return 0;
    lua_pushnumber(L, strtod(text, NULL));
    return 1;
}

const char *yaml_push_plain(lua_State *L, const char *text, size_t count) {
    if (strlen(text) == count) {
        if (count == 0 || strcmp(text, "~") == 0 || is_one_of(text, "null", "Null", "NULL")) {
            lua_pushlightuserdata(L, NULL);
            return "null";
        }
        if (is_one_of(text, "true", "True", "TRUE") || is_one_of(text, "false", "False", "FALSE")) {
            lua_pushboolean(L, count == 4);
            return "bool";
        }
        if (push_integer(L, text)) return "int";
        if (push_float(L, text)) return "float";
    }
    lua_pushlstring(L, text, count);
    return "str";
}
