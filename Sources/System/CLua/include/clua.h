// The boundary between Swift and Lua. Swift sees an opaque VM, byte slices and status codes, and never calls Lua's
// own interface. Lua reports errors with longjmp, which must not cross a Swift frame. So every call into Lua
// happens inside a protected call in this target. A host function written in Swift only fills a buffer of the VM
// and returns a status; the C caller then raises the error.
//
// Only one thread at a time may use a VM. No function here is thread-safe except moonraft_pattern_test.
#ifndef MOONRAFT_CLUA_H
#define MOONRAFT_CLUA_H

#include <stddef.h>
#include <stdint.h>

typedef struct moonraft_vm moonraft_vm;
typedef struct moonraft_view moonraft_view;
typedef struct moonraft_sources moonraft_sources;
typedef struct moonraft_coverage moonraft_coverage;

// ---- status of a protected call ----

enum {
    MOONRAFT_OK = 0,
    MOONRAFT_LUA_ERROR = 1,
    MOONRAFT_INSTRUCTIONS = 2,
    MOONRAFT_TIME = 3,
    MOONRAFT_MEMORY = 4,
    // The hook returned something that its contract does not allow.
    MOONRAFT_BAD_RESULT = 5,
    // The host ended the call with moonraft_vm_stop; the VM is still usable.
    MOONRAFT_STOPPED = 6,
};

// ---- phases: what the VM is running; a host function is allowed in a set of them (bit = 1 << phase) ----

// The numbers of hooks are those of `PluginHook` in Swift, which also has hooks that need no special treatment here.
enum {
    MOONRAFT_PHASE_LOAD = 0,
    MOONRAFT_PHASE_INIT,
    MOONRAFT_PHASE_SHUTDOWN,
    MOONRAFT_PHASE_AUTHN,
    MOONRAFT_PHASE_AUTHZ,
    MOONRAFT_PHASE_ADMIT_MUTATE,
    MOONRAFT_PHASE_ADMIT_VALIDATE,
    MOONRAFT_PHASE_AUDIT,
    MOONRAFT_PHASE_ON_EVENT,
    // A function of the entry table's `procedures`, `timers` or `jobs`.
    MOONRAFT_PHASE_PROCEDURE = 11,
    MOONRAFT_PHASE_TIMER,
    MOONRAFT_PHASE_JOB,
    // The source of `plugin eval`.
    MOONRAFT_PHASE_EVAL = 29,
    // A function of a sink's format.
    MOONRAFT_PHASE_FORMAT,
    // The driver VM of a test file.
    MOONRAFT_PHASE_TEST,
    MOONRAFT_PHASES,
};

// ---- values passed between Swift and Lua ----

enum {
    MOONRAFT_NIL = 0,
    MOONRAFT_FALSE = 1,
    MOONRAFT_TRUE = 2,
    MOONRAFT_INTEGER = 3,
    MOONRAFT_NUMBER = 4,
    MOONRAFT_STRING = 5,
    // Followed by keys and values in turn, up to MOONRAFT_END.
    MOONRAFT_MAP = 6,
    MOONRAFT_END = 7,
    // Followed by values, up to MOONRAFT_END.
    MOONRAFT_ARRAY = 8,
    // Followed by one byte for the kind and four for the number.
    MOONRAFT_HANDLE = 9,
    // JSON null.
    MOONRAFT_NULL = 10,
    // Followed by a moonraft_pair, its key and its value. Only from Swift to Lua.
    MOONRAFT_PAIR = 11,
};

// A stored key with its value.
typedef struct {
    int64_t create_revision, mod_revision, version, lease;
    uint32_t key_count, value_count;
    uint8_t has_value;
    // Its write is not applied yet, so it has no numbers. If the script needs one, its call ends with MOONRAFT_STOPPED.
    uint8_t is_pending;
} moonraft_pair;

