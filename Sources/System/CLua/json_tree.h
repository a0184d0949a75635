// JSON values as trees outside Lua. The checks of shapes and schemas read them, so they need no Lua tables.
#ifndef MOONRAFT_CLUA_JSON_TREE_H
#define MOONRAFT_CLUA_JSON_TREE_H

#include "internal.h"

#include <math.h>
#include <string.h>

// One bit each, so a set of types is a mask. JSON_OTHER is a Lua value that JSON cannot represent.
enum {
    JSON_NULL = 1, JSON_BOOLEAN = 2, JSON_INTEGER = 4, JSON_FLOAT = 8, JSON_STRING = 16, JSON_ARRAY = 32,
    JSON_OBJECT = 64, JSON_OTHER = 128,
    JSON_NUMBER = JSON_INTEGER | JSON_FLOAT,
    JSON_CONTAINER = JSON_ARRAY | JSON_OBJECT,
};

// A tree is an array of nodes in the order of the text. The items of an array follow it, and so do the name and the
// value of each member of an object.
typedef struct {
    uint32_t type;
    // The bytes of a string, the items of an array, or the members of an object. For a float that json.encode would
    // write differently, the distance in bytes from the node to its text; otherwise 0.
    uint32_t count;
    union {
        // Also 0 or 1 for a Boolean.
        lua_Integer integer;
        double number;
        const char *text;
        // The nodes of a container, with its own.
        size_t size;
    };
} json_node;

// The node after this value and all that it contains.
static inline const json_node *json_after(const json_node *value) {
    return value + (value->type & JSON_CONTAINER ? value->size : 1);
}

#define FOR_ITEMS(item, array) \
    for (const json_node *item = (array) + 1, *end_ = (array) + (array)->size; item < end_; item = json_after(item))
// The value of a member is `name + 1`.
#define FOR_NAMES(name, object) \
    for (const json_node *name = (object) + 1, *end_ = (object) + (object)->size; name < end_; name = json_after(name + 1))

static inline int json_is_text(const json_node *string, const char *text, size_t count) {
    return string->count == count && memcmp(string->text, text, count) == 0;
}

// Orders strings by their bytes, as Lua does.
static inline int json_compare_texts(const json_node *a, const json_node *b) {
    if (a->count && b->count && *a->text != *b->text) return (uint8_t)*a->text - (uint8_t)*b->text;
    int order = memcmp(a->text, b->text, a->count < b->count ? a->count : b->count);
    return order ? order : (a->count > b->count) - (a->count < b->count);
}

// The text of a float whose node has one.
static inline json_node json_text_of_float(const json_node *number) {
    const char *text = (const char *)number + number->count;
    return (json_node){JSON_STRING, (uint32_t)strspn(text, "+-.0123456789Ee"), .text = text};
}

// Whether it is written as an integer, but is too large for one.
static inline int json_is_rounded_integer(const json_node *value) {
    if (value->type != JSON_FLOAT || !value->count) return 0;
    json_node text = json_text_of_float(value);
    return strspn(text.text, "-0123456789") == text.count;
}

// Exact for every number.
static inline long double json_number(const json_node *number) {
    _Static_assert(__LDBL_MANT_DIG__ >= 64, "every integer must fit");
    return number->type == JSON_INTEGER ? (long double)number->integer : (long double)number->number;
}

// Orders two strings or two numbers. NaN equals nothing.
static inline int json_compare(const json_node *a, const json_node *b) {
    if (a->type == JSON_STRING) return json_compare_texts(a, b);
    if ((a->type | b->type) == JSON_INTEGER) return (a->integer > b->integer) - (a->integer < b->integer);
    return json_number(a) == json_number(b) ? 0 : json_number(a) < json_number(b) ? -1 : 1;
}

// Tests eight bytes at once. The lowest bit that is set is in the first quote, backslash, control character or byte that is
// not ASCII; a subtraction can mark a wrong byte only after one that is rightly marked.
static inline uint64_t json_special_bytes(const char *p) {
    const uint64_t ones = UINT64_C(0x0101010101010101);
    _Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "the first byte must be the lowest");
    uint64_t word;
    memcpy(&word, p, 8);
    return (((word ^ ones * '"') - ones) | ((word ^ ones * '\\') - ones) | (word - ones * ' ') | word) & ones * 0x80;
}

// The node of the Lua value at `index`. A table is JSON_OTHER.
__attribute__((always_inline)) static inline json_node json_scalar_of(lua_State *L, int index) {
    size_t count;
    switch (lua_type(L, index)) {
    case LUA_TLIGHTUSERDATA: return (json_node){JSON_NULL, .integer = 0};
    case LUA_TBOOLEAN: return (json_node){JSON_BOOLEAN, .integer = lua_toboolean(L, index)};
    case LUA_TSTRING: {
        const char *text = lua_tolstring(L, index, &count);
        return (json_node){JSON_STRING, (uint32_t)count, .text = text};
    }
    case LUA_TNUMBER:
        if (lua_isinteger(L, index)) return (json_node){JSON_INTEGER, .integer = lua_tointeger(L, index)};
        return (json_node){isnan(lua_tonumber(L, index)) ? JSON_OTHER : JSON_FLOAT, .number = lua_tonumber(L, index)};
    default: return (json_node){JSON_OTHER, .integer = 0};
    }
}

// lazy.c
// Pushes a copy of a value.
void json_push(lua_State *L, const json_node *value);
// The same with lazy tables. The strings of the tree must lie in `text`.
void json_push_lazily(lua_State *L, const json_node *tree, const char *text, size_t count);

