// The objects that a hook receives (req, id, rec, cred, peer, op) and their methods. Each object is one userdata,
// created with the VM and reused for every call. Using an object after its call has ended raises an error.
#include "internal.h"

#include <string.h>

const char key_ops = 0;

// ---- methods ----

static handle *check_object(lua_State *L, int32_t kind1, int32_t kind2) {
    handle *h = handle_at(L, 1);
    if (!h || (h->kind != kind1 && h->kind != kind2))
        luaL_error(L, "call this method with a colon, as %s:method()", handle_kind_name(kind1));
    return h;
}

// The request or record at index 1, whose number of ops the script learns.
static moonraft_view *counted_view(lua_State *L) {
    moonraft_view *view = object_view(L, check_object(L, MOONRAFT_HANDLE_REQ, MOONRAFT_HANDLE_REC));
    if (vm_of(L)->noting) memo_count(vm_of(L));
    return view;
}

static int object_length(lua_State *L) {
    lua_pushinteger(L, counted_view(L)->op_count);
    return 1;
}

static void push_op(lua_State *L, int index) {
    // Each index has one userdata, which is kept and used again for later requests.
    lua_rawgetp(L, LUA_REGISTRYINDEX, &key_ops);
    if (lua_rawgeti(L, -1, index + 1) == LUA_TUSERDATA) {
        lua_remove(L, -2);
        return;
    }
    lua_pop(L, 1);
    handle_push(L, MOONRAFT_HANDLE_OP, index);
    if (index < 1024) {
        lua_pushvalue(L, -1);
        lua_rawseti(L, -3, index + 1);
    }
    lua_remove(L, -2);
}

static int object_op(lua_State *L) {
    moonraft_view *view = counted_view(L);
    lua_Integer i = luaL_checkinteger(L, 2);
    if (i < 1 || i > view->op_count) {
        lua_pushnil(L);
        return 1;
    }
    push_op(L, (int)i - 1);
    return 1;
}

static int next_op(lua_State *L) {
    moonraft_view *view = counted_view(L);
    lua_Integer i = luaL_checkinteger(L, 2);
    if (i < 0 || i >= view->op_count) {
        lua_pushnil(L);
        return 1;
    }
    lua_pushinteger(L, i + 1);
    push_op(L, (int)i);
    return 2;
}

static int object_ops(lua_State *L) {
    object_view(L, check_object(L, MOONRAFT_HANDLE_REQ, MOONRAFT_HANDLE_REC));
    lua_pushcfunction(L, next_op);
    lua_pushvalue(L, 1);
    lua_pushinteger(L, 0);
    return 3;
}

static int object_has_role(lua_State *L) {
    moonraft_view *view = object_view(L, check_object(L, MOONRAFT_HANDLE_ID, MOONRAFT_HANDLE_REC));
    if (vm_of(L)->noting) memo_caller(vm_of(L));
    size_t count;
    const char *name = luaL_checklstring(L, 2, &count);
    int found = 0;
    for (int i = 0; i < view->role_count && !found; i++)
        found = view->roles[i].count == count && memcmp(view_at(view, view->roles[i]), name, count) == 0;
    lua_pushboolean(L, found);
    return 1;
}

// Whether the array at `index` contains a string.
static int contains(lua_State *L, int index, const uint8_t *text, size_t count) {
    lua_Unsigned length = lua_rawlen(L, index);
    vm_charge(L, length / 4);
    int found = 0;
    for (lua_Unsigned i = 1; i <= length && !found; i++) {
        lua_rawgeti(L, index, (lua_Integer)i);
        size_t size;
        const char *item = lua_type(L, -1) == LUA_TSTRING ? lua_tolstring(L, -1, &size) : NULL;
        found = item && size == count && memcmp(item, text, count) == 0;
        lua_pop(L, 1);
    }
    return found;
}

// matches(users, roles): see docs/plugins/hooks.md#identities.
static int object_matches(lua_State *L) {
    moonraft_view *view = object_view(L, check_object(L, MOONRAFT_HANDLE_ID, MOONRAFT_HANDLE_REC));
    if (vm_of(L)->noting) memo_caller(vm_of(L));
    lua_settop(L, 3);
    int has_users = lua_istable(L, 2), has_roles = lua_istable(L, 3);
    if (!has_users && !lua_isnil(L, 2)) return luaL_error(L, "users must be an array or nil");
    if (!has_roles && !lua_isnil(L, 3)) return luaL_error(L, "roles must be an array or nil");
    int found = !has_users && !has_roles;
    slice user = view->texts[MOONRAFT_TEXT_USER];
    if (has_users) {
        found = contains(L, 2, view_at(view, user), user.count);
        if (!found && user.count) found = contains(L, 2, (const uint8_t *)"*", 1);
    }
    for (int i = 0; has_roles && i < view->role_count && !found; i++)
        found = contains(L, 3, view_at(view, view->roles[i]), view->roles[i].count);
    lua_pushboolean(L, found);
    return 1;
}

