// Checks the shape of JSON documents, for scripts that validate what clients write. json.shape compiles a
// description once and returns a function that checks texts. It is written in C because it runs while a request
// waits; its work is charged like Lua code.
//
// A description maps the path of a field to its type:
//
//   ["spec"] = "object"   ["spec.port"] = "integer"   ["spec.tags"] = "array?"   ["spec.tags.*"] = "string|null"
//
// The empty path is the document itself. "*" stands for every item of an array, and for every field of an object
// that has no entry of its own. The description is compiled into a tree of Lua tables, one for each path, which
// scripts never see.
#include "json_tree.h"

#include <stdlib.h>

enum { MAX_FIELDS = 1024 };

// Slots of a node. FIELDS: name -> node; EACH: the node of "*"; REQUIRED: names, sorted. The last three may be nil.
enum { NODE_TYPES = 1, NODE_TEXT, NODE_FIELDS, NODE_EACH, NODE_REQUIRED };

static const struct {
    const char *name;
    int types;
} names[] = {
    {"string", JSON_STRING}, {"integer", JSON_INTEGER}, {"number", JSON_NUMBER}, {"boolean", JSON_BOOLEAN},
    {"object", JSON_OBJECT}, {"array", JSON_ARRAY},     {"null", JSON_NULL},     {"any", ~JSON_OTHER},
};
enum { NAMES = sizeof names / sizeof names[0] };

// ---- compiling ----

// The types named in a text. Raises an error for an unknown name.
static int types_of(lua_State *L, const char *path, const char *text, size_t count) {
    int types = 0;
    const char *end = text + count;
    for (;;) {
        const char *bar = memchr(text, '|', (size_t)(end - text));
        size_t length = (size_t)((bar ? bar : end) - text);
        int found = 0;
        for (int i = 0; i < NAMES; i++)
            if (strlen(names[i].name) == length && memcmp(names[i].name, text, length) == 0) found = names[i].types;
        if (!found) {
            lua_pushlstring(L, text, length);
            return luaL_error(L, "%s: \"%s\" is not a type", path, lua_tostring(L, -1));
        }
        types |= found;
        if (!bar) return types;
        text = bar + 1;
    }
}

// Pushes a node; returns whether the field may be absent.
static int push_node(lua_State *L, const char *path, const char *type, size_t count) {
    // The same long text may be used at every path, so its length is charged each time.
    vm_charge(L, count / 8);
    int optional = count > 0 && type[count - 1] == '?';
    if (optional) count--;
    int types = types_of(L, path, type, count);
    lua_createtable(L, NODE_REQUIRED, 0);
    lua_pushinteger(L, types);
    lua_rawseti(L, -2, NODE_TYPES);
    lua_pushlstring(L, type, count);
    lua_rawseti(L, -2, NODE_TEXT);
    return optional;
}

// Pushes the table in a slot of the node at `node`; creates it if it does not exist.
static void push_slot(lua_State *L, int node, int slot) {
    if (lua_rawgeti(L, node, slot) == LUA_TTABLE) return;
    lua_pop(L, 1);
    lua_newtable(L);
    lua_pushvalue(L, -1);
    lua_rawseti(L, node, slot);
}

// Adds the node on top of the stack to its parent, and pops it.
static void add_child(lua_State *L, int parent, const char *name, size_t count, int optional) {
    int child = lua_gettop(L);
    if (count == 1 && name[0] == '*') {
        lua_rawseti(L, parent, NODE_EACH);
        return;
    }
    push_slot(L, parent, NODE_FIELDS);
    lua_pushlstring(L, name, count);
    lua_pushvalue(L, child);
    lua_rawset(L, -3);
    if (!optional) {
        push_slot(L, parent, NODE_REQUIRED);
        lua_pushlstring(L, name, count);
        lua_rawseti(L, -2, (lua_Integer)lua_rawlen(L, -2) + 1);
    }
    lua_settop(L, child - 1);
}

static int compare_paths(const void *a, const void *b) { return strcmp(*(const char *const *)a, *(const char *const *)b); }

