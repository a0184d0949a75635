// Exposes the system's liblz4 (Debian: liblz4-dev) to Swift, which cannot import the large arrays in LZ4's state.
#ifndef MOONRAFT_CLZ4_SHIM_H
#define MOONRAFT_CLZ4_SHIM_H

#include <lz4.h>

/// Indexes a dictionary, whose bytes must stay in place. Returns NULL if there is no memory.
static inline const void *moonraft_lz4_index(const void *dictionary, int length) {
    LZ4_stream_t *index = LZ4_createStream();
    if (index != NULL) LZ4_loadDict(index, dictionary, length);
    return index;
}

/// Compresses one block, with the dictionary of `index` unless that is NULL. Returns its length; 0 if it does not fit.
static inline int moonraft_lz4_compress(const void *index, const void *plain, int length, void *block, int capacity) {
    if (index == NULL) return LZ4_compress_default(plain, block, length, capacity);
    LZ4_stream_t stream = *(const LZ4_stream_t *)index;
    return LZ4_compress_fast_continue(&stream, plain, block, length, capacity, 1);
}

#endif