static const view_op *checked_op(lua_State *L, moonraft_view **view) {
    handle *h = check_object(L, MOONRAFT_HANDLE_OP, MOONRAFT_HANDLE_OP);
    *view = object_view(L, h);
    if (h->number < 0 || h->number >= (*view)->op_count) luaL_error(L, "this request has no op %d", (int)h->number + 1);
    if ((*view)->ops[h->number].op.kind == MOONRAFT_OP_COMPARE) (*view)->reads |= MOONRAFT_READ_COMPARE;
    return &(*view)->ops[h->number];
}

// within(prefix) and touches(prefix)
static int op_compare(lua_State *L, int is_within) {
    moonraft_view *view;
    const view_op *op = checked_op(L, &view);
    size_t count;
    const char *prefix = luaL_checklstring(L, 2, &count);
    int result = (is_within ? range_within : range_touches)(
        view_at(view, op->key), op->key.count, view_at(view, op->range_end), op->range_end.count,
        (const uint8_t *)prefix, count);
    if (vm_of(L)->noting) memo_range(vm_of(L), (int)(op - view->ops), is_within, prefix, count, result);
    lua_pushboolean(L, result);
    return 1;
}

static int op_within(lua_State *L) { return op_compare(L, 1); }
static int op_touches(lua_State *L) { return op_compare(L, 0); }

// exceeds(key_bytes, value_bytes): "key", "value" or nil. A limit that is nil is none.
static int op_exceeds(lua_State *L) {
    moonraft_view *view;
    const view_op *op = checked_op(L, &view);
    lua_Integer key = luaL_optinteger(L, 2, -1), value = luaL_optinteger(L, 3, -1);
    int result = op_excess(op, key, value);
    if (vm_of(L)->noting) memo_longer(vm_of(L), (int)(op - view->ops), key, value, result);
    lua_pushstring(L, result == 0 ? NULL : result == 1 ? "key" : "value");
    return 1;
}

static int handle_tostring(lua_State *L) {
    handle *h = handle_at(L, 1);
    lua_pushfstring(L, "<%s>", h ? handle_kind_name(h->kind) : "?");
    return 1;
}

// ---- metatables ----

static void set_method(lua_State *L, const char *name, lua_CFunction function) {
    lua_pushcfunction(L, function);
    lua_setfield(L, -2, name);
}

void objects_open(lua_State *L) {
    int handles = lua_gettop(L);
    for (int32_t kind = 1; kind < MOONRAFT_HANDLES; kind++) {
        lua_newtable(L);
        int meta = lua_gettop(L);
        object_push_fields(L, kind);
        switch (kind) {
        case MOONRAFT_HANDLE_REC:
            set_method(L, "has_role", object_has_role);
            set_method(L, "matches", object_matches);
            // fall through
        case MOONRAFT_HANDLE_REQ:
            set_method(L, "op", object_op);
            set_method(L, "ops", object_ops);
            break;
        case MOONRAFT_HANDLE_ID:
            set_method(L, "has_role", object_has_role);
            set_method(L, "matches", object_matches);
            break;
        case MOONRAFT_HANDLE_OP:
            set_method(L, "within", op_within);
            set_method(L, "touches", op_touches);
            set_method(L, "exceeds", op_exceeds);
            break;
        default: break;
        }
        lua_pushvalue(L, -1);
        lua_setfield(L, meta, "methods");
        if (object_has_fields(kind)) lua_pushcclosure(L, object_index, 1);
        lua_setfield(L, meta, "__index");
        if (kind == MOONRAFT_HANDLE_REQ || kind == MOONRAFT_HANDLE_REC) set_method(L, "__len", object_length);
        set_method(L, "__tostring", handle_tostring);
        lua_pushstring(L, handle_kind_name(kind));
        lua_setfield(L, meta, "__name");
        lua_pushboolean(L, 0);
        lua_setfield(L, meta, "__metatable");
        lua_rawseti(L, handles, kind);
    }
}
