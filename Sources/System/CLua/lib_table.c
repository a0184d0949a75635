// The table library. A metamethod can make a list of any length, and no hook runs while a function walks it. So the
// functions that walk a list are our own, and charge for each element as they reach it.
#include "json_tree.h"

enum { READS = 1, WRITES = 2, MEASURES = 4 };

static int has_metamethod(lua_State *L, int index, const char *name) {
    if (luaL_getmetafield(L, index, name) == LUA_TNIL) return 0;
    lua_pop(L, 1);
    return 1;
}

// As in Lua, a value of another type serves as a list if it has the metamethods for what the function does.
static void check_list(lua_State *L, int index, int uses) {
    if (lua_type(L, index) == LUA_TTABLE) return;
    if (((uses & READS) && !has_metamethod(L, index, "__index"))
        || ((uses & WRITES) && !has_metamethod(L, index, "__newindex"))
        || ((uses & MEASURES) && !has_metamethod(L, index, "__len")))
        luaL_checktype(L, index, LUA_TTABLE);
}

static lua_Integer length_of(lua_State *L, int uses) {
    check_list(L, 1, uses | MEASURES);
    return luaL_len(L, 1);
}

// Copies one element of the first argument to the list at `target`.
static void copy_element(lua_State *L, lua_Integer from, int target, lua_Integer to) {
    vm_charge(L, 1);
    lua_geti(L, 1, from);
    lua_seti(L, target, to);
}

static int table_insert(lua_State *L) {
    lua_Integer end = luaL_intop(+, length_of(L, READS | WRITES), 1);
    switch (lua_gettop(L)) {
    case 2: lua_seti(L, 1, end); return 0;
    case 3: {
        lua_Integer position = luaL_checkinteger(L, 2);
        luaL_argcheck(L, (lua_Unsigned)position - 1 < (lua_Unsigned)end, 2, "position out of bounds");
        for (lua_Integer i = end; i > position; i--) copy_element(L, i - 1, 1, i);
        lua_seti(L, 1, position);
        return 0;
    }
    default: return luaL_error(L, "wrong number of arguments to 'insert'");
    }
}

static int table_remove(lua_State *L) {
    lua_Integer size = length_of(L, READS | WRITES);
    lua_Integer position = luaL_optinteger(L, 2, size);
    luaL_argcheck(L, position == size || (lua_Unsigned)position - 1 <= (lua_Unsigned)size, 2, "position out of bounds");
    lua_geti(L, 1, position);
    for (; position < size; position++) copy_element(L, position + 1, 1, position);
    lua_pushnil(L);
    lua_seti(L, 1, position);
    return 1;
}

static int table_move(lua_State *L) {
    lua_Integer first = luaL_checkinteger(L, 2), last = luaL_checkinteger(L, 3), to = luaL_checkinteger(L, 4);
    int target = lua_isnoneornil(L, 5) ? 1 : 5;
    check_list(L, 1, READS);
    check_list(L, target, WRITES);
    if (last >= first) {
        luaL_argcheck(L, first > 0 || last < LUA_MAXINTEGER + first, 3, "too many elements to move");
        lua_Integer count = last - first + 1;
        luaL_argcheck(L, to <= LUA_MAXINTEGER - count + 1, 4, "destination wrap around");
        if (to > last || to <= first || (target != 1 && !lua_compare(L, 1, target, LUA_OPEQ))) {
            for (lua_Integer i = 0; i < count; i++) copy_element(L, first + i, target, to + i);
        } else {
            for (lua_Integer i = count - 1; i >= 0; i--) copy_element(L, first + i, target, to + i);
        }
    }
    lua_pushvalue(L, target);
    return 1;
}

// Replaces the first argument with a plain table of these elements, up to the first one that cannot be joined.
static void fetch_elements(lua_State *L, lua_Integer first, lua_Integer last) {
    lua_newtable(L);
    for (lua_Integer i = first; i <= last; i++) {
        vm_charge(L, 1);
        lua_geti(L, 1, i);
        int is_last = i == last || !lua_isstring(L, -1);
        lua_rawseti(L, -2, i);
        if (is_last) break;
    }
    lua_replace(L, 1);
}

