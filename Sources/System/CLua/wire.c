#include "wire.h"

static const char truncated[] = "the message ends inside a field";

static const char *read_varint(wire_span *in, uint64_t *value) {
    *value = 0;
    for (int shift = 0; in->p < in->end; shift += 7) {
        uint8_t byte = *in->p++;
        if (shift == 63 && byte > 1) return "a varint has more than 64 bits";
        *value |= (uint64_t)(byte & 0x7F) << shift;
        if (byte < 0x80) return NULL;
    }
    return truncated;
}

static const char *read_fixed(wire_span *in, int size, uint64_t *value) {
    if (in->end - in->p < size) return truncated;
    *value = 0;
    for (int i = 0; i < size; i++) *value |= (uint64_t)*in->p++ << 8 * i;
    return NULL;
}

static const char *read_bytes(wire_span *in, wire_span *bytes) {
    uint64_t count;
    const char *problem = read_varint(in, &count);
    if (problem) return problem;
    if (count > (uint64_t)(in->end - in->p)) return truncated;
    *bytes = (wire_span){in->p, in->p + count};
    in->p += count;
    return NULL;
}

const char *wire_read_value(lua_State *L, wire_span *in, wire_field *field) {
    vm_charge(L, 1);
    switch (field->type) {
    case WIRE_VARINT: return read_varint(in, &field->bits);
    case WIRE_FIXED64: return read_fixed(in, 8, &field->bits);
    case WIRE_FIXED32: return read_fixed(in, 4, &field->bits);
    case WIRE_BYTES: return read_bytes(in, &field->bytes);
    default: return "a field is a group or has an unknown wire type";
    }
}

const char *wire_read_field(lua_State *L, wire_span *in, wire_field *field) {
    uint64_t tag;
    const char *problem = read_varint(in, &tag);
    if (problem) return problem;
    if (tag >> 3 == 0 || tag >> 3 > MAX_FIELD_NUMBER) return "a field has an invalid number";
    *field = (wire_field){.number = (uint32_t)(tag >> 3), .type = (int)(tag & 7)};
    return wire_read_value(L, in, field);
}

void wire_push(lua_State *L, wire_span bytes) {
    size_t count = (size_t)(bytes.end - bytes.p);
    vm_charge(L, 1 + count / 64);
    lua_pushlstring(L, (const char *)bytes.p, count);
}
