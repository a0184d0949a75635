// Growing byte buffers.
#ifndef MOONRAFT_CLUA_BUFFER_H
#define MOONRAFT_CLUA_BUFFER_H

#include <stddef.h>
#include <stdint.h>

typedef struct {
    uint8_t *bytes;
    size_t count;
    size_t capacity;
} buffer;

// These return 0 when memory runs out.
int buffer_grow(buffer *b, size_t more);
static inline int buffer_reserve(buffer *b, size_t more) { return more <= b->capacity - b->count || buffer_grow(b, more); }
int buffer_append(buffer *b, const void *bytes, size_t count);
int buffer_byte(buffer *b, uint8_t byte);
// Empties the buffer, and releases its memory if that is large.
void buffer_clear(buffer *b);
void buffer_free(buffer *b);

#endif
