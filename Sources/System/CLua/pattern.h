// Matching of Lua patterns.
#ifndef MOONRAFT_CLUA_PATTERN_H
#define MOONRAFT_CLUA_PATTERN_H

#include "clua.h"

enum { MAX_CAPTURES = 32, CAPTURE_POSITION = -2, CAPTURE_OPEN = -1 };

typedef struct {
    const char *subject;
    const char *subject_end;
    const char *pattern_end;
    // NULL outside a VM; then `steps_left` limits the work.
    moonraft_vm *vm;
    uint64_t steps;
    uint64_t steps_left;
    const char *message;
    // The digit of a reference to a capture that does not exist, or -1.
    int missing_capture;
    int depth;
    int level;
    struct {
        const char *start;
        ptrdiff_t length;
    } capture[MAX_CAPTURES];
} matcher;

void matcher_start(matcher *m, moonraft_vm *vm, const char *s, size_t s_count, const char *p_end);
// Returns the end of the match that begins at s. NULL means no match, or an error if m->message or the VM's
// violation is set. As in Lua, a capture may still be open; it is an error only to use it.
const char *matcher_match(matcher *m, const char *s, const char *p);

#endif
