// protobuf.decode, protobuf.get and protobuf.list: messages without a schema.
#include "wire.h"

#include <string.h>

typedef enum {
    AS_INT32, AS_UINT32, AS_INT64, AS_SINT32, AS_SINT64, AS_BOOL, AS_FLOAT, AS_DOUBLE, AS_BYTES, AS_MESSAGE,
} form;

typedef struct {
    const char *name;
    int wire;
    form form;
} field_type;

static const field_type types[] = {
    {"int32", WIRE_VARINT, AS_INT32},      {"int64", WIRE_VARINT, AS_INT64},     {"uint32", WIRE_VARINT, AS_UINT32},
    {"uint64", WIRE_VARINT, AS_INT64},     {"sint32", WIRE_VARINT, AS_SINT32},   {"sint64", WIRE_VARINT, AS_SINT64},
    {"bool", WIRE_VARINT, AS_BOOL},        {"enum", WIRE_VARINT, AS_INT32},      {"fixed32", WIRE_FIXED32, AS_UINT32},
    {"sfixed32", WIRE_FIXED32, AS_INT32},  {"float", WIRE_FIXED32, AS_FLOAT},    {"fixed64", WIRE_FIXED64, AS_INT64},
    {"sfixed64", WIRE_FIXED64, AS_INT64},  {"double", WIRE_FIXED64, AS_DOUBLE},  {"string", WIRE_BYTES, AS_BYTES},
    {"bytes", WIRE_BYTES, AS_BYTES},       {"message", WIRE_BYTES, AS_MESSAGE},
};

static lua_Integer from_zigzag(uint64_t bits) { return (lua_Integer)(bits >> 1 ^ (0 - (bits & 1))); }

static void push_value(lua_State *L, const wire_field *field, form as) {
    uint32_t low = (uint32_t)field->bits;
    float narrow;
    double wide;
    memcpy(&narrow, &low, sizeof narrow);
    memcpy(&wide, &field->bits, sizeof wide);
    switch (as) {
    case AS_INT32: lua_pushinteger(L, (int32_t)low); return;
    case AS_UINT32: lua_pushinteger(L, low); return;
    case AS_INT64: lua_pushinteger(L, (lua_Integer)field->bits); return;
    case AS_SINT32: lua_pushinteger(L, from_zigzag(low)); return;
    case AS_SINT64: lua_pushinteger(L, from_zigzag(field->bits)); return;
    case AS_BOOL: lua_pushboolean(L, field->bits != 0); return;
    case AS_FLOAT: lua_pushnumber(L, narrow); return;
    case AS_DOUBLE: lua_pushnumber(L, wide); return;
    case AS_BYTES:
    case AS_MESSAGE: wire_push(L, field->bytes); return;
    }
}

static wire_span check_message(lua_State *L) {
    size_t count;
    const uint8_t *bytes = (const uint8_t *)luaL_checklstring(L, 1, &count);
    return (wire_span){bytes, bytes + count};
}

int protobuf_decode(lua_State *L) {
    wire_span in = check_message(L);
    lua_newtable(L);
    while (in.p < in.end) {
        wire_field field;
        const char *problem = wire_read_field(L, &in, &field);
        if (problem) return vm_fail(L, "%s", problem);
        vm_charge(L, 2);
        if (lua_rawgeti(L, -1, field.number) == LUA_TNIL) {
            lua_pop(L, 1);
            array_push(L);
            lua_pushvalue(L, -1);
            lua_rawseti(L, -3, field.number);
        }
        push_value(L, &field, field.type == WIRE_BYTES ? AS_BYTES : AS_INT64);
        lua_rawseti(L, -2, (lua_Integer)lua_rawlen(L, -2) + 1);
        lua_pop(L, 1);
    }
    return 1;
}

// ---- paths ----

typedef struct {
    lua_State *L;
    uint32_t path[MAX_DEPTH];
    int length;
    const field_type *type;
    // Whether numbers may be packed, which only a repeated field allows.
    int is_repeated;
    // The length of the array of values on top of the stack.
    lua_Integer found;
} query;

static void add_step(query *q, int index) {
    lua_Integer number = lua_isinteger(q->L, index) ? lua_tointeger(q->L, index) : 0;
    luaL_argcheck(q->L, number >= 1 && number <= MAX_FIELD_NUMBER, 2, "a path is a field number or a list of them");
    q->path[q->length++] = (uint32_t)number;
}

// Reads the arguments: message, path, type.
static query check_query(lua_State *L, int is_repeated) {
    query q = {.L = L, .is_repeated = is_repeated};
    lua_Unsigned steps = lua_istable(L, 2) ? lua_rawlen(L, 2) : 0;
    luaL_argcheck(L, steps <= MAX_DEPTH, 2, "a path has at most 32 fields");
    if (steps == 0) add_step(&q, 2);
    for (lua_Unsigned i = 1; i <= steps; i++) {
        lua_rawgeti(L, 2, (lua_Integer)i);
        add_step(&q, -1);
        lua_pop(L, 1);
    }
    const char *name = luaL_checkstring(L, 3);
    for (size_t i = 0; i < sizeof types / sizeof *types && !q.type; i++)
        if (strcmp(types[i].name, name) == 0) q.type = &types[i];
    luaL_argcheck(L, q.type, 3, "not a type of protobuf");
    vm_charge(L, 8);
    return q;
}

static void add_value(query *q, const wire_field *field) {
    vm_charge(q->L, 1);
    push_value(q->L, field, q->type->form);
    lua_rawseti(q->L, -2, ++q->found);
}

static const char *add_field(query *q, wire_field field) {
    if (field.type == q->type->wire) {
        add_value(q, &field);
        return NULL;
    }
    if (field.type != WIRE_BYTES || !q->is_repeated) return "the field has another type";
    wire_field item = {.type = q->type->wire};
    while (field.bytes.p < field.bytes.end) {
        const char *problem = wire_read_value(q->L, &field.bytes, &item);
        if (problem) return problem;
        add_value(q, &item);
    }
    return NULL;
}

// Visits every occurrence of each field of the path: a reader with the schema merges a message that occurs twice.
static const char *collect(query *q, wire_span in, int step) {
    while (in.p < in.end) {
        wire_field field;
        const char *problem = wire_read_field(q->L, &in, &field);
        if (problem) return problem;
        if (field.number != q->path[step]) continue;
        if (step + 1 == q->length) problem = add_field(q, field);
        else if (field.type == WIRE_BYTES) problem = collect(q, field.bytes, step + 1);
        else problem = "a field of the path is not a message";
        if (problem) return problem;
    }
    return NULL;
}

int protobuf_list(lua_State *L) {
    wire_span in = check_message(L);
    query q = check_query(L, 1);
    array_push(L);
    const char *problem = collect(&q, in, 0);
    return problem ? vm_fail(L, "%s", problem) : 1;
}

int protobuf_get(lua_State *L) {
    wire_span in = check_message(L);
    query q = check_query(L, 0);
    lua_newtable(L);
    int values = lua_gettop(L);
    const char *problem = collect(&q, in, 0);
    if (problem) return vm_fail(L, "%s", problem);
    if (q.type->form != AS_MESSAGE || q.found < 2) {
        lua_rawgeti(L, values, q.found);
        return 1;
    }
    // The concatenation of messages is their merge.
    luaL_Buffer merged;
    luaL_buffinit(L, &merged);
    for (lua_Integer i = 1; i <= q.found; i++) {
        lua_rawgeti(L, values, i);
        luaL_addvalue(&merged);
    }
    luaL_pushresult(&merged);
    return 1;
}
