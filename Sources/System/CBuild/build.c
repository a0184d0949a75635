#include "cbuild.h"

const char *moonraft_commit(void) { return MOONRAFT_COMMIT; }