static int check_text(lua_State *L);

int json_shape(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    int closed = lua_toboolean(L, 2);
    lua_settop(L, 1);
    // Sorted paths: a parent comes before its children, and the same problem is reported every time.
    const char **paths = lua_newuserdatauv(L, sizeof(char *) * MAX_FIELDS, 0);
    size_t count = 0;
    lua_pushnil(L);
    while (table_next(L, 1)) {
        if (lua_type(L, -2) != LUA_TSTRING || lua_type(L, -1) != LUA_TSTRING)
            return luaL_error(L, "fields must be a table of paths and types");
        if (count == MAX_FIELDS) return luaL_error(L, "a shape has at most %d fields", MAX_FIELDS);
        // The table keeps the string alive.
        size_t length;
        paths[count] = lua_tolstring(L, -2, &length);
        if (strlen(paths[count]) != length) return luaL_error(L, "a path has a zero byte inside");
        count++;
        lua_pop(L, 1);
    }
    vm_charge(L, count * 8);
    qsort(paths, count, sizeof *paths, compare_paths);

    lua_createtable(L, 0, (int)count + 1); // index 3: nodes by path
    if (count == 0 || paths[0][0] != 0) {
        push_node(L, "", count ? "object" : "any", count ? 6 : 3);
        lua_setfield(L, 3, "");
    }
    for (size_t i = 0; i < count; i++) {
        size_t length;
        lua_getfield(L, 1, paths[i]);
        const char *type = lua_tolstring(L, -1, &length);
        int optional = push_node(L, paths[i], type, length);
        lua_pushvalue(L, -1);
        lua_setfield(L, 3, paths[i]);
        if (paths[i][0]) {
            const char *last = paths[i], *end = last + strlen(last);
            vm_charge(L, (uint64_t)(end - last) / 4);
            for (const char *rest; (rest = json_push_name(L, last, end)); last = rest) lua_pop(L, 1);
            lua_insert(L, 4); // the last name
            lua_pushlstring(L, paths[i], last > paths[i] ? (size_t)(last - 1 - paths[i]) : 0);
            lua_pushvalue(L, -1);
            if (lua_rawget(L, 3) != LUA_TTABLE)
                return luaL_error(L, "\"%s\" needs an entry for \"%s\"", paths[i], lua_tostring(L, -2));
            lua_insert(L, 5);
            lua_pop(L, 1);
            add_child(L, 5, lua_tostring(L, 4), lua_rawlen(L, 4), optional);
        }
        lua_settop(L, 3);
    }
    lua_getfield(L, 3, "");
    lua_pushboolean(L, closed);
    lua_pushcclosure(L, check_text, 2);
    return 1;
}

// ---- checking ----

// A float counts as an integer if Lua can convert it to one, or if it is written as one.
static int type_of(const json_node *value) {
    lua_Integer whole;
    int is_integer = value->type == JSON_FLOAT
        && (json_is_rounded_integer(value) || (json_is_whole(value) && lua_numbertointeger(value->number, &whole)));
    return is_integer ? JSON_INTEGER : (int)value->type;
}

static const char *name_of(int type) {
    for (int i = 0; i < NAMES; i++)
        if (names[i].types & type) return names[i].name;
    return "any";
}

// Puts `.NAME` in front of the path on top of the stack.
static void add_place(lua_State *L, int name) {
    lua_pushliteral(L, ".");
    lua_pushvalue(L, name);
    lua_pushvalue(L, -3);
    lua_concat(L, 3);
    lua_remove(L, -2);
}

static int check_items(lua_State *L, int node, const json_node *value, int closed);
static int check_fields(lua_State *L, int node, const json_node *value, int closed);