static int table_concat(lua_State *L) {
    moonraft_vm *vm = vm_of(L);
    lua_Integer size = length_of(L, READS);
    size_t gap_count;
    const char *gap = luaL_optlstring(L, 2, "", &gap_count);
    lua_Integer first = luaL_optinteger(L, 3, 1);
    lua_Integer last = luaL_optinteger(L, 4, size);
    // A metamethod may call functions that use the scratch buffer, so all of them run before it is filled.
    if (has_metamethod(L, 1, "__index")) fetch_elements(L, first, last);
    size_t most = vm_longest_value(vm);
    vm->scratch.count = 0;
    for (lua_Integer i = first; i <= last; i++) {
        lua_rawgeti(L, 1, i);
        if (!lua_isstring(L, -1))
            return luaL_error(
                L, "invalid value (%s) at index %I in table for 'concat'", luaL_typename(L, -1), (LUAI_UACINT)i);
        size_t count, after = i < last ? gap_count : 0;
        const char *text = lua_tolstring(L, -1, &count);
        if (vm->scratch.count + count + after > most)
            return luaL_error(L, "the result is larger than %d MiB", (int)(most >> 20));
        vm_charge(L, 1 + (count + after) / 16);
        if (!buffer_append(&vm->scratch, text, count) || !buffer_append(&vm->scratch, gap, after))
            return luaL_error(L, "out of memory");
        lua_pop(L, 1);
        // i + 1 would overflow after the largest integer.
        if (i == LUA_MAXINTEGER) break;
    }
    lua_pushlstring(L, (const char *)vm->scratch.bytes, vm->scratch.count);
    return 1;
}

static int table_unpack(lua_State *L) {
    lua_Integer first = luaL_optinteger(L, 2, 1);
    lua_Integer last = lua_isnoneornil(L, 3) ? luaL_len(L, 1) : luaL_checkinteger(L, 3);
    if (first > last) return 0;
    lua_Unsigned count = (lua_Unsigned)last - (lua_Unsigned)first;
    if (count >= MAX_RESULTS) return luaL_error(L, "more than %d results", MAX_RESULTS);
    int results = (int)count + 1;
    luaL_checkstack(L, results, "too many results");
    for (int i = 0; i < results; i++) {
        if (i % 4 == 3) vm_charge(L, 1);
        lua_geti(L, 1, first + i);
    }
    return results;
}

static int table_pack(lua_State *L) {
    vm_charge(L, (uint64_t)lua_gettop(L) / 4);
    return call_stock(L);
}

// A comparator that charges for its call. Upvalue: the caller's comparator, or nil.
static int charged_less(lua_State *L) {
    vm_charge(L, sort_comparison_cost(lua_type(L, 1) == LUA_TSTRING ? lua_rawlen(L, 1) : 0));
    if (lua_isnil(L, lua_upvalueindex(1))) {
        lua_pushboolean(L, lua_compare(L, 1, 2, LUA_OPLT));
    } else {
        lua_pushvalue(L, lua_upvalueindex(1));
        lua_insert(L, 1);
        lua_call(L, 2, 1);
    }
    return 1;
}

// Each step of Lua's sort calls the comparator. The hook counts the instructions of one that is written in Lua.
static int table_sort(lua_State *L) {
    if (lua_istable(L, 1) && lua_isnoneornil(L, 2) && !has_metamethod(L, 1, "__len") && sort_plain_list(L)) return 0;
    if (lua_gettop(L) > 0 && (lua_isnoneornil(L, 2) || lua_iscfunction(L, 2))) {
        lua_settop(L, 2);
        lua_pushcclosure(L, charged_less, 1);
    }
    return call_stock(L);
}

int table_open(lua_State *L) {
    static const luaL_Reg own[] = {
        {"insert", table_insert}, {"remove", table_remove}, {"move", table_move}, {"concat", table_concat},
        {"unpack", table_unpack}, {NULL, NULL},
    };
    luaL_newlib(L, own);
    int table = lua_gettop(L);
    luaopen_table(L);
    wrap_stock(L, table + 1, table, "pack", table_pack);
    wrap_stock(L, table + 1, table, "sort", table_sort);
    lua_settop(L, table);
    return 1;
}