// Kinds of handles: opaque objects that a script can hold and only the host can read.
enum {
    MOONRAFT_HANDLE_SECRET = 1,
    MOONRAFT_HANDLE_FILE,
    MOONRAFT_HANDLE_KEYS,
    MOONRAFT_HANDLE_SINK,
    MOONRAFT_HANDLE_METRIC,
    MOONRAFT_HANDLE_PLUGIN,
    MOONRAFT_HANDLE_RECORDS,
    MOONRAFT_HANDLE_REGEX,
    MOONRAFT_HANDLE_REQ,
    MOONRAFT_HANDLE_ID,
    MOONRAFT_HANDLE_REC,
    MOONRAFT_HANDLE_CRED,
    MOONRAFT_HANDLE_PEER,
    MOONRAFT_HANDLE_OP,
    MOONRAFT_HANDLES,
    // A rule, or a function in the options of sink.open. Only from Lua to Swift.
    MOONRAFT_HANDLE_FUNCTION,
};

// One argument of a host function. `bytes` points into the VM and is valid only during the call. For a table (type
// MAP or ARRAY) it is the encoded form, including the tag.
typedef struct {
    int32_t type;
    int32_t handle_kind;
    int64_t integer;
    double number;
    const uint8_t *bytes;
    size_t count;
} moonraft_value;

// A function offered to scripts. `module` is "" for a global, "x" for x.name, and ":kind" for a method of a handle
// kind (":secret"). A function with id >= 0 is written in Swift and called through `call`; with id -1 it is written
// in C and found by "module.name".
typedef struct {
    const char *module;
    const char *name;
    int32_t id;
    uint32_t phases;
    // Whether scripts get an iterator over its pages (iterator.c).
    int32_t is_paged;
} moonraft_function;

typedef struct {
    void *context;
    // Runs host function `id`. Returns 0 if it appended its results with moonraft_vm_return_*, or 1 for an error whose
    // message it set with moonraft_vm_set_error.
    int32_t (*call)(void *context, int32_t id, const moonraft_value *arguments, int32_t count);
    // Appends the value of op `index` (from 0) of the current view.
    void (*value)(void *context, int32_t index);
    // Appends the claims of the current view's caller, as a map.
    void (*claims)(void *context);
    // Seconds since 1970 on the host's clock.
    double (*now)(void *context);
} moonraft_host;

typedef struct {
    size_t memory_bytes;
    // Seed of math.random.
    uint64_t seed;
    // The period of the count hook in instructions: 100, or 1 for exact counts.
    int32_t hook_period;
    const moonraft_function *functions;
    int32_t function_count;
    // For each of the MOONRAFT_PHASES, the name of its function in the entry table, or NULL. Must outlive the VM. NULL for a
    // VM that only compiles.
    const char *const *hooks;
    // The modules that scripts may require, or NULL. Must outlive the VM.
    const moonraft_sources *sources;
    // Gets the lines that run, or NULL. Must outlive the VM.
    moonraft_coverage *coverage;
    moonraft_host host;
} moonraft_vm_options;

// ---- sources: module name -> text; immutable once built ----

moonraft_sources *moonraft_sources_create(void);
void moonraft_sources_add(
    moonraft_sources *sources, const char *module, const char *chunk, const uint8_t *bytes, size_t count);
void moonraft_sources_destroy(moonraft_sources *sources);
// The modules that every VM may require: the name at `index`, or NULL after the last one.
const char *moonraft_bundled_module(int32_t index);

// ---- coverage: which lines have run, in any of the VMs that share it; these must be on one thread ----

enum { MOONRAFT_LINE_WITHOUT_CODE, MOONRAFT_LINE_MISSED, MOONRAFT_LINE_RUN };

moonraft_coverage *moonraft_coverage_create(void);
// Adds a file. Returns the states of its lines 0 to count + 1, which change as scripts run and last as long as `coverage`.
const uint8_t *moonraft_coverage_add(moonraft_coverage *coverage, const char *chunk, const uint8_t *bytes, size_t count);
void moonraft_coverage_destroy(moonraft_coverage *coverage);

// ---- VM ----

typedef struct {
    uint64_t instructions;
    uint64_t nanoseconds;
} moonraft_budget;

enum {
    // The hook returned a value that is not allowed.
    MOONRAFT_VERDICT_BAD = -1,
    // The same, for a hook that meant to reject.
    MOONRAFT_VERDICT_BAD_REJECTION = -2,
};

