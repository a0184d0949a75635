// Growing byte buffers.
#include "buffer.h"

#include <stdlib.h>
#include <string.h>

int buffer_grow(buffer *b, size_t more) {
    size_t wanted = b->capacity ? b->capacity * 2 : 256;
    while (wanted - b->count < more) wanted *= 2;
    uint8_t *bytes = realloc(b->bytes, wanted);
    if (!bytes) return 0;
    b->bytes = bytes;
    b->capacity = wanted;
    return 1;
}

int buffer_append(buffer *b, const void *bytes, size_t count) {
    if (!buffer_reserve(b, count)) return 0;
    if (count) memcpy(b->bytes + b->count, bytes, count);
    b->count += count;
    return 1;
}

int buffer_byte(buffer *b, uint8_t byte) { return buffer_append(b, &byte, 1); }

void buffer_clear(buffer *b) {
    enum { MAX_KEPT_BYTES = 1 << 20 };
    if (b->capacity > MAX_KEPT_BYTES) buffer_free(b);
    b->count = 0;
}

void buffer_free(buffer *b) {
    free(b->bytes);
    b->bytes = NULL;
    b->count = b->capacity = 0;
}
