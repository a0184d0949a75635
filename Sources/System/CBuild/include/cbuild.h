// Build information. A target of its own, because a change here compiles everything that uses it.
#pragma once

/// The commit of the sources; "unknown" if the build did not set it (scripts/build.sh does).
const char *_Nonnull moonraft_commit(void);
