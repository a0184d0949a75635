// Lazy tables: the objects of json.decode. Most scripts read a few fields, and building the others would cost more than the
// script itself.
//
// A lazy table has one hidden entry, from its document to its place there. A document is a private copy of a tree. Reading a
// field builds only that field. Any other use first completes the table, which then is an ordinary one, so no script can tell
// the difference. A script that reached the hidden entry could make us read any memory, so it never gets Lua's own `next`.
// Arrays are never lazy, and so raw lengths and raw reads by number are always right.
#include "json_tree.h"

enum {
    // A script reads most of an object with up to this many nodes, such as the arguments of a procedure.
    MAX_EAGER_NODES = 16,
    // A script that keeps one field keeps the whole document, so only this part of its memory is open to documents.
    MEMORY_SHARE = 8,
    // The place of the document on the stack of a function, after the table and one more value.
    DOCUMENT = 3,
};

// Full userdata. Its user value has the tables that scripts have got, by their place, so each is built only once.
typedef struct {
    // The work that single reads may still take. Then tables are completed, so a loop costs no more than without laziness.
    int64_t credit;
    // The text follows them.
    json_node nodes[];
} document;

static const char key_lazy = 0;

// `holder` is the index of the document of a value whose objects become lazy, or 0.
static void push_value(lua_State *L, const json_node *value, int holder);

static lua_Integer place_of(lua_State *L, const json_node *value, int holder) {
    return value - ((const document *)lua_touserdata(L, holder))->nodes;
}

static void push_lazy(lua_State *L, const json_node *object, int holder) {
    lua_createtable(L, 0, 1);
    lua_pushvalue(L, holder);
    lua_pushinteger(L, place_of(L, object, holder));
    lua_rawset(L, -3);
    lua_rawgetp(L, LUA_REGISTRYINDEX, &key_lazy);
    lua_setmetatable(L, -2);
}

static inline int has_text(const json_node *value) { return value->type == JSON_FLOAT && value->count; }

static void push_object(lua_State *L, const json_node *object, int holder) {
    luaL_checkstack(L, 4, NULL);
    lua_createtable(L, 0, (int)object->count);
    FOR_NAMES(name, object) {
        lua_pushlstring(L, name->text, name->count);
        if (has_text(name + 1)) json_keep_text(L, -2, name + 1);
        push_value(L, name + 1, holder);
        lua_rawset(L, -3);
    }
}

static void push_array(lua_State *L, const json_node *array, int holder) {
    lua_createtable(L, (int)array->count, 0);
    lua_rawgetp(L, LUA_REGISTRYINDEX, &key_array);
    lua_setmetatable(L, -2);
    lua_Integer i = 0;
    FOR_ITEMS(item, array) {
        if (has_text(item)) {
            lua_pushinteger(L, i + 1);
            json_keep_text(L, -2, item);
            lua_pop(L, 1);
        }
        // A script usually goes through all items, and then lazy ones would cost more.
        item->type == JSON_OBJECT ? push_object(L, item, holder) : push_value(L, item, holder);
        lua_rawseti(L, -2, ++i);
    }
}

static void push_value(lua_State *L, const json_node *value, int holder) {
    // Each level holds a table and a key.
    if (value->type & JSON_CONTAINER) luaL_checkstack(L, 4, NULL);
    switch (value->type) {
    case JSON_STRING: lua_pushlstring(L, value->text, value->count); break;
    case JSON_INTEGER: lua_pushinteger(L, value->integer); break;
    case JSON_FLOAT:
        if (value->count) json_keep_digits(L, value);
        lua_pushnumber(L, value->number);
        break;
    case JSON_BOOLEAN: lua_pushboolean(L, (int)value->integer); break;
    case JSON_NULL: lua_pushlightuserdata(L, NULL); break;
    case JSON_ARRAY: push_array(L, value, holder); break;
    default: holder && value->size > MAX_EAGER_NODES ? push_lazy(L, value, holder) : push_object(L, value, holder);
    }
}