// json_numbers.c
// Remembers the text of a float that is a member of the table at `table`. Its key is on top of the stack.
void json_keep_text(lua_State *L, int table, const json_node *number);
// Remembers the digits of an integer that was rounded, for the rest of the call.
void json_keep_digits(lua_State *L, const json_node *number);
// Replaces the key of a member, on top of the stack, by the text from which its value was decoded. Returns 0 and pops the key if
// there is none.
int json_push_kept_text(lua_State *L, int table, double value);

// json_parse.c
// The tree of the string at `index`, which is valid until the next call. If it cannot read the text, it pushes nil and a
// message, and returns NULL.
const json_node *json_parse(lua_State *L, int index);
// The memory in which the strings of that tree lie.
const char *json_parsed_text(size_t *count);
// After a failure: completes the results of a function for scripts, and returns their number.
int json_failure(lua_State *L);
// Or pushes a sentence about "the document", and returns it.
const char *json_push_problem(lua_State *L);

typedef struct {
    // In a copy of the text, with JSON_PADDING zero bytes after its end. They end every scan, so the parser needs no other
    // bounds checks.
    const char *p;
    const char *end;
    // Room for the strings that have escapes, as large as the text.
    char *unescaped;
    json_node *next;
    json_node *limit;
    uint64_t values;
    const char *problem;
    // Whether the problem is a limit of the parser, not an error in the text.
    int is_limit;
    // Whether strings may have lone surrogates and bytes that are not UTF-8.
    int is_lenient;
} json_parser;
enum { JSON_PADDING = 8 };

static inline int json_is_space(char c) { return c <= ' ' && (c == ' ' || c == '\t' || c == '\n' || c == '\r'); }

static inline void json_skip_space(json_parser *d) {
    while (json_is_space(*d->p)) d->p++;
}

// Takes a character if it comes next.
static inline int json_take(json_parser *d, char c) {
    if (*d->p != c) json_skip_space(d);
    if (*d->p != c) return 0;
    d->p++;
    return 1;
}

// Records the first problem, and returns 0.
static inline int json_bad(json_parser *d, const char *problem) {
    if (!d->problem) d->problem = problem;
    return 0;
}

// The problem of a parser that has failed. It names a byte that the author of the text cannot see.
const char *json_problem(const json_parser *d);

static inline const char *json_skip_plain(const char *p) {
    for (;; p += 8) {
        uint64_t marks = json_special_bytes(p);
        if (marks) return p + __builtin_ctzll(marks) / 8;
    }
}

// The bytes from `kept` to d->p are plain.
int json_read_rest_of_string(json_parser *d, json_node *string, const char *kept);

// d->p is just after the opening quote. Most strings are plain ASCII, and need no call.
__attribute__((always_inline)) static inline int json_read_string(json_parser *d, json_node *string) {
    const char *start = d->p, *end = json_skip_plain(start);
    d->p = end + (*end == '"');
    if (*end != '"') return json_read_rest_of_string(d, string, start);
    *string = (json_node){JSON_STRING, (uint32_t)(end - start), .text = start};
    return 1;
}

// Reads the next value, which must not be an array or an object.
int json_read_scalar(json_parser *d, json_node *node);
// The punctuation after the key or value at `p`, or `end`. Only strings and brackets are recognized, so the text may have any
// depth and needs no padding.
const char *json_skip_value(const char *p, const char *end);

// json_tree.c
// The tree of the Lua value at `index`, which is valid until the next call. It refers to the strings of the value.
// NULL if the value is nested too deep.
const json_node *json_tree_of(lua_State *L, int index);
// The value of a member, or NULL.
const json_node *json_member(lua_State *L, const json_node *object, const char *name, size_t count);
// Whether it is an integer, also one that is written as a float.
int json_is_whole(const json_node *value);
// Numbers are equal by value, and the order of members does not count.
int json_equal(lua_State *L, const json_node *a, const json_node *b);
// The same for equal values.
uint64_t json_hash(lua_State *L, const json_node *value);

// sort.c
typedef struct {
    json_node key;
    json_node value;
} json_entry;
static inline size_t entries_count(lua_State *L) { return vm_of(L)->entries.count / sizeof(json_entry); }
// The entries of the VM move when they grow or are sorted.
static inline json_entry *entries_at(lua_State *L, size_t position) { return (json_entry *)vm_of(L)->entries.bytes + position; }
static inline void entries_reserve(lua_State *L, size_t count) {
    moonraft_vm *vm = vm_of(L);
    if (vm->entries.count >= vm->cap || !buffer_reserve(&vm->entries, count * sizeof(json_entry))) vm_exceed(L, MOONRAFT_MEMORY);
}
static inline json_entry *entries_add(lua_State *L) {
    entries_reserve(L, 1);
    vm_of(L)->entries.count += sizeof(json_entry);
    return entries_at(L, entries_count(L) - 1);
}
static inline void entries_remove(lua_State *L, size_t count) { vm_of(L)->entries.count -= count * sizeof(json_entry); }
// Sorts the entries from position `first` on by their keys: all strings, or all numbers. `is_charged`: for each comparison.
void entries_sort(lua_State *L, size_t first, int is_charged);
// The instructions that table.sort charges for a comparison that may read `count` bytes of each value.
static inline uint64_t sort_comparison_cost(size_t count) { return 2 + count / 8; }
// Sorts the list in argument 1 as table.sort does without a comparator. Returns 0 and leaves the list alone if only Lua's
// own algorithm gives the same result.
int sort_plain_list(lua_State *L);

// json_encode.c
// Sets `count` to the number of entries of a table, and returns whether it is a map. Then its members are the VM's last
// entries, sorted, and the caller removes them. Raises an error if it is neither a map nor an array.
int json_list_members(lua_State *L, int index, size_t *count);

#endif
