// The fields of the objects that a hook receives: req, id, rec, cred, peer and op. A field is read from the current
// view when the script asks for it, so a hook pays only for the fields it uses.
#include "internal.h"

#include <string.h>

enum {
    // Text fields of the view, then its integers, then the others. The low bits of the first four kinds are the slot.
    SLOT_MASK = 63,
    FIELD_TEXT = 0,
    FIELD_INT = 64,
    FIELD_BOOL = 128,
    FIELD_COUNT = 192,
    FIELD_OTHER = 256,
    FIELD_ROLES = FIELD_OTHER,
    FIELD_CLAIMS,
    FIELD_PASSWORD,
    FIELD_TOKEN,
    // Fields of an op. req and rec have them too, and then mean op 1.
    FIELD_OP = 400,
    OP_KIND = FIELD_OP,
    OP_PATH,
    OP_KEY,
    OP_RANGE_END,
    OP_WRITE,
    OP_VALUE,
    OP_VALUE_SIZE,
    OP_LEASE,
    OP_LIMIT,
    OP_REVISION,
    OP_TARGET,
    OP_RESULT,
    OP_NUMBER,
    OP_TTL,
    OP_AUTHOR,
    OP_FLAG,
    // Plus the slot of a declared field of rec.
    FIELD_RECORD = 1000,
};

typedef struct {
    const char *name;
    int code;
} field;

#define TEXT(x) (FIELD_TEXT + MOONRAFT_TEXT_##x)
#define INTEGER(x) (FIELD_INT + MOONRAFT_INT_##x)

// The declared fields are appended to those of the first op and of id. A field without a name ends each list.
enum { FIRST_OP_FIELDS = 5, ID_FIELDS = 4, MAX_REQ_FIELDS = FIRST_OP_FIELDS + MOONRAFT_TEXTS + MOONRAFT_INTS };
static field req_fields[MAX_REQ_FIELDS + 1] = {
    {"kind", OP_KIND}, {"key", OP_KEY}, {"range_end", OP_RANGE_END}, {"value", OP_VALUE}, {"value_size", OP_VALUE_SIZE},
};
static const field id_fields[] = {
    {"user", TEXT(USER)}, {"roles", FIELD_ROLES}, {"peer", TEXT(PEER)}, {"source", TEXT(SOURCE)},
    {"claims", FIELD_CLAIMS}, {NULL, 0},
};
// rec has no claims, so that no audit hook writes them by accident.
static field rec_fields[MAX_REQ_FIELDS + ID_FIELDS + MOONRAFT_RECORD_FIELDS + 1] = {
    {"kind", OP_KIND}, {"key", OP_KEY}, {"range_end", OP_RANGE_END}, {"value", OP_VALUE}, {"value_size", OP_VALUE_SIZE},
    {"user", TEXT(USER)}, {"roles", FIELD_ROLES}, {"peer", TEXT(PEER)}, {"source", TEXT(SOURCE)},
};
static int32_t record_types[MOONRAFT_RECORD_FIELDS];
static const field cred_fields[] = {
    {"kind", TEXT(CREDENTIAL)}, {"user", TEXT(CREDENTIAL_USER)}, {"password", FIELD_PASSWORD},
    {"token", FIELD_TOKEN}, {NULL, 0},
};
static const field peer_fields[] = {{"address", TEXT(PEER)}, {NULL, 0}};
static const field op_fields[] = {
    {"kind", OP_KIND}, {"path", OP_PATH}, {"key", OP_KEY}, {"range_end", OP_RANGE_END},
    {"write", OP_WRITE}, {"value", OP_VALUE}, {"value_size", OP_VALUE_SIZE}, {"lease", OP_LEASE},
    {"limit", OP_LIMIT}, {"revision", OP_REVISION}, {"target", OP_TARGET}, {"result", OP_RESULT},
    {"number", OP_NUMBER}, {"ttl", OP_TTL}, {"author", OP_AUTHOR}, {"prev_kv", OP_FLAG + MOONRAFT_FLAG_PREV_KV},
    {"ignore_value", OP_FLAG + MOONRAFT_FLAG_IGNORE_VALUE},
    {"ignore_lease", OP_FLAG + MOONRAFT_FLAG_IGNORE_LEASE},
    {"skipped", OP_FLAG + MOONRAFT_FLAG_SKIPPED},
    {"keys_only", OP_FLAG + MOONRAFT_FLAG_KEYS_ONLY}, {"count_only", OP_FLAG + MOONRAFT_FLAG_COUNT_ONLY},
    {"serializable", OP_FLAG + MOONRAFT_FLAG_SERIALIZABLE}, {NULL, 0},
};