// Whether the value has the shape of the node. If not, pushes two strings: the problem and its path. The
// depth of recursion is limited, because the parser limits the nesting of values.
static int check(lua_State *L, int node, const json_node *value, int closed) {
    luaL_checkstack(L, 12, "value nested too deep");
    vm_charge(L, 2);
    int type = type_of(value);
    lua_rawgeti(L, node, NODE_TYPES);
    int types = (int)lua_tointeger(L, -1);
    lua_pop(L, 1);
    if (!(types & type)) {
        lua_rawgeti(L, node, NODE_TEXT);
        lua_pushfstring(L, "must be %s, is %s", lua_tostring(L, -1), name_of(type));
        lua_remove(L, -2);
        lua_pushliteral(L, "");
        return 0;
    }
    if (type == JSON_ARRAY) return check_items(L, node, value, closed);
    return type != JSON_OBJECT || check_fields(L, node, value, closed);
}

static int check_items(lua_State *L, int node, const json_node *value, int closed) {
    if (lua_rawgeti(L, node, NODE_EACH) != LUA_TTABLE) {
        lua_pop(L, 1);
        return 1;
    }
    int each = lua_gettop(L);
    lua_Integer i = 0;
    FOR_ITEMS(item, value) {
        if (!check(L, each, item, closed)) {
            lua_pushfstring(L, "[%I]%s", (LUAI_UACINT)i, lua_tostring(L, -1));
            lua_remove(L, -2);
            return 0;
        }
        i++;
    }
    lua_pop(L, 1);
    return 1;
}

static int check_fields(lua_State *L, int node, const json_node *value, int closed) {
    int base = lua_gettop(L);
    lua_rawgeti(L, node, NODE_FIELDS);   // base + 1
    lua_rawgeti(L, node, NODE_EACH);     // base + 2
    lua_rawgeti(L, node, NODE_REQUIRED); // base + 3
    int has_fields = lua_istable(L, base + 1), has_each = lua_istable(L, base + 2);
    lua_Integer required = lua_istable(L, base + 3) ? (lua_Integer)lua_rawlen(L, base + 3) : 0;
    vm_charge(L, (uint64_t)required);
    for (lua_Integer i = 1; i <= required; i++) {
        lua_rawgeti(L, base + 3, i);
        size_t count;
        const char *name = lua_tolstring(L, -1, &count);
        if (!json_member(L, value, name, count)) {
            lua_pushliteral(L, "is missing");
            lua_pushliteral(L, "");
            add_place(L, base + 4);
            return 0;
        }
        lua_pop(L, 1);
    }
    if (!has_fields && !has_each) {
        lua_settop(L, base);
        return 1;
    }
    FOR_NAMES(name, value) {
        vm_charge(L, 1 + name->count / 32);
        lua_pushlstring(L, name->text, name->count); // base + 4
        int found = 0;
        if (has_fields) {
            lua_pushvalue(L, base + 4);
            found = lua_rawget(L, base + 1) == LUA_TTABLE;
            if (!found) lua_pop(L, 1);
        }
        if (!found && has_each) {
            lua_pushvalue(L, base + 2);
            found = 1;
        }
        if (found && !check(L, base + 5, name + 1, closed)) {
            add_place(L, base + 4);
            return 0;
        }
        if (!found && closed) {
            lua_pushliteral(L, "is not allowed");
            lua_pushliteral(L, "");
            add_place(L, base + 4);
            return 0;
        }
        lua_settop(L, base + 3);
    }
    lua_settop(L, base);
    return 1;
}

// Upvalues: the document's node, and whether the shape is closed. Argument: a text. Returns nil, or what is wrong
// with the text.
static int check_text(lua_State *L) {
    luaL_checktype(L, 1, LUA_TSTRING);
    lua_settop(L, 1);
    const json_node *document = json_parse(L, 1);
    if (!document) {
        json_push_problem(L);
        return 1;
    }
    lua_pushvalue(L, lua_upvalueindex(1));
    if (check(L, 2, document, lua_toboolean(L, lua_upvalueindex(2)))) {
        lua_pushnil(L);
        return 1;
    }
    const char *place = lua_tostring(L, -1);
    lua_pushfstring(L, "%s %s", *place ? place + (*place == '.') : "the document", lua_tostring(L, -2));
    return 1;
}
