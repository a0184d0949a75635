// Values as text for people: the arguments of print and log, and the results of `plugin eval`.
//
// Strings are copied without escapes. The host first removes the values of the request from the text, which it could not
// recognise in an escaped form, and then escapes what is left.
#include "internal.h"

#include <stdlib.h>
#include <string.h>

enum {
    MAX_SHOWN_DEPTH = 8,
    // The longest text of one value in the log, and in `plugin eval`. One string in it may take a quarter.
    MAX_LOGGED_BYTES = 1024,
    MAX_EVALUATED_BYTES = 256 << 10,
    // In `plugin eval`, a longer table gets a line for each entry.
    MAX_LINE_BYTES = 100,
    // The host recognises a value by its first 16 bytes, so a string is never cut before this length.
    MIN_STRING_BYTES = 32,
    MAX_LOG_FIELDS = 32,
};

typedef struct {
    lua_State *L;
    char *bytes;
    size_t count;
    // Nothing is added once `count` is above `end`. That is `capacity`, except while a table is tried on one line.
    size_t end;
    size_t capacity;
    int breaks_lines;
    // The tables around the current value.
    const void *parents[MAX_SHOWN_DEPTH];
    int depth;
} writer;

static int is_full(const writer *w) { return w->count > w->end; }

// `bytes` has room for MIN_STRING_BYTES beyond the capacity.
static void add(writer *w, const char *bytes, size_t count) {
    if (is_full(w)) return;
    size_t room = w->end - w->count + MIN_STRING_BYTES;
    if (count > room) count = room;
    memcpy(w->bytes + w->count, bytes, count);
    w->count += count;
    vm_charge(w->L, 1 + count / 16);
}

static void add_text(writer *w, const char *text) { add(w, text, strlen(text)); }

static void add_string(writer *w, int index) {
    size_t count;
    const char *text = lua_tolstring(w->L, index, &count);
    size_t shown = count < w->capacity / 4 ? count : w->capacity / 4;
    const char *quote = memchr(text, '"', shown) ? "'" : "\"";
    add_text(w, quote);
    add(w, text, shown);
    add_text(w, quote);
    if (shown == count) return;
    add_text(w, lua_pushfstring(w->L, "… (%I bytes)", (LUAI_UACINT)count));
    lua_pop(w->L, 1);
}

static void add_value(writer *w, int index);

// ---- tables ----

static int is_empty(lua_State *L, int table) {
    lua_pushnil(L);
    if (!table_next(L, table)) return 1;
    lua_pop(L, 2);
    return 0;
}

typedef struct {
    int type;
    lua_Number number;
    const char *text;
    // Its place in the array of keys.
    lua_Integer position;
} key;

// Numbers first, then strings. The order of other keys does not matter.
static int compare_keys(const void *left, const void *right) {
    const key *a = left, *b = right;
    if (a->type != b->type) return a->type - b->type;
    if (a->type == LUA_TSTRING) return strncmp(a->text, b->text, MAX_LOGGED_BYTES / 4);
    return (a->number > b->number) - (a->number < b->number);
}

// Pushes an array of the table's keys and the memory of the result, which has them in order. Of a large table it takes
// only more keys than the text has room for.
static const key *push_keys(writer *w, int table, size_t *count) {
    lua_State *L = w->L;
    lua_newtable(L);
    int array = lua_gettop(L);
    *count = 0;
    for (lua_pushnil(L); *count <= (w->end - w->count) / 2 && table_next(L, table);) {
        lua_pop(L, 1);
        lua_pushvalue(L, -1);
        lua_rawseti(L, array, (lua_Integer)++*count);
    }
    lua_settop(L, array);
    vm_charge(L, 16 + *count * 4);
    key *keys = lua_newuserdatauv(L, *count * sizeof *keys, 0);
    for (size_t i = 0; i < *count; i++) {
        int type = lua_rawgeti(L, array, (lua_Integer)i + 1);
        keys[i] = (key){
            type, type == LUA_TNUMBER ? lua_tonumber(L, -1) : 0, type == LUA_TSTRING ? lua_tostring(L, -1) : NULL,
            (lua_Integer)i + 1};
        lua_pop(L, 1);
    }
    qsort(keys, *count, sizeof *keys, compare_keys);
    return keys;
}