static void append_field(field *list, field added) {
    while (list->name) list++;
    *list = added;
}

int moonraft_declare_request_field(int32_t slot, const char *name, int32_t type, int32_t is_in_records) {
    static const int codes[] = {
        [MOONRAFT_REQUEST_TEXT] = FIELD_TEXT, [MOONRAFT_REQUEST_INTEGER] = FIELD_INT,
        [MOONRAFT_REQUEST_BOOLEAN] = FIELD_BOOL, [MOONRAFT_REQUEST_COUNT] = FIELD_COUNT,
    };
    int slots = type == MOONRAFT_REQUEST_TEXT ? (int)MOONRAFT_TEXTS : (int)MOONRAFT_INTS;
    char *copy = slot >= 0 && slot < slots && slot <= SLOT_MASK ? strdup(name) : NULL;
    if (!copy) return 0;
    field declared = {copy, codes[type] + slot};
    append_field(req_fields, declared);
    if (is_in_records) append_field(rec_fields, declared);
    return 1;
}

int moonraft_declare_record_field(int32_t slot, const char *name, int32_t type) {
    char *copy = slot >= 0 && slot < MOONRAFT_RECORD_FIELDS ? strdup(name) : NULL;
    if (!copy) return 0;
    append_field(rec_fields, (field){copy, FIELD_RECORD + slot});
    record_types[slot] = type;
    return 1;
}

// The view behind an object. Raises an error if the call that received the object has ended.
moonraft_view *object_view(lua_State *L, const handle *h) {
    moonraft_vm *vm = vm_of(L);
    if (!vm->view || !((vm->live >> h->kind) & 1))
        luaL_error(L, "%s is only valid during the call that received it", handle_kind_name(h->kind));
    if (h->kind == MOONRAFT_HANDLE_ID) vm->view->reads |= MOONRAFT_READ_CALLER;
    return vm->view;
}

static int push_slice(lua_State *L, const moonraft_view *view, slice s) {
    if (s.count == 0)
        lua_pushnil(L);
    else
        lua_pushlstring(L, (const char *)view_at(view, s), s.count);
    return 1;
}

static int push_count(lua_State *L, int64_t count_plus_one) {
    if (count_plus_one == 0)
        lua_pushnil(L);
    else
        lua_pushinteger(L, count_plus_one - 1);
    return 1;
}

static int push_record_field(lua_State *L, const moonraft_view *view, int slot) {
    switch (record_types[slot]) {
    case MOONRAFT_RECORD_TEXT: return push_slice(L, view, view->record[slot].text);
    case MOONRAFT_RECORD_BOOLEAN: lua_pushboolean(L, view->record[slot].integer != 0); return 1;
    case MOONRAFT_RECORD_MICROSECONDS: lua_pushnumber(L, (double)view->record[slot].integer / 1e6); return 1;
    default: lua_pushinteger(L, view->record[slot].integer); return 1;
    }
}

