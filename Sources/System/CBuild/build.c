#include "cbuild.h"

#ifdef COMMIT_HEADER
#include COMMIT_HEADER
#else
#define MOONRAFT_COMMIT "unknown"
#endif

const char *moonraft_commit(void) { return MOONRAFT_COMMIT; }