void json_push(lua_State *L, const json_node *value) { push_value(L, value, 0); }

void json_push_lazily(lua_State *L, const json_node *tree, const char *text, size_t count) {
    const moonraft_vm *vm = vm_of(L);
    size_t nodes = (size_t)(json_after(tree) - tree), size = sizeof(document) + nodes * sizeof(json_node) + count;
    if (nodes <= MAX_EAGER_NODES || vm->bytes + size > vm->cap / MEMORY_SHARE) return json_push(L, tree);
    luaL_checkstack(L, 1, NULL);
    document *copy = lua_newuserdatauv(L, size, 1);
    copy->credit = (int64_t)size;
    const char *own_text = memcpy(copy->nodes + nodes, text, count);
    for (size_t i = 0; i < nodes; i++) {
        copy->nodes[i] = tree[i];
        if (tree[i].type == JSON_STRING) copy->nodes[i].text = own_text + (tree[i].text - text);
        if (has_text(tree + i)) copy->nodes[i].count = (uint32_t)(own_text - (char *)(copy->nodes + i) + ((const char *)(tree + i) + tree[i].count - text));
    }
    push_value(L, copy->nodes, lua_gettop(L));
    lua_remove(L, -2);
}

// Pushes the document of the lazy table at `table`, and returns the table's object.
static const json_node *open_table(lua_State *L, int table) {
    // The table has other entries only if memory ran out while it was completed.
    for (lua_pushnil(L); raw_next(L, table) && lua_type(L, -2) != LUA_TUSERDATA;) lua_pop(L, 1);
    const json_node *object = ((const document *)lua_touserdata(L, -2))->nodes + lua_tointeger(L, -1);
    lua_pop(L, 1);
    return object;
}

// Pushes the table that a script has already got for this value, if there is one.
static int push_known(lua_State *L, const json_node *value, int holder) {
    if (!(value->type & JSON_CONTAINER)) return 0;
    int top = lua_gettop(L);
    int is_known = lua_getiuservalue(L, holder, 1) == LUA_TTABLE && lua_rawgeti(L, -1, place_of(L, value, holder)) == LUA_TTABLE;
    if (is_known) lua_remove(L, -2);
    else lua_settop(L, top);
    return is_known;
}

// Records the table on top of the stack as that of this value.
static void make_known(lua_State *L, const json_node *value, int holder) {
    if (lua_getiuservalue(L, holder, 1) == LUA_TNIL) {
        lua_pop(L, 1);
        lua_createtable(L, 0, 2);
        lua_pushvalue(L, -1);
        lua_setiuservalue(L, holder, 1);
    }
    lua_pushvalue(L, -2);
    lua_rawseti(L, -2, place_of(L, value, holder));
    lua_pop(L, 1);
}

static int is_lazy(lua_State *L, int index) {
    if (!lua_getmetatable(L, index)) return 0;
    int is_same = lua_topointer(L, -1) == vm_of(L)->lazy_metatable;
    lua_pop(L, 1);
    return is_same;
}

void lazy_complete(lua_State *L, int index) {
    luaL_checkstack(L, 6, NULL);
    if (!is_lazy(L, index)) return;
    int table = lua_absindex(L, index);
    const json_node *object = open_table(L, table);
    int holder = lua_gettop(L);
    FOR_NAMES(name, object) {
        lua_pushlstring(L, name->text, name->count);
        if (has_text(name + 1)) json_keep_text(L, table, name + 1);
        if (!push_known(L, name + 1, holder)) json_push(L, name + 1);
        lua_rawset(L, table);
    }
    lua_pushnil(L);
    lua_rawset(L, table);
    lua_pushnil(L);
    lua_setmetatable(L, table);
}

static int pop_is_equal(lua_State *L, const json_node *value);

