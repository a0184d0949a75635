// json.find: one field of any JSON text, exactly as it is written.
//
// An index must see the field in every stored value that an application can read. So this reader builds no tree and does
// not recurse, and has none of the parser's limits: on depth, repeated keys, surrogates, encoding and the size of numbers.
#include "json_tree.h"

#include <stdlib.h>

enum {
    // A number that needs more zeros to be written in full gets an exponent.
    MAX_ZEROS = 64,
};

// Larger exponents count as this one.
static const long long max_exponent = 1000000000000000;

typedef struct {
    json_node node;
    const char *start;
    const char *end;
} occurrence;

typedef struct {
    json_parser parser;
    json_node steps[MAX_DEPTH];
    size_t step_count;
    // The closing bracket of each open container, and for the outer ones the number of their current item.
    char *closers;
    lua_Integer items[MAX_DEPTH];
    size_t depth;
    // How many of the open containers are at the member that their step names.
    size_t matched;
    // The first and the last.
    occurrence found[2];
    int found_count;
} search;

// Goes on to the value of the next member of the innermost container.
static int begin_member(search *s) {
    json_parser *d = &s->parser;
    size_t level = s->depth - 1;
    if (s->matched > level) s->matched = level;
    const json_node *step = s->matched == level && level < s->step_count ? &s->steps[level] : NULL;
    if (s->closers[level] == ']') {
        s->matched += step && step->type == JSON_INTEGER && ++s->items[level] == step->integer;
        return 1;
    }
    json_node key;
    if (!json_take(d, '"')) return json_bad(d, "expected a key");
    d->values++;
    if (!json_read_string(d, &key)) return 0;
    s->matched += step && step->type == JSON_STRING && json_is_text(&key, step->text, step->count);
    return json_take(d, ':') || json_bad(d, "expected ':'");
}

// Reads a scalar, or opens a container. Returns its type, or 0 after a problem.
static uint32_t begin_value(search *s) {
    json_parser *d = &s->parser;
    json_skip_space(d);
    const char *start = d->p;
    json_node node = {*start == '{' ? JSON_OBJECT : *start == '[' ? JSON_ARRAY : 0, .size = 0};
    if (*start == '"') {
        d->p++;
        d->values++;
        if (!json_read_string(d, &node)) return 0;
    } else if (!node.type && !json_read_scalar(d, &node)) {
        return 0;
    }
    if (s->matched == s->depth && s->depth == s->step_count) {
        if (s->found_count < 2) s->found_count++;
        s->found[s->found_count - 1] = (occurrence){node, start, d->p};
    }
    if (node.type & JSON_CONTAINER) {
        d->values++;
        if (s->depth < s->step_count) s->items[s->depth] = 0;
        s->closers[s->depth++] = *d->p++ == '{' ? '}' : ']';
    }
    return node.type;
}

static int read_text(search *s) {
    json_parser *d = &s->parser;
    do {
        uint32_t type = begin_value(s);
        if (!type) return 0;
        // The first member of a container has no comma before it.
        int is_first = (type & JSON_CONTAINER) != 0;
        for (; s->depth && json_take(d, s->closers[s->depth - 1]); s->depth--) is_first = 0;
        if (s->depth && !is_first && !json_take(d, ','))
            return json_bad(d, s->closers[s->depth - 1] == '}' ? "expected ',' or '}'" : "expected ',' or ']'");
    } while (s->depth && begin_member(s));
    if (d->problem) return 0;
    json_skip_space(d);
    return d->p == d->end || json_bad(d, "text after the value");
}

static long long clamp(long long value, long long most) { return value > most ? most : value < -most ? -most : value; }

static void add_zeros(luaL_Buffer *out, long long count) {
    while (count-- > 0) luaL_addchar(out, '0');
}

