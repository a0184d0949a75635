// kubernetes.object: the type and metadata of an object as the API server stores it.
//
// Built-in kinds are "k8s\0" and a runtime.Unknown of k8s.io/apimachinery:
//
//     Unknown    { 1: TypeMeta, 2: bytes raw, 3: string contentEncoding, 4: string contentType }
//     TypeMeta   { 1: string apiVersion, 2: string kind }
//     raw        { 1: ObjectMeta, ... }
//     ObjectMeta { 1: string name, 3: string namespace, 5: string uid, 11: map labels, 12: map annotations, ... }
//
// Custom resources are JSON. Both readers skip what they do not need, so neither the size nor the depth of the rest
// of an object matters.
#include "json_tree.h"
#include "wire.h"

#include <string.h>

// The stack index of the result.
enum { OBJECT = 2 };

typedef enum { IS_STRING, IS_MAP, IS_MESSAGE } part_kind;

// A field that the result needs. A list of them ends with a part without a number.
typedef struct part {
    uint32_t number;
    const char *json_name;
    part_kind kind;
    // The name in the result, or the parts of a message.
    const char *name;
    const struct part *parts;
} part;

static const part metadata_parts[] = {
    {1, "name", IS_STRING, "name", NULL},
    {3, "namespace", IS_STRING, "namespace", NULL},
    {5, "uid", IS_STRING, "uid", NULL},
    {11, "labels", IS_MAP, "labels", NULL},
    {12, "annotations", IS_MAP, "annotations", NULL},
    {0},
};
// In JSON, the fields of TypeMeta are beside the metadata.
static const part json_parts[] = {
    {1, "apiVersion", IS_STRING, "api_version", NULL},
    {2, "kind", IS_STRING, "kind", NULL},
    {3, "metadata", IS_MESSAGE, NULL, metadata_parts},
    {0},
};
static const part type_parts[] = {{1, NULL, IS_STRING, "api_version", NULL}, {2, NULL, IS_STRING, "kind", NULL}, {0}};
static const part raw_parts[] = {{1, NULL, IS_MESSAGE, NULL, metadata_parts}, {0}};
static const part envelope_parts[] = {
    {1, NULL, IS_MESSAGE, NULL, type_parts},
    {2, NULL, IS_MESSAGE, NULL, raw_parts},
    {0},
};

static const char wrong_type[] = "a field has the wrong type";

// Pops a string into the result. An empty string is absent, as it is for Kubernetes.
static void set_string(lua_State *L, const char *name) {
    if (lua_rawlen(L, -1) == 0) {
        lua_pop(L, 1);
        lua_pushnil(L);
    }
    lua_setfield(L, OBJECT, name);
}

// ---- protobuf ----

static const char *read_entry(lua_State *L, wire_span in, const char *map) {
    wire_span key = {in.p, in.p}, value = key;
    while (in.p < in.end) {
        wire_field field;
        const char *problem = wire_read_field(L, &in, &field);
        if (problem) return problem;
        if (field.type != WIRE_BYTES) return wrong_type;
        if (field.number == 1) key = field.bytes;
        if (field.number == 2) value = field.bytes;
    }
    lua_getfield(L, OBJECT, map);
    wire_push(L, key);
    wire_push(L, value);
    lua_rawset(L, -3);
    lua_pop(L, 1);
    return NULL;
}

static const char *read_message(lua_State *L, wire_span in, const part *parts) {
    while (in.p < in.end) {
        wire_field field;
        const char *problem = wire_read_field(L, &in, &field);
        if (problem) return problem;
        const part *wanted = parts;
        while (wanted->number && wanted->number != field.number) wanted++;
        if (!wanted->number) continue;
        if (field.type != WIRE_BYTES) return wrong_type;
        switch (wanted->kind) {
        case IS_STRING:
            wire_push(L, field.bytes);
            set_string(L, wanted->name);
            break;
        case IS_MAP: problem = read_entry(L, field.bytes, wanted->name); break;
        case IS_MESSAGE: problem = read_message(L, field.bytes, wanted->parts); break;
        }
        if (problem) return problem;
    }
    return NULL;
}

// ---- JSON ----

static const char malformed[] = "the JSON is malformed";

