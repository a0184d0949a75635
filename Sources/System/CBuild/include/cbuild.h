// What a build knows about itself. A target of its own, because a change here compiles everything that uses it.
#pragma once

/// The commit of the sources; "unknown" if the build was not told (scripts/build.sh does).
const char *_Nonnull moonraft_commit(void);
