// Lua without the sandbox, for tests that compare the two. They run scripts only in protected calls.
#include <lauxlib.h>
#include <lua.h>
#include <lualib.h>