static int push_op_field(lua_State *L, moonraft_view *view, int index, int code) {
    static const char *const kinds[] = {"put", "range", "delete_range", "compare", "watch", "lease_key"};
    static const char *const targets[] = {"version", "create", "mod", "value", "lease"};
    static const char *const results[] = {"=", ">", "<", "!="};
    if (index >= view->op_count) {
        lua_pushnil(L);
        return 1;
    }
    const view_op *op = &view->ops[index];
    if (op->op.kind == MOONRAFT_OP_COMPARE && code != OP_KIND && code != OP_WRITE) view->reads |= MOONRAFT_READ_COMPARE;
    switch (code) {
    case OP_KIND: lua_pushstring(L, op->op.kind < 6 ? kinds[op->op.kind] : "?"); return 1;
    case OP_PATH: lua_pushlstring(L, (const char *)view_at(view, op->path), op->path.count); return 1;
    case OP_KEY: lua_pushlstring(L, (const char *)view_at(view, op->key), op->key.count); return 1;
    case OP_RANGE_END: return push_slice(L, view, op->range_end);
    case OP_WRITE:
        lua_pushboolean(
            L, op->op.kind == MOONRAFT_OP_PUT || op->op.kind == MOONRAFT_OP_DELETE_RANGE
                || op->op.kind == MOONRAFT_OP_LEASE_KEY);
        return 1;
    case OP_VALUE: {
        if (!(op->op.flags & MOONRAFT_FLAG_HAS_VALUE)) break;
        moonraft_vm *vm = vm_of(L);
        vm_charge(L, op->op.value_size / 64);
        vm->results.count = 0;
        vm->host.value(vm->host.context, index);
        return marshal_decode(L, vm->results.bytes, vm->results.count) == 1
            ? 1 : luaL_error(L, "malformed value from the host");
    }
    case OP_VALUE_SIZE:
        if (!(op->op.flags & MOONRAFT_FLAG_HAS_VALUE)) break;
        lua_pushinteger(L, (lua_Integer)op->op.value_size);
        return 1;
    case OP_LEASE:
        if (op->op.kind != MOONRAFT_OP_PUT) break;
        lua_pushinteger(L, op->op.lease);
        return 1;
    case OP_LIMIT:
        if (op->op.kind != MOONRAFT_OP_RANGE) break;
        lua_pushinteger(L, op->op.limit);
        return 1;
    case OP_REVISION:
        if (op->op.kind != MOONRAFT_OP_RANGE && op->op.kind != MOONRAFT_OP_WATCH) break;
        lua_pushinteger(L, op->op.revision);
        return 1;
    case OP_TARGET:
        if (op->op.kind != MOONRAFT_OP_COMPARE) break;
        lua_pushstring(L, op->op.target < 5 ? targets[op->op.target] : "?");
        return 1;
    case OP_RESULT:
        if (op->op.kind != MOONRAFT_OP_COMPARE) break;
        lua_pushstring(L, op->op.result < 4 ? results[op->op.result] : "?");
        return 1;
    case OP_NUMBER:
        if (op->op.kind != MOONRAFT_OP_COMPARE) break;
        lua_pushinteger(L, op->op.number);
        return 1;
    case OP_TTL:
        if (op->op.kind != MOONRAFT_OP_PUT || op->op.number == 0) break;
        lua_pushinteger(L, op->op.number);
        return 1;
    case OP_AUTHOR: return push_slice(L, view, op->author);
    default: lua_pushboolean(L, op->op.flags & (code - OP_FLAG)); return 1;
    }
    lua_pushnil(L);
    return 1;
}

// Each call gets a copy of its own, so what a script changes in it reaches no other plugin and no later request.
static int push_claims(lua_State *L) {
    static const char key_claims = 0;
    moonraft_vm *vm = vm_of(L);
    if (!vm->has_claims) {
        vm->results.count = 0;
        vm->host.claims(vm->host.context);
        vm_charge(L, 8 + vm->results.count / 16);
        if (marshal_decode(L, vm->results.bytes, vm->results.count) != 1) luaL_error(L, "malformed value from the host");
        lua_rawsetp(L, LUA_REGISTRYINDEX, &key_claims);
        vm->has_claims = 1;
    }
    lua_rawgetp(L, LUA_REGISTRYINDEX, &key_claims);
    return 1;
}

int op_excess(const view_op *op, int64_t key, int64_t value) {
    if (key >= 0 && op->key.count > (uint64_t)key) return 1;
    return value >= 0 && op->op.value_size > (uint64_t)value ? 2 : 0;
}