static void add_key(writer *w, int index) {
    static const char letters[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_0123456789";
    size_t count = 0;
    const char *name = lua_type(w->L, index) == LUA_TSTRING ? lua_tolstring(w->L, index, &count) : NULL;
    if (count > 0 && count <= 64 && strspn(name, letters) == count && name[0] > '9') {
        add(w, name, count);
    } else {
        add_text(w, "[");
        add_value(w, index);
        add_text(w, "]");
    }
    add_text(w, " = ");
}

static void add_space(writer *w, int depth) {
    add_text(w, w->breaks_lines ? "\n" : " ");
    for (int i = 0; w->breaks_lines && i < depth; i++) add_text(w, "  ");
}

static void add_entries(writer *w, int table) {
    lua_State *L = w->L;
    if (is_full(w)) return;
    int array = lua_gettop(L) + 1;
    size_t count;
    const key *keys = push_keys(w, table, &count);
    add_text(w, "{");
    int is_item = 1;
    for (size_t i = 0; i < count && !is_full(w); i++) {
        if (i > 0) add_text(w, ",");
        add_space(w, w->depth);
        lua_rawgeti(L, array, keys[i].position);
        is_item &= keys[i].number == (lua_Number)(i + 1);
        if (!is_item) add_key(w, lua_gettop(L));
        lua_rawget(L, table);
        add_value(w, lua_gettop(L));
        lua_pop(L, 1);
    }
    if (count > 0) add_space(w, w->depth - 1);
    add_text(w, "}");
    lua_pop(L, 2);
}

static void add_table(writer *w, int table) {
    const void *address = lua_topointer(w->L, table);
    for (int i = 0; i < w->depth; i++)
        if (w->parents[i] == address) return add_text(w, "<cycle>");
    if (w->depth == MAX_SHOWN_DEPTH) return add_text(w, "{…}");
    w->parents[w->depth++] = address;
    writer line = *w;
    line.breaks_lines = 0;
    if (w->breaks_lines && w->count + MAX_LINE_BYTES < w->end) line.end = w->count + MAX_LINE_BYTES;
    add_entries(&line, table);
    if (w->breaks_lines && is_full(&line))
        add_entries(w, table);
    else
        w->count = line.count;
    w->depth--;
}

// ---- objects ----

static int is_one_of(const char *name, const char *const *names) {
    while (*names && strcmp(*names, name) != 0) names++;
    return *names != NULL;
}

static int is_unset(lua_State *L, int index) {
    switch (lua_type(L, index)) {
    case LUA_TNUMBER: return lua_tonumber(L, index) == 0;
    case LUA_TSTRING: return lua_rawlen(L, index) == 0;
    case LUA_TTABLE: return is_empty(L, index);
    default: return !lua_toboolean(L, index);
    }
}

// Pushes a table with those fields of an object that are set. Values of keys must stay out of the log, so it has only
// their sizes. Passwords and tokens are secrets, which only the host can read.
static void push_fields(lua_State *L, int index, int32_t kind) {
    static const char *const of_first_op[] = {"kind", "key", "range_end", "value_size", NULL};
    static const char *const never_omitted[] = {"allowed", "number", "value_size", NULL};
    int has_ops = kind == MOONRAFT_HANDLE_REQ || kind == MOONRAFT_HANDLE_REC;
    lua_newtable(L);
    const char *name;
    for (int32_t i = 0; (name = moonraft_object_field(handle_kind_name(kind), i)); i++) {
        if (strcmp(name, "value") == 0 || (has_ops && is_one_of(name, of_first_op))) continue;
        vm_charge(L, 4);
        lua_getfield(L, index, name);
        if (is_unset(L, lua_gettop(L)) && !is_one_of(name, never_omitted))
            lua_pop(L, 1);
        else
            lua_setfield(L, -2, name);
    }
    int count = has_ops ? vm_of(L)->view->op_count : 0;
    if (count == 0) return;
    lua_newtable(L);
    // The text has no room for more.
    for (int i = 0; i < count && i < MAX_LOGGED_BYTES / 16; i++) {
        handle_push(L, MOONRAFT_HANDLE_OP, i);
        lua_rawseti(L, -2, i + 1);
    }
    lua_setfield(L, -2, "ops");
}

// ---- any value ----

// Pushes the table behind a read-only one such as `plugin`, which is empty itself; otherwise the same table.
static void push_contents(lua_State *L, int index) {
    if (is_empty(L, index) && luaL_getmetafield(L, index, "__metatable") == LUA_TBOOLEAN
        && luaL_getmetafield(L, index, "__index") == LUA_TTABLE)
        return;
    lua_pushvalue(L, index);
}

static void add_value(writer *w, int index) {
    lua_State *L = w->L;
    if (is_full(w)) return;
    luaL_checkstack(L, 12, "value nested too deep");
    int top = lua_gettop(L);
    int type = lua_type(L, index);
    const handle *h = handle_at(L, index);
    if (type == LUA_TSTRING) {
        add_string(w, index);
    } else if (type == LUA_TFUNCTION) {
        add_text(w, "<function>");
    } else if (type == LUA_TLIGHTUSERDATA) {
        add_text(w, "json.null");
    } else if (type == LUA_TTABLE && luaL_getmetafield(L, index, "__tostring") == LUA_TNIL) {
        pending_check(L, index);
        push_contents(L, index);
        add_table(w, lua_gettop(L));
    } else if (h && object_has_fields(h->kind) && ((vm_of(L)->live >> h->kind) & 1)) {
        add_text(w, handle_kind_name(h->kind));
        push_fields(L, index, h->kind);
        add_table(w, lua_gettop(L));
    } else {
        size_t count;
        const char *text = luaL_tolstring(L, index, &count);
        add(w, text, count);
    }
    lua_settop(L, top);
}

// Replaces the value at `index` with its text. A string is its own text.
static void replace_with_text(lua_State *L, int index) {
    if (lua_type(L, index) == LUA_TSTRING) return;
    int is_evaluation = vm_of(L)->phase == MOONRAFT_PHASE_EVAL;
    size_t capacity = is_evaluation && lua_istable(L, index) ? MAX_EVALUATED_BYTES : MAX_LOGGED_BYTES;
    // Not the VM's scratch space, because a __tostring may call functions that use it.
    writer w = {.L = L, .bytes = lua_newuserdatauv(L, capacity + MIN_STRING_BYTES, 0), .end = capacity,
        .capacity = capacity, .breaks_lines = is_evaluation};
    add_value(&w, index);
    lua_pushlstring(L, w.bytes, w.count);
    lua_pushstring(L, is_full(&w) ? "…" : "");
    lua_concat(L, 2);
    lua_replace(L, index);
    lua_pop(L, 1);
}

int show_values(lua_State *L) {
    int count = lua_gettop(L);
    for (int i = 1; i <= count; i++) replace_with_text(L, i);
    luaL_Buffer b;
    luaL_buffinit(L, &b);
    for (int i = 1; i <= count; i++) {
        vm_charge(L, 1 + lua_rawlen(L, i) / 64);
        if (i > 1) luaL_addchar(&b, '\t');
        luaL_addlstring(&b, lua_tostring(L, i), lua_rawlen(L, i));
    }
    luaL_pushresult(&b);
    return 1;
}

void show_log_arguments(lua_State *L) {
    lua_settop(L, 2);
    if (!lua_isnil(L, 1)) replace_with_text(L, 1);
    if (!lua_istable(L, 2)) return;
    pending_check(L, 2);
    lua_newtable(L);
    lua_pushnil(L);
    for (int count = 0; count < MAX_LOG_FIELDS && table_next(L, 2); count++) {
        // The host writes a number with all its digits.
        if (lua_type(L, 5) != LUA_TNUMBER) replace_with_text(L, 5);
        lua_pushvalue(L, 4);
        lua_insert(L, 5);
        lua_rawset(L, 3);
    }
    lua_settop(L, 3);
    lua_remove(L, 2);
}
