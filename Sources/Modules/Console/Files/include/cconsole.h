// The files of the console (docs/operating/monitoring.md), as they are in the directory `pages`. The compiler puts them into the program.

#ifndef CCONSOLE_H
#define CCONSOLE_H

#include <stddef.h>

struct moonraft_console_file {
    /// The path after `/console/`.
    const char *path;
    const char *content_type;
    const unsigned char *bytes;
    size_t count;
};

/// The file at a position; its path is NULL after the last one.
struct moonraft_console_file moonraft_console_file_at(size_t position);

#endif