// The result of a call. The pointers are valid until the next call into the VM.
typedef struct {
    // 0: allowed (no result or true; from authn: not mine). 1: rejected. 2: a table, encoded in `data`. Or one of the
    // negative values above.
    int32_t verdict;
    const uint8_t *text;
    size_t text_count;
    const uint8_t *code;
    size_t code_count;
    const uint8_t *data;
    size_t data_count;
    // After an error in a hook: one line for each call that has led to it, innermost first.
    const uint8_t *traceback;
    size_t traceback_count;
    uint64_t instructions;
    uint64_t nanoseconds;
} moonraft_outcome;

// Creates a VM with its libraries. Returns NULL if memory_bytes is too small.
moonraft_vm *moonraft_vm_create(const moonraft_vm_options *options);
void moonraft_vm_destroy(moonraft_vm *vm);

// Compiles and runs the entry chunk. It must return a table, whose function fields become the hooks. With `driver`
// the chunk's result is ignored.
int32_t moonraft_vm_load(
    moonraft_vm *vm, const char *chunk, const uint8_t *bytes, size_t count, int32_t driver,
    moonraft_budget budget);

// Compiles without running: MOONRAFT_OK or an error whose message names the line.
int32_t moonraft_vm_check(moonraft_vm *vm, const char *chunk, const uint8_t *bytes, size_t count);

// Runs an expression or statements. The outcome's `data` is the text of what they return, if they return anything.
int32_t moonraft_vm_evaluate(moonraft_vm *vm, const uint8_t *bytes, size_t count, moonraft_budget budget);

// Sets a global of scripts to one encoded value (plugin.*).
int32_t moonraft_vm_set_global(
    moonraft_vm *vm, const char *name, const uint8_t *bytes, size_t count);

// After a load: 1 if the entry table has a function for this phase. moonraft_vm_hook_name lists the names of all
// function fields by `index`, and returns 0 after the last one.
int32_t moonraft_vm_has_hook(const moonraft_vm *vm, int32_t phase);
int32_t moonraft_vm_hook_name(const moonraft_vm *vm, int32_t index, const char **name);

// After a load: 1 if a hook is a function of the host itself (hook.records, hook.changes), so that no script need run.
int32_t moonraft_vm_leaves(const moonraft_vm *vm, int32_t phase);

// After a load: sets the outcome's `data` to an array with the names of the procedures, timers or jobs.
int32_t moonraft_vm_script_names(moonraft_vm *vm, int32_t phase);

// Runs a hook. `object1` and `object2` are the kinds of handles (REQ, ID, REC, CRED, PEER) that the hook receives; they
// read from `view`. If data_count > 0, `data` is an encoded value that is passed first. If the hook does not exist,
// the result is MOONRAFT_OK with verdict 0.
//
// For a procedure, a timer or a job, `data` is its name and then its argument. A procedure's argument and result are JSON text.
// If `rule` is not 0, the function with this number runs in place of the hook.
int32_t moonraft_vm_call(
    moonraft_vm *vm, int32_t phase, moonraft_view *view, int32_t object1, int32_t object2,
    const uint8_t *data, size_t data_count, int32_t rule, moonraft_budget budget);

// Calls a function that this VM has passed to sink.open, with the encoded values in `data`. The outcome's `data` is an
// array of its first two results.
int32_t moonraft_vm_call_format(
    moonraft_vm *vm, int32_t function, const uint8_t *data, size_t data_count, moonraft_budget budget);

// How many arguments such a function can see.
int32_t moonraft_vm_format_parameters(moonraft_vm *vm, int32_t function);

// Caches the decisions of a hook that depends on nothing but its arguments and the configuration.
void moonraft_vm_remember(moonraft_vm *vm, int32_t phase);
// Whether such a hook is known to allow the request in the view, so that it need not be called.
int32_t moonraft_vm_look_up_cache(moonraft_vm *vm, int32_t phase, const moonraft_view *view);

