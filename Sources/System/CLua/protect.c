// How functions written in C report failures.
#include "internal.h"

#include <stdarg.h>

int vm_fail(lua_State *L, const char *format, ...) {
    va_list values;
    va_start(values, format);
    luaL_pushfail(L);
    lua_pushvfstring(L, format, values);
    va_end(values);
    return 2;
}

int vm_try(lua_State *L, lua_CFunction body, void *context, int arguments) {
    lua_pushcfunction(L, body);
    lua_pushlightuserdata(L, context);
    lua_rotate(L, -2 - arguments, 2);
    return lua_pcall(L, 1 + arguments, 1, 0);
}

void vm_rethrow(lua_State *L, int status) {
    if (status == LUA_OK) return;
    if (status == LUA_ERRMEM) vm_exceed(L, MOONRAFT_MEMORY);
    // The message has no line yet, because the caller of the body is not a script.
    if (lua_type(L, -1) == LUA_TSTRING) luaL_error(L, "%s", lua_tostring(L, -1));
    lua_error(L);
}
