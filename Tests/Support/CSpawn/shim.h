#include <spawn.h>

// glibc declares this only with _GNU_SOURCE, so Swift's module Glibc lacks it.
int posix_spawn_file_actions_addclosefrom_np(posix_spawn_file_actions_t *actions, int from);
