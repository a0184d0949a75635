// The VM's state, and the functions that the files of this target share. Swift does not see it.
//
// The functions are declared in layers: each file calls only functions declared above its own.
#ifndef MOONRAFT_CLUA_INTERNAL_H
#define MOONRAFT_CLUA_INTERNAL_H

#include "buffer.h"
#include "clua.h"
#include "pattern.h"
#include "view.h"

// Swift never sees Lua's headers: a Lua error is a longjmp, which must not cross a Swift frame.
#include <lua5.4/lauxlib.h>
#include <lua5.4/lua.h>
#include <lua5.4/lualib.h>

enum {
    // Number of large strings that a VM tracks one by one. Of the strings beyond that number, the largest counts as
    // present for the rest of the VM's life.
    MAX_BIG = 32,
    // log2 of the size from which a string is "big": one instruction on it can take 0.1 ms.
    BIG_SHIFT = 14,
    BIG_CLASSES = 20,
    // Freed blocks are kept for reuse in this many sizes, which are 16 bytes apart.
    SPARE_SIZES = 32,
    MAX_TEXT = 512,
    MAX_CODE = 32,
    MAX_TRACEBACK = 1024,
    MAX_TESTS = 256,
    MAX_HOOK_NAMES = 32,
    MAX_ARGUMENTS = 12,
    // Rejected allocations allowed in one call. Each makes Lua collect garbage, which may walk the whole heap.
    MAX_REJECTIONS = 12,
    // Deepest nesting of values passed between Swift and Lua.
    MAX_DEPTH = 32,
    // Deepest nesting of JSON that is decoded, checked or encoded. Those functions are recursive.
    MAX_JSON_DEPTH = 1000,
    // Longest result of string.rep, table.concat and similar functions, and largest value passed to Swift.
    MAX_STRING = 1 << 20,
    // Longest text of an encoder, which must fit the largest value of a key, written as base64 in JSON.
    MAX_ENCODED_STRING = 4 << 20,
    // The same in a format, which must fit the longest line of a sink, escaped as a JSON string.
    MAX_FORMAT_STRING = 16 << 20,
    // Longest subject of a pattern.
    MAX_SUBJECT = 256 << 10,
    MAX_RESULTS = 8000,
    // Hooks whose decisions can be cached: authz and admit_validate.
    MAX_PURE = 2,
    // Upvalues of the trampoline of hook calls, which are faster to read than the registry.
    UPVALUE_HOOK = 1,
    UPVALUE_OBJECT = UPVALUE_HOOK + MOONRAFT_PHASES,
};

typedef struct {
    void *block;
    uint8_t class;
} big_block;

typedef struct memo memo;

struct moonraft_vm {
    lua_State *L;
    moonraft_host host;
    const moonraft_sources *sources;
    moonraft_coverage *coverage;

    // Memory.
    size_t bytes;
    size_t cap;
    size_t block_cap;
    int rejections;
    big_block big[MAX_BIG];
    int big_count;
    int big_sticky;
    int big_class;
    // For each size, a list that is linked through the first word of its blocks.
    void *spares[SPARE_SIZES];
    size_t spare_bytes;

    // Budget of the running call. Invariant: once `violation` is set, the hook runs at every instruction and raises
    // an error, and our own pcall raises it again, so no more script code runs.
    int violation;
    int period;
    int armed;
    uint64_t used;
    uint64_t limit;
    uint64_t since_clock;
    uint64_t start;
    uint64_t deadline;
    uint64_t thread_start;
    uint64_t thread_used;
    uint64_t pending;
    // Where the script was when it spent the budget, as FILE:LINE; empty if that is not known.
    char place[80];

    int phase;
    const char *const *hooks;
    int depth;
    moonraft_view *view;
    // Bit set of the kinds of objects that are valid in this call.
    uint32_t live;
    // Whether this call has received a pair whose write is not applied yet.
    int has_pending_pair;
    // Whether this call has read id.claims, so that the registry has its copy of them.
    int has_claims;
    // Whether the last text that json_parse has rejected may be JSON, but has met one of its limits.
    int has_met_json_limit;
    // Whether this call has decoded an integer that is too large for one, so that the registry has its digits.
    int has_rounded_integers;

    // Tells lazy tables from others. The registry keeps it alive.
    const void *lazy_metatable;

    moonraft_outcome outcome;
    char text[MAX_TEXT];
    char code[MAX_CODE];
    size_t text_count;
    size_t code_count;
    char traceback[MAX_TRACEBACK];
    size_t traceback_count;