static void answer_text(const moonraft_view *view, slice s, answer *a) {
    a->bytes = view_at(view, s);
    a->count = s.count;
}

// Whether this field of req would describe only one of several ops of the client. A policy would then miss the others.
// For an admission hook, the key of a transaction that writes one key is clear, whatever else it reads.
static int is_ambiguous(const moonraft_view *view, int code, int is_admission) {
    if (code < FIELD_OP && code != INTEGER(LEASE)) return 0;
    const view_op *first = view->ops;
    // Outside a transaction, there is one lease, but its end can have 100,000 ops.
    if (view->op_count < 2 || (code == INTEGER(LEASE) && first->path.count == 0)) return 0;
    for (int i = 1; i < view->op_count; i++) {
        const view_op *op = &view->ops[i];
        if (op->author.count || op->op.kind == MOONRAFT_OP_LEASE_KEY) continue;
        if (code == INTEGER(LEASE) && first->op.kind != MOONRAFT_OP_PUT && op->op.kind != MOONRAFT_OP_PUT) continue;
        if (code == OP_KEY && is_admission && (op->op.kind == MOONRAFT_OP_RANGE || op->op.kind == MOONRAFT_OP_COMPARE)) continue;
        int has_same_key = op->key.count == first->key.count && op->range_end.count == 0
            && memcmp(view_at(view, op->key), view_at(view, first->key), op->key.count) == 0;
        if (code != OP_KEY || !has_same_key) return 1;
    }
    return 0;
}

int object_answer(const moonraft_view *view, int32_t kind, int32_t number, int code, answer *a) {
    *a = (answer){0};
    if (kind == MOONRAFT_HANDLE_REQ && is_ambiguous(view, code, 0)) return 0;
    if (kind != MOONRAFT_HANDLE_REQ && kind != MOONRAFT_HANDLE_ID && kind != MOONRAFT_HANDLE_OP) return 0;
    int index = kind == MOONRAFT_HANDLE_OP ? number : 0;
    int has_op = index < view->op_count;
    if (code < FIELD_INT) {
        answer_text(view, view->texts[code], a);
        return 1;
    }
    if (code < FIELD_OTHER) {
        a->integer = view->integers[code & SLOT_MASK];
        if (code == INTEGER(LEASE) && has_op && view->ops[0].op.kind == MOONRAFT_OP_PUT) {
            a->type = 1;
            a->integer = view->ops[0].op.lease;
        }
        return 1;
    }
    if (code < FIELD_OP) return 0;
    if (!has_op) return 1;
    const view_op *op = &view->ops[index];
    a->type = op->op.kind + 1;
    switch (code) {
    case OP_KIND:
    case OP_WRITE: return 1;
    case OP_PATH: answer_text(view, op->path, a); return 1;
    case OP_KEY: answer_text(view, op->key, a); return 1;
    case OP_RANGE_END: answer_text(view, op->range_end, a); return 1;
    case OP_VALUE: return 0;
    case OP_VALUE_SIZE: a->integer = (int64_t)op->op.value_size; return 1;
    case OP_LEASE: a->integer = op->op.lease; return 1;
    case OP_LIMIT: a->integer = op->op.limit; return 1;
    case OP_REVISION: a->integer = op->op.revision; return 1;
    case OP_TARGET: a->integer = op->op.target; return 1;
    case OP_RESULT: a->integer = op->op.result; return 1;
    case OP_NUMBER:
    case OP_TTL: a->integer = op->op.number; return 1;
    case OP_AUTHOR: answer_text(view, op->author, a); return 1;
    default: a->integer = op->op.flags & (code - OP_FLAG); return 1;
    }
}

