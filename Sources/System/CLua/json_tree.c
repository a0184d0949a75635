// Makes trees of Lua values, and compares and searches trees.
#include "json_tree.h"

static json_node *node_at(lua_State *L, size_t position) { return (json_node *)vm_of(L)->tree.bytes + position; }

static size_t node_count(lua_State *L) { return vm_of(L)->tree.count / sizeof(json_node); }

static void add(lua_State *L, json_node node) {
    moonraft_vm *vm = vm_of(L);
    vm_charge(L, 1);
    if (vm->tree.count >= vm->cap || !buffer_append(&vm->tree, &node, sizeof node)) vm_exceed(L, MOONRAFT_MEMORY);
}

// Adds the value on top of the stack, and pops it. Returns 0 if it is nested too deep.
static int add_value(lua_State *L, int depth) {
    size_t position = node_count(L);
    add(L, json_scalar_of(L, -1));
    if (lua_istable(L, -1)) {
        if (depth >= MAX_JSON_DEPTH) return 0;
        luaL_checkstack(L, 8, NULL);
        json_node container = {JSON_OBJECT, 0, .size = 0};
        lua_Unsigned length = lua_rawlen(L, -1);
        if (array_is_marked(L, -1) || length > 0) {
            for (container.type = JSON_ARRAY; container.count < length;) {
                lua_rawgeti(L, -1, ++container.count);
                if (!add_value(L, depth + 1)) return 0;
            }
        } else {
            for (lua_pushnil(L); table_next(L, -2); container.count++) {
                if (lua_type(L, -2) != LUA_TSTRING) container.type = JSON_OTHER;
                add(L, json_scalar_of(L, -2));
                if (!add_value(L, depth + 1)) return 0;
            }
        }
        if (container.type == JSON_OTHER) vm_of(L)->tree.count = (position + 1) * sizeof(json_node);
        container.size = node_count(L) - position;
        *node_at(L, position) = container;
    }
    lua_pop(L, 1);
    return 1;
}

const json_node *json_tree_of(lua_State *L, int index) {
    int top = lua_gettop(L);
    luaL_checkstack(L, 1, NULL);
    vm_of(L)->tree.count = 0;
    lua_pushvalue(L, index);
    int is_added = add_value(L, 0);
    lua_settop(L, top);
    return is_added ? node_at(L, 0) : NULL;
}

const json_node *json_member(lua_State *L, const json_node *object, const char *name, size_t count) {
    // Small objects cost no more than the instruction that looks into them.
    uint64_t work = object->count * (1 + count / 64) / 16;
    if (work) vm_charge(L, work);
    FOR_NAMES(key, object)
        if (json_is_text(key, name, count)) return key + 1;
    return NULL;
}

int json_is_whole(const json_node *value) {
    return value->type == JSON_INTEGER || (value->type == JSON_FLOAT && fmod(value->number, 1) == 0);
}

int json_equal(lua_State *L, const json_node *a, const json_node *b) {
    if (json_is_rounded_integer(a) && json_is_rounded_integer(b)) {
        json_node digits[] = {json_text_of_float(a), json_text_of_float(b)};
        return json_equal(L, digits, digits + 1);
    }
    if (a->type & JSON_NUMBER && b->type & JSON_NUMBER) return json_number(a) == json_number(b);
    if (a->type != b->type || a->count != b->count || a->type == JSON_OTHER) return 0;
    vm_charge(L, a->type == JSON_STRING ? a->count / 64 : a->count);
    if (a->type == JSON_STRING) return json_is_text(a, b->text, b->count);
    const json_node *other = b + 1;
    if (a->type == JSON_ARRAY) {
        FOR_ITEMS(item, a) {
            if (!json_equal(L, item, other)) return 0;
            other = json_after(other);
        }
    } else if (a->type == JSON_OBJECT) {
        FOR_NAMES(name, a) {
            // Equal objects usually have the same order.
            const json_node *value =
                json_is_text(other, name->text, name->count) ? other + 1 : json_member(L, b, name->text, name->count);
            if (!value || !json_equal(L, name + 1, value)) return 0;
            other = json_after(other + 1);
        }
    }
    return a->type & JSON_CONTAINER || a->integer == b->integer;
}

static uint64_t mix(uint64_t hash, uint64_t word) {
    hash = (hash ^ word) * UINT64_C(0x9E3779B97F4A7C15);
    return hash ^ hash >> 32;
}

uint64_t json_hash(lua_State *L, const json_node *value) {
    vm_charge(L, 1 + (value->type == JSON_STRING ? value->count / 8 : 0));
    uint64_t hash = value->type & JSON_NUMBER ? JSON_NUMBER : value->type;
    if (value->type == JSON_STRING) {
        for (uint32_t i = 0; i < value->count; i++) hash = mix(hash, (uint8_t)value->text[i]);
    } else if (value->type == JSON_ARRAY) {
        FOR_ITEMS(item, value) hash = mix(hash, json_hash(L, item));
    } else if (value->type == JSON_OBJECT) {
        FOR_NAMES(name, value) hash += mix(json_hash(L, name), 3 * json_hash(L, name + 1));
    } else if (value->type == JSON_FLOAT) {
        lua_Integer whole;
        if (!json_is_whole(value) || !lua_numbertointeger(value->number, &whole)) whole = value->integer;
        hash = mix(hash, (uint64_t)whole);
    } else {
        hash = mix(hash, (uint64_t)value->integer);
    }
    return mix(hash, 0);
}