// Only the fields that a script has got can differ from the document.
static int is_lazy_equal(lua_State *L, int table, const json_node *value) {
    const json_node *object = open_table(L, table), *other = value + 1;
    int holder = lua_gettop(L);
    if (value->type != JSON_OBJECT || value->count != object->count) return 0;
    FOR_NAMES(name, object) {
        const json_node *member = json_equal(L, name, other) ? other + 1 : json_member(L, value, name->text, name->count);
        if (!member || !(push_known(L, name + 1, holder) ? pop_is_equal(L, member) : json_equal(L, name + 1, member))) return 0;
        other = json_after(other + 1);
    }
    return 1;
}

static int is_table_equal(lua_State *L, int table, const json_node *value) {
    if (is_lazy(L, table)) return is_lazy_equal(L, table, value);
    size_t keys = 0;
    for (lua_pushnil(L); table_next(L, table); lua_pop(L, 1)) keys++;
    vm_charge(L, 1 + keys);
    if (keys != value->count) return 0;
    if (keys == 0) return array_is_marked(L, table) == (value->type == JSON_ARRAY);
    if (value->type == JSON_ARRAY) {
        lua_Integer i = 0;
        FOR_ITEMS(item, value) {
            lua_rawgeti(L, table, ++i);
            if (!pop_is_equal(L, item)) return 0;
        }
        return 1;
    }
    FOR_NAMES(name, value) {
        lua_pushlstring(L, name->text, name->count);
        lua_rawget(L, table);
        if (!pop_is_equal(L, name + 1)) return 0;
    }
    return 1;
}

static int pop_is_equal(lua_State *L, const json_node *value) {
    luaL_checkstack(L, 8, NULL);
    int top = lua_gettop(L);
    json_node scalar = json_scalar_of(L, top);
    int is_equal = lua_istable(L, top) ? value->type & JSON_CONTAINER && is_table_equal(L, top, value) : json_equal(L, &scalar, value);
    lua_settop(L, top - 1);
    return is_equal;
}

int lazy_is_decoded(lua_State *L) {
    lua_settop(L, 2);
    const json_node *tree = json_parse(L, 1);
    lua_pushboolean(L, tree && pop_is_equal(L, tree));
    return 1;
}

static int lazy_index(lua_State *L) {
    if (lua_type(L, 2) != LUA_TSTRING) return 0;
    const json_node *object = open_table(L, 1);
    document *owner = lua_touserdata(L, DOCUMENT);
    if (owner->credit < 0) {
        lazy_complete(L, 1);
        lua_pushvalue(L, 2);
        lua_rawget(L, 1);
        return 1;
    }
    size_t count;
    const char *wanted = lua_tolstring(L, 2, &count);
    owner->credit -= 32 + object->count * (1 + (int64_t)count / 16);
    FOR_NAMES(name, object) {
        if (!json_is_text(name, wanted, count)) continue;
        const json_node *value = name + 1;
        if (value->type == JSON_STRING) owner->credit -= value->count;
        if (push_known(L, value, DOCUMENT)) return 1;
        push_value(L, value, DOCUMENT);
        if (value->type & JSON_CONTAINER) make_known(L, value, DOCUMENT);
        return 1;
    }
    return 0;
}

static int lazy_assign(lua_State *L) {
    // The error of lua_rawset would not name the line of the script.
    if (lua_isnil(L, 2) || !lua_rawequal(L, 2, 2)) return luaL_error(L, "table index is %s", lua_isnil(L, 2) ? "nil" : "NaN");
    lazy_complete(L, 1);
    lua_rawset(L, 1);
    return 0;
}

void lazy_open(lua_State *L) {
    static const luaL_Reg methods[] = {{"__index", lazy_index}, {"__newindex", lazy_assign}, {NULL, NULL}};
    lua_newtable(L);
    luaL_setfuncs(L, methods, 0);
    vm_of(L)->lazy_metatable = lua_topointer(L, -1);
    lua_rawsetp(L, LUA_REGISTRYINDEX, &key_lazy);
}
