// Sorts strings and numbers outside Lua, where a comparison needs no call of its interface.
#include "json_tree.h"

#include <sys/param.h>

// Not qsort, which is slower and could not be left when the budget is spent. `spare` has room for half of the entries.
static void merge_sort(lua_State *L, json_entry *out, size_t count, json_entry *spare, int is_charged) {
    size_t half = count / 2;
    json_entry *right = out + half, *end = out + count;
    if (half > 1) merge_sort(L, out, half, spare, is_charged);
    if (count - half > 1) merge_sort(L, right, count - half, spare, is_charged);
    for (size_t i = 0; i < half; i++) spare[i] = out[i];
    while (out < right && right < end) {
        if (is_charged) vm_charge(L, sort_comparison_cost(MIN(right->key.count, spare->key.count)));
        *out++ = json_compare(&right->key, &spare->key) < 0 ? *right++ : *spare++;
    }
    while (out < right) *out++ = *spare++;
}

void entries_sort(lua_State *L, size_t first, int is_charged) {
    size_t count = entries_count(L) - first;
    if (count < 2) return;
    entries_reserve(L, count / 2);
    merge_sort(L, entries_at(L, first), count, entries_at(L, first + count), is_charged);
}

// Every algorithm gives the same result if all elements can be compared, and equal ones cannot be told apart. That excludes
// NaN, 0.0 beside -0.0, and 1 beside 1.0. The value of each entry is the position of its element.
static int add_elements(lua_State *L, lua_Unsigned count) {
    uint32_t types = 0, whole_types = 0;
    for (lua_Integer i = 1; (lua_Unsigned)i <= count; i++) {
        vm_charge(L, 1);
        lua_rawgeti(L, 1, i);
        json_node element = json_scalar_of(L, -1);
        lua_pop(L, 1);
        types |= element.type;
        if (json_is_whole(&element)) whole_types |= element.type;
        if ((types != JSON_STRING && types & ~JSON_NUMBER) || whole_types == JSON_NUMBER) return 0;
        if (element.type == JSON_FLOAT && element.number == 0 && signbit(element.number)) return 0;
        *entries_add(L) = (json_entry){element, {JSON_INTEGER, .integer = i}};
    }
    return 1;
}

// Moves each element to its place, along the cycles of the permutation. A position of 0 means that the place is filled.
static void rearrange(lua_State *L, json_entry *sorted, lua_Integer count) {
    for (lua_Integer start = 1; start <= count; start++) {
        if (!sorted[start - 1].value.integer) continue;
        lua_rawgeti(L, 1, start);
        for (lua_Integer to = start, from = 0; from != start; to = from) {
            from = sorted[to - 1].value.integer;
            sorted[to - 1].value.integer = 0;
            if (from != start) lua_rawgeti(L, 1, from);
            lua_rawseti(L, 1, to);
        }
    }
}

int sort_plain_list(lua_State *L) {
    buffer *entries = &vm_of(L)->entries;
    entries->count = 0;
    lua_Unsigned count = lua_rawlen(L, 1);
    int is_plain = add_elements(L, count);
    if (is_plain) {
        entries_sort(L, 0, 1);
        rearrange(L, entries_at(L, 0), (lua_Integer)count);
    }
    buffer_clear(entries);
    return is_plain;
}
