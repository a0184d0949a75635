// json.set: changes one field of a JSON text and keeps every other byte.
//
// json.decode checks the whole text first. So the functions that look for the field can trust it: they check no syntax,
// and the zero byte at the end of every Lua string stops the search for white space.
#include "json_tree.h"

#include <string.h>

static const char *skip_space(const char *p) {
    while (json_is_space(*p)) p++;
    return p;
}

// From the first byte of a key or value to the byte after its last one.
static const char *skip_value(const char *p, const char *end) {
    p = json_skip_value(p, end);
    while (json_is_space(p[-1])) p--;
    return p;
}

// A member of an object, or an item of an array. The item has no key; then all pointers but the last are the same.
typedef struct {
    const char *lead; // after the '{', '[' or ','
    const char *key;
    const char *key_end;
    const char *value;
    const char *end;
} member;

// Reads the member at `p`, which follows '{', '[' or ','.
static member read_member(const char *p, const char *end, int is_object) {
    member m = {.lead = p};
    m.key = m.key_end = m.value = skip_space(p);
    if (is_object) {
        m.key_end = skip_value(m.key, end);
        m.value = skip_space(skip_space(m.key_end) + 1);
    }
    m.end = skip_value(m.value, end);
    return m;
}

// Whether the member has the name on top of the stack. A key with escapes is decoded first.
static int is_named(lua_State *L, const member *m) {
    size_t count = (size_t)(m->key_end - m->key);
    if (!memchr(m->key, '\\', count)) {
        size_t length;
        const char *name = lua_tolstring(L, -1, &length);
        return length == count - 2 && memcmp(name, m->key + 1, length) == 0;
    }
    lua_pushcfunction(L, json_decode);
    lua_pushlstring(L, m->key, count);
    lua_call(L, 1, 1);
    int same = lua_rawequal(L, -1, -2);
    lua_pop(L, 1);
    return same;
}

// The location of the change: the bytes from `start` to `end` are replaced by the new text, which stands between two
// others.
typedef struct {
    const char *start;
    const char *end;
} gap;

enum { TEXT = 1, PATH, VALUE, STEPS };

static int fail(lua_State *L, lua_Integer step, const char *problem) {
    lua_settop(L, STEPS);
    luaL_Buffer b;
    luaL_buffinit(L, &b);
    for (lua_Integer i = 1; i <= step; i++) {
        if (i > 1) luaL_addchar(&b, '.');
        lua_rawgeti(L, PATH, i);
        luaL_tolstring(L, -1, NULL);
        lua_remove(L, -2);
        luaL_addvalue(&b);
    }
    luaL_pushresult(&b);
    luaL_pushfail(L);
    lua_pushfstring(L, "%s %s", step ? lua_tostring(L, -2) : "the document", problem);
    return 2;
}

// Pushes the JSON text of the value, inside objects for the steps of the path that do not exist yet.
static void push_nested(lua_State *L, lua_Integer first, lua_Integer last) {
    lua_pushvalue(L, VALUE);
    for (lua_Integer i = last; i >= first; i--) {
        if (lua_rawgeti(L, PATH, i) != LUA_TSTRING) luaL_error(L, "json.set: the array of item %d does not exist", (int)lua_tointeger(L, -1));
        lua_newtable(L);
        lua_insert(L, -3);
        lua_insert(L, -2);
        lua_rawset(L, -3);
    }
    lua_pushcfunction(L, json_encode);
    lua_insert(L, -2);
    lua_call(L, 1, 1);
}

static void push_slice(lua_State *L, const char *start, const char *end) {
    lua_pushlstring(L, start, (size_t)(end - start));
}

// Pushes the text of a new member, written like the last one. `last` is NULL in an empty object or array.
static void push_member(lua_State *L, const member *last, lua_Integer step, lua_Integer steps) {
    int is_object = lua_rawgeti(L, PATH, step) == LUA_TSTRING;
    int name = lua_gettop(L);
    lua_pushliteral(L, "");
    if (last) {
        lua_pushliteral(L, ",");
        push_slice(L, last->lead, last->key);
        lua_concat(L, 3);
    }
    if (is_object) {
        lua_pushcfunction(L, json_encode);
        lua_pushvalue(L, name);
        lua_call(L, 1, 1);
        if (last) push_slice(L, last->key_end, last->value);
        else lua_pushliteral(L, ":");
        lua_concat(L, 3);
    }
    push_nested(L, step + 1, steps);
    lua_concat(L, 2);
    lua_remove(L, name);
}

// The bytes of a member that is removed, with one comma.
static gap without(const member *m, const member *previous, const char *open) {
    if (*skip_space(m->end) == ',') {
        const char *comma = skip_space(m->end);
        return (gap){m->key, skip_space(comma + 1)};
    }
    return previous ? (gap){previous->end, m->end} : (gap){open, m->end};
}

// json.set(text, path [, value])
int json_set(lua_State *L) {
    size_t count;
    const char *text = luaL_checklstring(L, TEXT, &count);
    lua_settop(L, VALUE);
    int removes = lua_isnil(L, VALUE);
    lua_Integer steps = json_read_path(L, "json.set");
    if (!json_parse(L, TEXT)) return json_failure(L);
    lua_pushinteger(L, steps); // keeps slot STEPS
    vm_charge(L, count / 32);

    const char *p = skip_space(text);
    gap change = {p, steps ? p : skip_value(p, text + count)};
    lua_Integer step = 0;
    while (step < steps) {
        step++;
        int is_object = lua_rawgeti(L, PATH, step) == LUA_TSTRING;
        lua_Integer wanted = is_object ? 0 : lua_tointeger(L, -1), number = 0;
        if (*p != (is_object ? '{' : '[')) return fail(L, step - 1, is_object ? "is not an object" : "is not an array");
        const char *open = p + 1;
        member m = {0}, previous = {0};
        int found = 0, any = *skip_space(open) != '}' && *skip_space(open) != ']';
        for (const char *next = open; any && !found; next = skip_space(m.end) + 1) {
            previous = m;
            m = read_member(next, text + count, is_object);
            number++;
            found = is_object ? is_named(L, &m) : number == wanted;
            if (!found && *skip_space(m.end) != ',') break;
        }
        lua_pop(L, 1);
        if (found) {
            p = m.value;
            change = (gap){m.value, m.end};
            if (removes && step == steps) change = without(&m, previous.end ? &previous : NULL, open);
            continue;
        }
        if (removes) {
            lua_settop(L, TEXT);
            return 1;
        }
        if (!is_object && wanted != number + 1) return fail(L, step, "does not exist");
        push_member(L, any ? &m : NULL, step, steps);
        change = any ? (gap){m.end, m.end} : (gap){open, open};
        break;
    }
    if (lua_gettop(L) == STEPS) {
        if (removes) {
            if (!steps) return luaL_error(L, "json.set: the document itself cannot be removed");
            lua_pushliteral(L, "");
        } else {
            push_nested(L, 1, 0);
        }
    }
    int fresh = lua_gettop(L);
    size_t most = vm_longest_text(vm_of(L));
    if (count + lua_rawlen(L, fresh) > most) return luaL_error(L, "json.set: the text becomes larger than %d MiB", (int)(most >> 20));
    push_slice(L, text, change.start);
    lua_pushvalue(L, fresh);
    push_slice(L, change.end, text + count);
    lua_concat(L, 3);
    return 1;
}
