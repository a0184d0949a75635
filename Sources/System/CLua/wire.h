// A reader of protobuf's wire format: https://protobuf.dev/programming-guides/encoding/
#ifndef MOONRAFT_CLUA_WIRE_H
#define MOONRAFT_CLUA_WIRE_H

#include "internal.h"

enum { WIRE_VARINT = 0, WIRE_FIXED64 = 1, WIRE_BYTES = 2, WIRE_FIXED32 = 5 };
enum { MAX_FIELD_NUMBER = (1 << 29) - 1 };

// The bytes of a message that are not read yet.
typedef struct {
    const uint8_t *p;
    const uint8_t *end;
} wire_span;

typedef struct {
    uint32_t number;
    int type;
    // `bytes` for WIRE_BYTES, `bits` for the other types.
    wire_span bytes;
    uint64_t bits;
} wire_field;

// Both return NULL, or what is wrong with the bytes. Each call costs one instruction.
// Reads a tag and its value.
const char *wire_read_field(lua_State *L, wire_span *in, wire_field *field);
// Reads a value of `field->type`.
const char *wire_read_value(lua_State *L, wire_span *in, wire_field *field);

// Pushes the bytes as a string, and charges for the copy.
void wire_push(lua_State *L, wire_span bytes);

#endif