    // Results of the running host function, and the message of its error.
    buffer results;
    char error[MAX_TEXT];
    size_t error_count;
    // Encoded arguments and tables being passed to Swift.
    buffer encoded;
    // Scratch space of native functions.
    buffer scratch;
    // The result of json_tree_of, and what the running check of a schema has evaluated.
    buffer tree;
    buffer marks;
    // What is being sorted: the elements of a list, or the members of the maps that an encoder is in.
    buffer entries;

    uint32_t present;
    // The hooks that are functions of the host.
    uint32_t left;
    char hook_names[MAX_HOOK_NAMES][32];
    int hook_name_count;

    // The hooks whose decisions are cached, and the one that runs now.
    memo *memos[MAX_PURE];
    memo *noting;

    char *test_names[MAX_TESTS];
    int test_count;
};

// A handle: full userdata. The objects that a hook receives are handles as well.
typedef struct {
    int32_t kind;
    int32_t number;
} handle;

// Keys in Lua's registry: the addresses of these variables. Each is defined by the file that uses its value.
extern const char key_env, key_loaded, key_handles, key_array, key_ops, key_log, key_tests, key_functions;

static inline moonraft_vm *vm_of(lua_State *L) { return *(moonraft_vm **)lua_getextraspace(L); }

// The limit of table.concat and of values passed to Swift in the running hook.
static inline size_t vm_longest_value(const moonraft_vm *vm) {
    // A test must be able to pass the largest value of a key to its plugin.
    return vm->phase == MOONRAFT_PHASE_FORMAT || vm->phase == MOONRAFT_PHASE_TEST ? MAX_FORMAT_STRING : MAX_STRING;
}

// The longest text that base64, hex, hash and json.encode accept or produce in the running hook. A member that takes larger
// values than by default needs a larger budget of memory for them, and this limit grows with it.
static inline size_t vm_longest_text(const moonraft_vm *vm) {
    size_t least = vm->phase == MOONRAFT_PHASE_FORMAT ? MAX_FORMAT_STRING : MAX_ENCODED_STRING;
    return vm->block_cap > least ? vm->block_cap : least;
}

// coverage.c
// Takes an event of the line hook.
void coverage_note(moonraft_coverage *coverage, lua_State *L, lua_Debug *event);

// budget.c
// Reads the clock, and returns 1 when the budget is spent.
int vm_check_budget(moonraft_vm *vm);
// Raises the error of a spent budget, which scripts cannot catch.
int vm_raise_violation(lua_State *L);
// Charges for work that the count hook cannot see, and returns 1 when the budget is spent. For matchers, which must unwind
// before they raise an error.
static inline int vm_charge_quietly(moonraft_vm *vm, uint64_t units) {
    vm->used += units;
    vm->since_clock += units;
    return vm->used <= vm->limit && vm->since_clock < 1000 ? vm->violation != 0 : vm_check_budget(vm);
}
// The same, but it raises the error.
static inline void vm_charge(lua_State *L, uint64_t units) {
    if (vm_charge_quietly(vm_of(L), units)) vm_raise_violation(L);
}
void vm_violate(moonraft_vm *vm, int kind);
// Spends the budget and raises its error, for a library that reached a limit derived from the budget.
int vm_exceed(lua_State *L, int kind);
// vm_arm sets the number of instructions until the hook runs again. vm_period says what it must be while big
// strings exist.
void vm_arm(moonraft_vm *vm, int period);
int vm_period(const moonraft_vm *vm);
// Lua's allocator.
void *vm_allocate(void *context, void *block, size_t old, size_t size);
void vm_free_spares(moonraft_vm *vm);
int vm_pcall(lua_State *L);

// json_numbers.c
// Called once for each VM.
void json_numbers_open(lua_State *L);

// lazy.c
// Called once for each VM.
void lazy_open(lua_State *L);
// For rules: whether the value in argument 2 equals what json.decode makes of the text in argument 1. It completes no lazy table.
int lazy_is_decoded(lua_State *L);
// If the value at `index` is a lazy table, makes it an ordinary one. Call it before a raw access by name, and before using
// the metatable of a script's table.
void lazy_complete(lua_State *L, int index);
// lua_next, for a table that may be lazy. Lua's own function would find only the hidden entry, so no other file may use it.
static inline int raw_next(lua_State *L, int index) { return lua_next(L, index); }
static inline int table_next(lua_State *L, int index) {
    if (lua_isnil(L, -1)) lazy_complete(L, index);
    return lua_next(L, index);
}
#pragma GCC poison lua_next

// source.c
// Leaves the compiled chunk on the stack, with the plugin's globals. Raises an error if it does not compile.
void vm_load_text(lua_State *L, const char *chunk, const uint8_t *bytes, size_t count);
int vm_require(lua_State *L);