// Upvalues: a table from field name to its code (light userdata, cheaper to read than an integer) or method
// (function).
int object_index(lua_State *L) {
    handle *h = lua_touserdata(L, 1);
    if (!h || lua_type(L, 2) != LUA_TSTRING) return luaL_error(L, "field names are strings");
    lua_pushvalue(L, 2);
    int type = lua_rawget(L, lua_upvalueindex(1));
    if (type == LUA_TFUNCTION) return 1;
    if (type != LUA_TLIGHTUSERDATA)
        return luaL_error(L, "%s has no field '%s'", handle_kind_name(h->kind), lua_tostring(L, 2));
    int code = (int)(uintptr_t)lua_touserdata(L, -1);
    moonraft_view *view = object_view(L, h);
    if (h->kind == MOONRAFT_HANDLE_REQ && is_ambiguous(view, code, vm_of(L)->phase != MOONRAFT_PHASE_AUTHZ))
        return luaL_error(L, "req.%s: this request has several operations; loop over req:ops()", lua_tostring(L, 2));
    if (vm_of(L)->noting) {
        if (code == FIELD_ROLES)
            memo_caller(vm_of(L));
        else
            memo_field(vm_of(L), h, code);
    }
    if (code >= FIELD_RECORD) return push_record_field(L, view, code - FIELD_RECORD);
    if (code >= FIELD_OP) return push_op_field(L, view, h->kind == MOONRAFT_HANDLE_OP ? h->number : 0, code);
    if (code < FIELD_INT) return push_slice(L, view, view->texts[code]);
    if (code < FIELD_BOOL) {
        // The lease of req is the lease of its first op if that is a put.
        if (code == INTEGER(LEASE) && view->op_count && view->ops[0].op.kind == MOONRAFT_OP_PUT)
            return push_op_field(L, view, 0, OP_LEASE);
        lua_pushinteger(L, view->integers[code - FIELD_INT]);
        return 1;
    }
    if (code < FIELD_COUNT) {
        lua_pushboolean(L, view->integers[code - FIELD_BOOL] != 0);
        return 1;
    }
    switch (code) {
    case FIELD_ROLES:
        lua_createtable(L, view->role_count, 0);
        for (int i = 0; i < view->role_count; i++) {
            lua_pushlstring(L, (const char *)view_at(view, view->roles[i]), view->roles[i].count);
            lua_rawseti(L, -2, i + 1);
        }
        if (view->role_count == 0) {
            lua_rawgetp(L, LUA_REGISTRYINDEX, &key_array);
            lua_setmetatable(L, -2);
        }
        return 1;
    case FIELD_CLAIMS: return push_claims(L);
    case FIELD_PASSWORD:
    case FIELD_TOKEN: {
        int64_t number = view->integers[code == FIELD_TOKEN ? MOONRAFT_INT_TOKEN : MOONRAFT_INT_PASSWORD];
        if (number == 0)
            lua_pushnil(L);
        else
            handle_push(L, MOONRAFT_HANDLE_SECRET, (int32_t)number);
        return 1;
    }
    default:
        view->reads |= MOONRAFT_READ_LEASE;
        return push_count(L, view->integers[code - FIELD_COUNT]);
    }
}

static const field *fields_of(int32_t kind) {
    switch (kind) {
    case MOONRAFT_HANDLE_REQ: return req_fields;
    case MOONRAFT_HANDLE_ID: return id_fields;
    case MOONRAFT_HANDLE_REC: return rec_fields;
    case MOONRAFT_HANDLE_CRED: return cred_fields;
    case MOONRAFT_HANDLE_PEER: return peer_fields;
    case MOONRAFT_HANDLE_OP: return op_fields;
    default: return NULL;
    }
}

const char *moonraft_object_field(const char *kind, int32_t index) {
    for (int32_t k = MOONRAFT_HANDLE_REQ; k < MOONRAFT_HANDLES; k++) {
        const field *f = strcmp(handle_kind_name(k), kind) == 0 ? fields_of(k) : NULL;
        while (f && f->name && index > 0) {
            f++;
            index--;
        }
        if (f) return f->name;
    }
    return NULL;
}

int object_has_fields(int32_t kind) { return fields_of(kind) != NULL; }

void object_push_fields(lua_State *L, int32_t kind) {
    lua_newtable(L);
    for (const field *f = fields_of(kind); f && f->name; f++) {
        lua_pushlightuserdata(L, (void *)(uintptr_t)f->code);
        lua_setfield(L, -2, f->name);
    }
}
