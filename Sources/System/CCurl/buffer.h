// Bytes that grow as they arrive.
#ifndef MOONRAFT_CCURL_BUFFER_H
#define MOONRAFT_CCURL_BUFFER_H

#include <stdlib.h>
#include <string.h>

typedef struct {
    char *bytes;
    size_t count, capacity;
} buffer;

// Returns 0 if there is no memory.
static inline int buffer_append(buffer *target, const char *bytes, size_t count) {
    if (count == 0) return 1;
    if (count > target->capacity - target->count) {
        size_t capacity = 2 * (target->count + count);
        char *larger = realloc(target->bytes, capacity);
        if (!larger) return 0;
        target->bytes = larger;
        target->capacity = capacity;
    }
    memcpy(target->bytes + target->count, bytes, count);
    target->count += count;
    return 1;
}

#endif