// Pushes the same text for all ways to write a number: 1500 for 1.50e3. `digits` has room for all of them.
static void push_number(lua_State *L, const char *p, const char *end, char *digits) {
    int is_negative = *p == '-', is_fraction = 0;
    // The number is 0.DIGITS times ten to the power of `point`.
    long long count = 0, point = 0;
    for (p += is_negative; p < end && *p != 'e' && *p != 'E'; p++) {
        if (*p == '.') {
            is_fraction = 1;
        } else if (count || *p != '0') {
            digits[count++] = *p;
            point += !is_fraction;
        } else {
            point -= is_fraction;
        }
    }
    while (count && digits[count - 1] == '0') count--;
    if (p < end) point = clamp(point + clamp(strtoll(p + 1, NULL, 10), 2 * max_exponent), max_exponent);
    if (!count) point = is_negative = 0;

    int has_exponent = point - count > MAX_ZEROS || point < -MAX_ZEROS;
    long long whole = has_exponent || point > count ? count : point > 0 ? point : 0;
    luaL_Buffer out;
    luaL_buffinit(L, &out);
    if (is_negative) luaL_addchar(&out, '-');
    luaL_addlstring(&out, digits, (size_t)whole);
    if (has_exponent) {
        lua_pushfstring(L, "e%I", (lua_Integer)(point - count));
        luaL_addvalue(&out);
    } else {
        add_zeros(&out, whole ? point - count : 1);
        if (whole < count) luaL_addchar(&out, '.');
        add_zeros(&out, -point);
        luaL_addlstring(&out, digits + whole, (size_t)(count - whole));
    }
    luaL_pushresult(&out);
}

static const char *type_name(uint32_t type) {
    switch (type) {
    case JSON_NULL: return "null";
    case JSON_BOOLEAN: return "boolean";
    case JSON_STRING: return "string";
    case JSON_ARRAY: return "array";
    case JSON_OBJECT: return "object";
    default: return "number";
    }
}

static void push_occurrence(lua_State *L, const occurrence *value, char *room) {
    uint32_t type = value->node.type;
    lua_createtable(L, 0, 2);
    lua_pushstring(L, type_name(type));
    lua_setfield(L, -2, "type");
    if (type & JSON_CONTAINER) return;
    if (type == JSON_STRING) lua_pushlstring(L, value->node.text, value->node.count);
    else if (type & JSON_NUMBER) push_number(L, value->start, value->end, room);
    else lua_pushlstring(L, value->start, (size_t)(value->end - value->start));
    lua_setfield(L, -2, "text");
}

// json.find(text, path)
int json_find(lua_State *L) {
    size_t count;
    const char *text = luaL_checklstring(L, 1, &count);
    lua_settop(L, 2);
    search s = {.step_count = (size_t)json_read_path(L, "json.find")};
    for (size_t i = 0; i < s.step_count; i++, lua_pop(L, 1)) {
        // The path keeps its names alive.
        if (lua_rawgeti(L, 2, (lua_Integer)i + 1) == LUA_TSTRING)
            s.steps[i] = (json_node){JSON_STRING, (uint32_t)lua_rawlen(L, -1), .text = lua_tostring(L, -1)};
        else
            s.steps[i] = (json_node){JSON_INTEGER, .integer = lua_tointeger(L, -1)};
    }
    vm_charge(L, count / 32);

    // A copy of the text, its unescaped strings, and the closing brackets.
    buffer *scratch = &vm_of(L)->scratch;
    scratch->count = 0;
    if (!buffer_reserve(scratch, 3 * count + JSON_PADDING)) return vm_exceed(L, MOONRAFT_MEMORY);
    char *copy = memcpy(scratch->bytes, text, count);
    memset(copy + count, 0, JSON_PADDING);
    s.parser = (json_parser){copy, copy + count, copy + count + JSON_PADDING, .is_lenient = 1};
    s.closers = s.parser.unescaped + count;

    int is_json = read_text(&s);
    if (is_json) {
        lua_createtable(L, s.found_count, 0);
        for (int i = 0; i < s.found_count; i++) {
            push_occurrence(L, &s.found[i], s.closers);
            lua_rawseti(L, -2, i + 1);
        }
    } else {
        vm_fail(L, "%s at byte %d", json_problem(&s.parser), (int)(s.parser.p - copy) + 1);
    }
    buffer_clear(scratch);
    vm_charge(L, s.parser.values);
    return is_json ? 1 : 2;
}
