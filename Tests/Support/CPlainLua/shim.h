// Lua without the sandbox, for tests that compare the two. They run scripts only in protected calls.
#include <lua5.4/lauxlib.h>
#include <lua5.4/lua.h>
#include <lua5.4/lualib.h>