// pending.c
// Marks the table on top of the stack as a pair whose write is not applied yet.
void pending_mark(lua_State *L);
// Stops the call if the table at `index` is such a pair. For functions that read all fields of a table.
void pending_check(lua_State *L, int index);
// `next` and `rawget`, which would not notice the missing fields.
int pending_next(lua_State *L);
int pending_rawget(lua_State *L);

// iterator.c
// Replaces the paged host function on top of the stack by a function that returns an iterator over its pages.
void iterator_wrap(lua_State *L);

// protect.c
// Pushes nil and a message in the format of lua_pushfstring, and returns 2.
int vm_fail(lua_State *L, const char *format, ...);
// For functions that must free memory of a library before an error leaves them. vm_try calls `body` with `context`
// and the `arguments` values on top of the stack, and leaves one result or the error. vm_rethrow takes its status,
// and raises the error if there was one.
int vm_try(lua_State *L, lua_CFunction body, void *context, int arguments);
void vm_rethrow(lua_State *L, int status);

// array.c
// Pushes an empty table that is marked as an array.
void array_push(lua_State *L);
// Whether a table is marked as an array, like the arrays that json.decode returns.
int array_is_marked(lua_State *L, int index);
// Whether the value is an integer from 1 to `length`. A table with exactly `length` keys, all of this kind, is an
// array.
int array_has_index(lua_State *L, int index, lua_Unsigned length);
// Whether a table is an array. Sets `count` to its length.
int array_check(lua_State *L, int index, lua_Unsigned *count);

// handle.c
const char *handle_kind_name(int32_t kind);
void handle_push(lua_State *L, int32_t kind, int32_t number);
// Gives the userdata on top of the stack the methods of its kind.
void handle_set_metatable(lua_State *L, int32_t kind);
// The handle at `index`, or NULL.
handle *handle_at(lua_State *L, int index);

// marshal.c
// Appends the value at `index`. Raises an error for a value that cannot be passed.
void marshal_encode(lua_State *L, buffer *out, int index);
// Raises the message `__unencodable` of a table's metatable. Such a table gets its fields on demand, and would seem empty.
void marshal_check_encodable(lua_State *L, int index);
// Pushes the encoded values; returns their number.
int marshal_decode(lua_State *L, const uint8_t *bytes, size_t count);

// host.c
// Calls a host function: encodes the arguments, calls Swift, pushes the results. Upvalues: phase mask and id in one
// value, then the name.
int host_call(lua_State *L);
// Whether the value at `index` is the host function with this name.
int host_is(lua_State *L, int index, const char *name);

// object_fields.c
// The view behind an object. Raises an error if the call that received the object has ended.
moonraft_view *object_view(lua_State *L, const handle *h);
int object_has_fields(int32_t kind);
// Pushes a table from the name of each field to its code.
void object_push_fields(lua_State *L, int32_t kind);
// __index of objects. Upvalue: that table, with methods added.
int object_index(lua_State *L);

// What a script reads in a field, without a script.
typedef struct {
    // Depends on the kind of the op.
    int64_t type;
    int64_t integer;
    const uint8_t *bytes;
    size_t count;
} answer;
// Returns 0 for fields whose values are not in the view.
int object_answer(const moonraft_view *view, int32_t kind, int32_t number, int code, answer *a);
// Whether the key (1) or the value (2) of an op has more bytes; 0 if neither has.
int op_excess(const view_op *op, int64_t key, int64_t value);

// memo.c
void memo_free(memo *m);
// Records what the hook of the current phase reads, if its decisions are cached.
void memo_begin(moonraft_vm *vm);
void memo_end(moonraft_vm *vm, int agreed);
// The running call has done something that its arguments do not determine.
void memo_spoil(moonraft_vm *vm);
void memo_field(moonraft_vm *vm, const handle *h, int code);
void memo_count(moonraft_vm *vm);
void memo_range(moonraft_vm *vm, int number, int is_within, const void *prefix, size_t count, int result);
void memo_longer(moonraft_vm *vm, int number, int64_t key, int64_t value, int result);
void memo_caller(moonraft_vm *vm);

// objects.c
// Makes the metatable of each kind of handle. Called once for each VM, with the table of metatables on top of the
// stack.
void objects_open(lua_State *L);

// show.c
// Returns the texts of its arguments, with tabs between them.
int show_values(lua_State *L);
// Replaces the message and the values of the fields with their texts, in the arguments of a function of `log`.
void show_log_arguments(lua_State *L);

// utf8.c
// Length of the well-formed sequence at p, or 0.
size_t utf8_length(const unsigned char *p, const unsigned char *end);