// The functions that a driver chunk registered with test(name, fn), by number.
int32_t moonraft_vm_test_count(const moonraft_vm *vm);
const char *moonraft_vm_test_name(const moonraft_vm *vm, int32_t index);
int32_t moonraft_vm_test_run(moonraft_vm *vm, int32_t index, moonraft_budget budget);

// Runs a library chunk and makes its result a global.
int32_t moonraft_vm_prelude(
    moonraft_vm *vm, const char *chunk, const char *global, const uint8_t *bytes, size_t count, moonraft_budget budget);

const moonraft_outcome *moonraft_vm_outcome(const moonraft_vm *vm);
size_t moonraft_vm_memory(const moonraft_vm *vm);

// ---- for host functions, during a call ----

void moonraft_vm_return_nil(moonraft_vm *vm);
void moonraft_vm_return_boolean(moonraft_vm *vm, int32_t value);
void moonraft_vm_return_integer(moonraft_vm *vm, int64_t value);
void moonraft_vm_return_number(moonraft_vm *vm, double value);
void moonraft_vm_return_string(moonraft_vm *vm, const uint8_t *bytes, size_t count);
void moonraft_vm_return_pair(moonraft_vm *vm, moonraft_pair pair, const uint8_t *key, const uint8_t *value);
// Appends encoded values as they are.
void moonraft_vm_return_encoded(moonraft_vm *vm, const uint8_t *bytes, size_t count);
void moonraft_vm_set_error(moonraft_vm *vm, const uint8_t *bytes, size_t count);
// Adds work to the current call, in instructions. Takes effect when the host function returns.
void moonraft_vm_charge(moonraft_vm *vm, uint64_t instructions);
// Ends the current call when the host function returns; pcall does not catch it.
void moonraft_vm_stop(moonraft_vm *vm);
// Adds time that does not count against the wall-time budget.
void moonraft_vm_extend(moonraft_vm *vm, uint64_t nanoseconds);
// Adds to both budgets of the current call.
void moonraft_vm_allow(moonraft_vm *vm, moonraft_budget more);

// ---- view: the request or record that a hook reads; filled by Swift, read lazily by scripts ----

enum {
    MOONRAFT_TEXT_USER = 0,
    MOONRAFT_TEXT_PEER,
    MOONRAFT_TEXT_SOURCE,
    // The texts from here on are not part of the identity.
    MOONRAFT_TEXT_CREDENTIAL,
    MOONRAFT_TEXT_CREDENTIAL_USER,
    // The first slot for the declared fields of `req`.
    MOONRAFT_TEXT_REQUEST,
    MOONRAFT_TEXTS = MOONRAFT_TEXT_REQUEST + 6,
};

enum {
    MOONRAFT_INT_PASSWORD = 0,
    MOONRAFT_INT_TOKEN,
    // The first slot for the declared fields of `req`.
    MOONRAFT_INT_REQUEST,
    MOONRAFT_INT_REVISION = MOONRAFT_INT_REQUEST,
    MOONRAFT_INT_LEASE,
    MOONRAFT_INTS = MOONRAFT_INT_REQUEST + 10,
};

enum {
    MOONRAFT_OP_PUT = 0,
    MOONRAFT_OP_RANGE,
    MOONRAFT_OP_DELETE_RANGE,
    MOONRAFT_OP_COMPARE,
    MOONRAFT_OP_WATCH,
    MOONRAFT_OP_LEASE_KEY,
};

enum {
    MOONRAFT_FLAG_PREV_KV = 1,
    MOONRAFT_FLAG_IGNORE_VALUE = 2,
    MOONRAFT_FLAG_IGNORE_LEASE = 4,
    MOONRAFT_FLAG_KEYS_ONLY = 8,
    MOONRAFT_FLAG_COUNT_ONLY = 16,
    MOONRAFT_FLAG_SERIALIZABLE = 32,
    MOONRAFT_FLAG_HAS_VALUE = 64,
    MOONRAFT_FLAG_SKIPPED = 128,
};

typedef struct {
    uint8_t kind;
    // 0 version 1 create 2 mod 3 value 4 lease; 0 = 1 > 2 < 3 != (as in etcd's Compare)
    uint8_t target;
    uint8_t result;
    uint8_t flags;
    uint64_t value_size;
    int64_t lease;
    int64_t limit;
    int64_t revision;
    // Of a compare: its operand. Of a put: the lifetime in seconds, or 0.
    int64_t number;
} moonraft_op;

