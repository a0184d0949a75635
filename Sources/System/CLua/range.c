// Compares the range of an operation with a prefix of keys. KeyMatch.swift has the same rules.
#include "view.h"

#include <string.h>

static int compare(const uint8_t *a, size_t a_count, const uint8_t *b, size_t b_count) {
    size_t n = a_count < b_count ? a_count : b_count;
    int order = n ? memcmp(a, b, n) : 0;
    if (order) return order;
    return a_count < b_count ? -1 : a_count > b_count;
}

static int has_prefix(const uint8_t *s, size_t count, const uint8_t *prefix, size_t prefix_count) {
    return count >= prefix_count && (prefix_count == 0 || memcmp(s, prefix, prefix_count) == 0);
}

static int is_open(const uint8_t *end, size_t count) { return count == 1 && end[0] == 0; }

int range_within(
    const uint8_t *key, size_t key_count, const uint8_t *end, size_t end_count, const uint8_t *prefix,
    size_t prefix_count) {
    if (prefix_count == 0) return 1;
    if (!has_prefix(key, key_count, prefix, prefix_count)) return 0;
    if (end_count == 0) return 1;
    if (is_open(end, end_count)) {
        for (size_t i = 0; i < prefix_count; i++)
            if (prefix[i] != 0xFF) return 0;
        return 1;
    }
    // True if end <= successor of the prefix, which is the prefix without its trailing 0xff bytes, last byte plus
    // one.
    size_t n = prefix_count;
    while (n > 0 && prefix[n - 1] == 0xFF) n--;
    if (n == 0) return 1;
    size_t common = end_count < n - 1 ? end_count : n - 1;
    int order = common ? memcmp(end, prefix, common) : 0;
    if (order) return order < 0;
    if (end_count < n) return 1;
    if (end[n - 1] != prefix[n - 1] + 1) return end[n - 1] < prefix[n - 1] + 1;
    return end_count == n;
}

int range_touches(
    const uint8_t *key, size_t key_count, const uint8_t *end, size_t end_count, const uint8_t *prefix,
    size_t prefix_count) {
    if (prefix_count == 0 || has_prefix(key, key_count, prefix, prefix_count)) return 1;
    if (end_count == 0) return 0;
    if (compare(key, key_count, prefix, prefix_count) > 0) return 0;
    return is_open(end, end_count) || compare(end, end_count, prefix, prefix_count) > 0;
}
