#include "ccurl.h"

#include <limits.h>
#include <stdlib.h>
#include <zlib.h>

enum { GZIP_HEADER = 16, MEMORY_LEVEL = 8 };

void *moonraft_gzip(const void *body, size_t count, size_t *compressed_count) {
    if (count > INT_MAX) return NULL;
    z_stream stream = {.next_in = (Bytef *)body, .avail_in = (uInt)count};
    if (deflateInit2(&stream, Z_BEST_SPEED, Z_DEFLATED, GZIP_HEADER + MAX_WBITS, MEMORY_LEVEL, Z_DEFAULT_STRATEGY) != Z_OK) return NULL;
    stream.avail_out = (uInt)deflateBound(&stream, count);
    void *result = malloc(stream.avail_out);
    stream.next_out = result;
    if (result && deflate(&stream, Z_FINISH) != Z_STREAM_END) {
        free(result);
        result = NULL;
    }
    *compressed_count = stream.total_out;
    deflateEnd(&stream);
    return result;
}