// json_encode.c, json_path.c, json_set.c, json_decode.c, json_find.c
int json_encode(lua_State *L);
// Makes argument 2, a path, an array of names and integers, and returns its length. Raises an error for any other value.
lua_Integer json_read_path(lua_State *L, const char *function);
// Pushes the first name of a path with dots, without its escapes. Returns what follows its dot, or NULL after the last name.
const char *json_push_name(lua_State *L, const char *path, const char *end);
int json_set(lua_State *L);
int json_decode(lua_State *L);
int json_get(lua_State *L);
int json_find(lua_State *L);
int json_array(lua_State *L);
int json_is_array(lua_State *L);

// shape.c
int json_shape(lua_State *L);

// schema.c
int json_schema(lua_State *L);

// regex_compile.c, regex_match.c
int regex_compile(lua_State *L);
int regex_test(lua_State *L);
int regex_match(lua_State *L);
int regex_method_test(lua_State *L);
int regex_method_match(lua_State *L);
int regex_method_find(lua_State *L);
int regex_method_gsub(lua_State *L);

// yaml_scalar.c
// Pushes the value of a plain scalar, which ends with a zero byte, and returns the name of its tag, such as "int".
const char *yaml_push_plain(lua_State *L, const char *text, size_t count);

// yaml_decode.c, yaml_encode.c
int yaml_decode(lua_State *L);
int yaml_decode_all(lua_State *L);
int yaml_encode(lua_State *L);

// protobuf.c, kubernetes.c
int protobuf_decode(lua_State *L);
int protobuf_get(lua_State *L);
int protobuf_list(lua_State *L);
int kubernetes_object(lua_State *L);

static inline int hex_digit(char c) {
    if (c >= '0' && c <= '9') return c - '0';
    if (c >= 'a' && c <= 'f') return c - 'a' + 10;
    if (c >= 'A' && c <= 'F') return c - 'A' + 10;
    return -1;
}

// text.c
int text_base64_encode(lua_State *L);
int text_base64_decode(lua_State *L);
int text_hex_encode(lua_State *L);
int text_hex_decode(lua_State *L);
int text_crc32(lua_State *L);
int text_glob_match(lua_State *L);
int text_prefix_of(lua_State *L);

// lib_base.c, lib_string.c, lib_table.c
// Each leaves a table on the stack.
int base_open(lua_State *L);
int string_open(lua_State *L);
int table_open(lua_State *L);
// Copies Lua's own function `name` from the table at `from` to the one at `to`. A wrapper gets it as its upvalue.
void wrap_stock(lua_State *L, int from, int to, const char *name, lua_CFunction wrapper);
// Runs that upvalue, which has none of its own. Without a call between, its errors name the line of the script.
static inline int call_stock(lua_State *L) { return lua_tocfunction(L, lua_upvalueindex(1))(L); }
// A wrapper that first charges for the length of the string arguments.
int call_charged(lua_State *L);

// bundled.c
typedef struct {
    const char *module;
    const char *chunk;
    const uint8_t *bytes;
    size_t count;
} source;
// The module of this name that is part of the program, or NULL.
const source *bundled_find(const char *module);

// scripts.c
// Keeps the procedures and timers of the entry table at `index`.
void scripts_keep(lua_State *L, int index);
// Pushes a table from the names of the procedures, or of the timers, to their functions.
void scripts_push(lua_State *L, int phase);
// The stack holds the name of a procedure or timer and its argument. Replaces them with the function and the decoded
// argument. Returns 0 and leaves a rejection instead if the argument is invalid.
int scripts_prepare_call(lua_State *L);

// call.c
typedef struct {
    const char *chunk;
    const uint8_t *bytes;
    size_t count;
    int driver;
    int32_t object1, object2;
    int index;
} vm_request;
// Every call into a script consists of vm_begin, a protected call, and vm_finish, which returns a MOONRAFT_ status.
void vm_begin(moonraft_vm *vm, int phase, moonraft_budget budget);
int32_t vm_finish(moonraft_vm *vm, int status, int base);
int32_t vm_protected_call(moonraft_vm *vm, lua_CFunction function, vm_request *r, int results);
int vm_call_hook(lua_State *L);

// driver.c
int vm_register_test(lua_State *L);

// setup.c
// Argument: the options. Leaves the trampoline of hook calls on the stack; its upvalues are the hooks and the
// objects.
int vm_set_up(lua_State *L);
// Replaces the table on top of the stack with an empty one that reads from it and cannot be written.
void vm_freeze(lua_State *L);
// If the value at the positive `index` is such a read-only table, replaces it with its contents, and returns 1.
int vm_thaw(lua_State *L, int index);

#endif