// Takes the text of a key or value. Punctuation or the zero byte of Lua's string follows it, so no white space is skipped
// beyond its end.
static json_parser take_value(json_parser *in) {
    const char *start = in->p;
    in->p = json_skip_value(start, in->end);
    return (json_parser){start, .end = in->p};
}

// Pushes the value of the text, or nil, and returns its type.
static int push_json(lua_State *L, json_parser text) {
    lua_pushcfunction(L, json_decode);
    wire_push(L, (wire_span){(const uint8_t *)text.p, (const uint8_t *)text.end});
    lua_call(L, 1, 1);
    return lua_type(L, -1);
}

static const char *read_object(lua_State *L, json_parser in, const part *parts);

static const char *read_member(lua_State *L, json_parser text, const part *wanted) {
    if (wanted->kind == IS_MESSAGE) return read_object(L, text, wanted->parts);
    int type = push_json(L, text);
    if (type == LUA_TNIL) return malformed;
    if (type == LUA_TLIGHTUSERDATA) {
        lua_pop(L, 1);
    } else if (wanted->kind == IS_STRING) {
        if (type != LUA_TSTRING) return wrong_type;
        set_string(L, wanted->name);
    } else {
        if (type != LUA_TTABLE || array_is_marked(L, -1)) return wrong_type;
        for (lua_pushnil(L); table_next(L, -2); lua_pop(L, 1))
            if (lua_type(L, -1) != LUA_TSTRING) return wrong_type;
        lua_setfield(L, OBJECT, wanted->name);
    }
    return NULL;
}

static const char *read_object(lua_State *L, json_parser in, const part *parts) {
    vm_charge(L, (uint64_t)(in.end - in.p) / 32);
    if (!json_take(&in, '{')) return wrong_type;
    uint32_t seen = 0;
    for (int is_first = 1; !json_take(&in, '}'); is_first = 0) {
        if (!is_first && !json_take(&in, ',')) return malformed;
        if (push_json(L, take_value(&in)) != LUA_TSTRING || !json_take(&in, ':')) return malformed;
        const part *wanted = parts;
        size_t count;
        const char *key = lua_tolstring(L, -1, &count);
        while (wanted->number && (strcmp(wanted->json_name, key) != 0 || strlen(key) != count)) wanted++;
        lua_pop(L, 1);
        json_parser text = take_value(&in);
        if (!wanted->number) continue;
        if (seen >> wanted->number & 1) return "the JSON repeats a key";
        seen |= 1u << wanted->number;
        const char *problem = read_member(L, text, wanted);
        if (problem) return problem;
    }
    json_skip_space(&in);
    return in.p == in.end ? NULL : malformed;
}

// ---- the object ----

static int starts_with(wire_span in, const char *prefix, size_t count) {
    return (size_t)(in.end - in.p) >= count && memcmp(in.p, prefix, count) == 0;
}

int kubernetes_object(lua_State *L) {
    size_t count;
    const uint8_t *bytes = (const uint8_t *)luaL_checklstring(L, 1, &count);
    wire_span in = {bytes, bytes + count};
    if (starts_with(in, "k8s:enc:", 8)) return vm_fail(L, "the object is encrypted");
    if (starts_with(in, "\xD9\xD9\xF7", 3)) return vm_fail(L, "the object is CBOR, which is not supported");
    int is_protobuf = starts_with(in, "k8s\0", 4);
    if (!is_protobuf && !starts_with(in, "{", 1)) return vm_fail(L, "not a Kubernetes object");
    vm_charge(L, 20);
    lua_settop(L, 1);
    lua_createtable(L, 0, 8);
    lua_pushstring(L, is_protobuf ? "protobuf" : "json");
    lua_setfield(L, OBJECT, "encoding");
    lua_newtable(L);
    lua_setfield(L, OBJECT, "labels");
    lua_newtable(L);
    lua_setfield(L, OBJECT, "annotations");
    const char *problem = is_protobuf ? read_message(L, (wire_span){in.p + 4, in.end}, envelope_parts)
                                      : read_object(L, (json_parser){(const char *)in.p, .end = (const char *)in.end}, json_parts);
    if (!problem && (lua_getfield(L, OBJECT, "api_version") == LUA_TNIL || lua_getfield(L, OBJECT, "kind") == LUA_TNIL))
        problem = "it has no apiVersion or no kind";
    if (problem) return vm_fail(L, "not a Kubernetes object: %s", problem);
    lua_settop(L, OBJECT);
    return 1;
}