moonraft_view *moonraft_view_create(void);
void moonraft_view_destroy(moonraft_view *view);
// Removes everything but keeps the memory.
void moonraft_view_reset(moonraft_view *view);
// The identity's strings and roles are set first, then the mark. moonraft_view_rewind removes what was set after the
// mark, so consecutive requests of one caller need not set the identity again.
void moonraft_view_mark(moonraft_view *view);
void moonraft_view_rewind(moonraft_view *view);
// An empty string reads as nil.
void moonraft_view_set_text(moonraft_view *view, int32_t field, const uint8_t *bytes, size_t count);
void moonraft_view_set_integer(moonraft_view *view, int32_t field, int64_t value);
// Which of these scripts have read since the last call: the caller, what a compare compares, and `req.lease_keys`.
enum { MOONRAFT_READ_CALLER = 1, MOONRAFT_READ_COMPARE = 2, MOONRAFT_READ_LEASE = 4 };
uint32_t moonraft_view_take_reads(moonraft_view *view);
void moonraft_view_clear_roles(moonraft_view *view);
void moonraft_view_add_role(moonraft_view *view, const uint8_t *bytes, size_t count);
void moonraft_view_clear_ops(moonraft_view *view);
// An empty range_end means a single key.
void moonraft_view_add_op(
    moonraft_view *view, const moonraft_op *op, const uint8_t *path, size_t path_count,
    const uint8_t *key, size_t key_count, const uint8_t *range_end, size_t range_end_count);
// Marks the last op as added by a plugin.
void moonraft_view_set_author(moonraft_view *view, const uint8_t *bytes, size_t count);
// Replaces an op that a mutating hook has changed; `index` counts from 0.
void moonraft_view_update_op(
    moonraft_view *view, int32_t index, const moonraft_op *op, const uint8_t *key, size_t key_count,
    const uint8_t *range_end, size_t range_end_count);

// ---- without a VM ----

// The name of field `index` of the objects of a kind ("req", "op"), or NULL after the last one.
const char *moonraft_object_field(const char *kind, int32_t index);

// The host declares the fields of `req` (RequestField.swift). Each has a slot among the texts or the integers of the
// view. The slot of a count holds the number plus one, or 0 for nil.
enum { MOONRAFT_REQUEST_TEXT, MOONRAFT_REQUEST_INTEGER, MOONRAFT_REQUEST_BOOLEAN, MOONRAFT_REQUEST_COUNT };
// Declare each slot once, before any VM exists. The name is copied. Returns 0 if there is no such slot.
int moonraft_declare_request_field(int32_t slot, const char *name, int32_t type, int32_t is_in_records);

// The fields that only `rec` has are declared by the host (RecordField.swift). Each has a slot in the view.
enum { MOONRAFT_RECORD_FIELDS = 32 };
enum { MOONRAFT_RECORD_INTEGER, MOONRAFT_RECORD_BOOLEAN, MOONRAFT_RECORD_MICROSECONDS, MOONRAFT_RECORD_TEXT };
// Declare the slots in order from 0, before any VM exists. The name is copied. Returns 0 if there is no room.
int moonraft_declare_record_field(int32_t slot, const char *name, int32_t type);
void moonraft_view_set_record_integer(moonraft_view *view, int32_t slot, int64_t value);
void moonraft_view_set_record_text(moonraft_view *view, int32_t slot, const uint8_t *bytes, size_t count);

// Whether a Lua pattern matches somewhere in the text: 1 or 0. Returns -1 with a message if the pattern is
// malformed or takes more than `steps`.
int32_t moonraft_pattern_test(
    const char *pattern, size_t pattern_count, const char *text, size_t text_count, uint64_t steps,
    const char **message);

uint32_t moonraft_crc32(const uint8_t *bytes, size_t count);
uint64_t moonraft_monotonic_nanoseconds(void);
double moonraft_realtime_seconds(void);

#endif
