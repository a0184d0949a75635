// Protected calls: all script code runs in one of them. Loads the entry file, runs hooks, and reads what they return.
#include "internal.h"

#include <stdio.h>
#include <string.h>

void vm_begin(moonraft_vm *vm, int phase, moonraft_budget budget) {
    vm->phase = phase;
    vm->violation = 0;
    vm->used = 0;
    vm->has_rounded_integers = 0;
    vm->since_clock = 0;
    vm->pending = 0;
    vm->rejections = 0;
    vm->depth = 0;
    vm->has_pending_pair = vm->has_claims = 0;
    vm->limit = budget.instructions;
    vm->start = moonraft_monotonic_nanoseconds();
    vm->deadline = vm->start + budget.nanoseconds;
    vm->thread_start = vm->thread_used = 0;
    vm->text_count = vm->code_count = vm->traceback_count = 0;
    vm->place[0] = 0;
    memset(&vm->outcome, 0, sizeof vm->outcome);
    if (vm_period(vm) != vm->armed) vm_arm(vm, vm_period(vm));
}

static void copy_error(moonraft_vm *vm) {
    lua_State *L = vm->L;
    const char *text = NULL;
    size_t count = 0;
    char kind[64];
    // Do not use luaL_tolstring here: the error object may have a __tostring that never returns.
    if (lua_type(L, -1) == LUA_TSTRING) {
        text = lua_tolstring(L, -1, &count);
    } else {
        strcpy(kind, "the error value is a ");
        strncat(kind, lua_typename(L, lua_type(L, -1)), 24);
        text = kind;
        count = strlen(kind);
    }
    if (count > MAX_TEXT) count = MAX_TEXT;
    memcpy(vm->text, text, count);
    vm->text_count = count;
}

int32_t vm_finish(moonraft_vm *vm, int status, int base) {
    int32_t result = MOONRAFT_OK;
    if (vm->violation || status == LUA_ERRMEM) {
        static const char *const reasons[] = {
            "", "", "the instruction budget is spent", "the time budget is spent",
            "the memory budget is spent", "", "the host stopped the call",
        };
        result = vm->violation ? vm->violation : MOONRAFT_MEMORY;
        // The line is only near the one that requested too much memory.
        const char *where = !vm->place[0] ? "" : result == MOONRAFT_MEMORY ? " near " : " at ";
        vm->text_count = (size_t)snprintf(vm->text, MAX_TEXT, "%s%s%s", reasons[result], where, vm->place);
    } else if (status != LUA_OK) {
        result = MOONRAFT_LUA_ERROR;
        copy_error(vm);
    } else if (vm->outcome.verdict < 0) {
        result = MOONRAFT_BAD_RESULT;
    }
    lua_settop(vm->L, base);
    vm->view = NULL;
    vm->live = 0;
    vm->outcome.text = (const uint8_t *)vm->text;
    vm->outcome.text_count = vm->text_count;
    vm->outcome.code = (const uint8_t *)vm->code;
    vm->outcome.code_count = vm->code_count;
    vm->outcome.traceback = (const uint8_t *)vm->traceback;
    vm->outcome.traceback_count = vm->traceback_count;
    vm->outcome.data = vm->encoded.bytes;
    vm->outcome.data_count = vm->outcome.verdict == 2 ? vm->encoded.count : 0;
    vm->outcome.instructions = vm->used;
    vm->outcome.nanoseconds = moonraft_monotonic_nanoseconds() - vm->start;
    return result;
}

int32_t vm_protected_call(moonraft_vm *vm, lua_CFunction function, vm_request *r, int results) {
    int base = lua_gettop(vm->L);
    lua_pushcfunction(vm->L, function);
    lua_pushlightuserdata(vm->L, r);
    int status = lua_pcall(vm->L, 1, results, 0);
    return vm_finish(vm, status, base);
}

static int load_entry(lua_State *L) {
    moonraft_vm *vm = vm_of(L);
    vm_request *r = lua_touserdata(L, 1);
    vm_load_text(L, r->chunk, r->bytes, r->count);
    lua_call(L, 0, 1);
    if (r->driver) return 0;
    // A file that has registered a rule need not return anything.
    lua_rawgetp(L, LUA_REGISTRYINDEX, &key_functions);
    int has_rules = lua_rawlen(L, -1) > 0;
    lua_pop(L, 1);
    if (has_rules && lua_isnil(L, -1)) lua_newtable(L);
    if (!lua_istable(L, -1))
        return luaL_error(L, "the entry file must return a table of hooks, not a %s", luaL_typename(L, -1));
    int table = lua_gettop(L);
    lua_pushnil(L);
    while (table_next(L, table)) {
        if (lua_isfunction(L, -1)) {
            if (lua_type(L, -2) != LUA_TSTRING) return luaL_error(L, "a hook's name must be a string");
            if (vm->hook_name_count == MAX_HOOK_NAMES) return luaL_error(L, "too many hooks");
            const char *name = lua_tostring(L, -2);
            if (strlen(name) > 31) return luaL_error(L, "'%s' is not a hook", name);
            strcpy(vm->hook_names[vm->hook_name_count++], name);
            for (int phase = 0; phase < MOONRAFT_PHASES; phase++) {
                if (vm->hooks[phase] && strcmp(name, vm->hooks[phase]) == 0) vm->present |= 1u << phase;
            }
            if (strcmp(name, "audit") == 0 && host_is(L, -1, "hook.records")) vm->left |= 1u << MOONRAFT_PHASE_AUDIT;
            if (strcmp(name, "on_event") == 0 && host_is(L, -1, "hook.changes"))
                vm->left |= 1u << MOONRAFT_PHASE_ON_EVENT;
        }
        lua_settop(L, table + 1);
    }
    lua_settop(L, table);
    scripts_keep(L, table);
    return 1;
}

// Puts the hook functions of the entry table (argument 2) into the trampoline (argument 1).
static int install(lua_State *L) {
    for (int phase = 0; phase < MOONRAFT_PHASES; phase++) {
        const char *name = vm_of(L)->hooks[phase];
        if (!name) continue;
        lua_pushstring(L, name);
        lua_rawget(L, 2);
        if (lua_isfunction(L, -1))
            lua_setupvalue(L, 1, UPVALUE_HOOK + phase);
        else
            lua_pop(L, 1);
    }
    return 0;
}

int32_t moonraft_vm_load(
    moonraft_vm *vm, const char *chunk, const uint8_t *bytes, size_t count, int32_t driver,
    moonraft_budget budget) {
    vm_request r = {.chunk = chunk, .bytes = bytes, .count = count, .driver = driver};
    vm_begin(vm, driver ? MOONRAFT_PHASE_TEST : MOONRAFT_PHASE_LOAD, budget);
    lua_State *L = vm->L;
    int base = lua_gettop(L);
    lua_pushcfunction(L, load_entry);
    lua_pushlightuserdata(L, &r);
    int status = lua_pcall(L, 1, driver ? 0 : 1, 0);
    if (status == LUA_OK && !driver && !vm->violation) {
        lua_pushcfunction(L, install);
        lua_pushvalue(L, 1);
        lua_pushvalue(L, -3);
        status = lua_pcall(L, 2, 0, 0);
    }
    return vm_finish(vm, status, base);
}

static int check_entry(lua_State *L) {
    vm_request *r = lua_touserdata(L, 1);
    vm_load_text(L, r->chunk, r->bytes, r->count);
    return 0;
}

int32_t moonraft_vm_check(moonraft_vm *vm, const char *chunk, const uint8_t *bytes, size_t count) {
    vm_request r = {.chunk = chunk, .bytes = bytes, .count = count};
    vm_begin(vm, MOONRAFT_PHASE_LOAD, (moonraft_budget){UINT64_MAX / 2, 10000000000u});
    return vm_protected_call(vm, check_entry, &r, 0);
}

// As in Lua's own interpreter, the source is an expression if it compiles as one.
static int evaluate(lua_State *L) {
    moonraft_vm *vm = vm_of(L);
    vm_request *r = lua_touserdata(L, 1);
    lua_pushliteral(L, "return ");
    lua_pushlstring(L, (const char *)r->bytes, r->count);
    lua_concat(L, 2);
    vm_request expression = {.chunk = r->chunk, .bytes = (const uint8_t *)lua_tostring(L, 2), .count = lua_rawlen(L, 2)};
    if (vm_try(L, check_entry, &expression, 0) == LUA_OK) r = &expression;
    lua_pushcfunction(L, show_values);
    int show = lua_gettop(L);
    vm_load_text(L, r->chunk, r->bytes, r->count);
    lua_call(L, 0, LUA_MULTRET);
    if (lua_gettop(L) == show) return 0;
    lua_call(L, lua_gettop(L) - show, 1);
    vm->encoded.count = 0;
    if (!buffer_append(&vm->encoded, lua_tostring(L, -1), lua_rawlen(L, -1))) return luaL_error(L, "out of memory");
    vm->outcome.verdict = 2;
    return 0;
}

int32_t moonraft_vm_evaluate(moonraft_vm *vm, const uint8_t *bytes, size_t count, moonraft_budget budget) {
    vm_request r = {.chunk = "=eval", .bytes = bytes, .count = count};
    vm_begin(vm, MOONRAFT_PHASE_EVAL, budget);
    return vm_protected_call(vm, evaluate, &r, 0);
}

int32_t moonraft_vm_has_hook(const moonraft_vm *vm, int32_t phase) {
    return phase >= 0 && phase < MOONRAFT_PHASES && (vm->present >> phase) & 1;
}

int32_t moonraft_vm_leaves(const moonraft_vm *vm, int32_t phase) { return (vm->left >> phase) & 1; }

int32_t moonraft_vm_hook_name(const moonraft_vm *vm, int32_t index, const char **name) {
    if (index < 0 || index >= vm->hook_name_count) return 0;
    *name = vm->hook_names[index];
    return 1;
}

static int script_names(lua_State *L) {
    moonraft_vm *vm = vm_of(L);
    lua_newtable(L);
    scripts_push(L, vm->phase);
    lua_Integer count = 0;
    for (lua_pushnil(L); table_next(L, 3); lua_settop(L, 4)) {
        lua_pushvalue(L, 4);
        lua_rawseti(L, 2, ++count);
    }
    vm->encoded.count = 0;
    marshal_encode(L, &vm->encoded, 2);
    vm->outcome.verdict = 2;
    return 0;
}

int32_t moonraft_vm_script_names(moonraft_vm *vm, int32_t phase) {
    vm_begin(vm, phase, (moonraft_budget){UINT64_MAX / 2, 10000000000u});
    return vm_protected_call(vm, script_names, NULL, 0);
}

static int call_format(lua_State *L) {
    moonraft_vm *vm = vm_of(L);
    vm_request *r = lua_touserdata(L, 1);
    lua_rawgetp(L, LUA_REGISTRYINDEX, &key_functions);
    lua_rawgeti(L, -1, r->index);
    lua_call(L, marshal_decode(L, r->bytes, r->count), 2);
    // Not a Lua table, because either result can be nil. The end of the data ends the array.
    const uint8_t array = MOONRAFT_ARRAY;
    vm->encoded.count = 0;
    if (!buffer_append(&vm->encoded, &array, 1)) return luaL_error(L, "out of memory");
    marshal_encode(L, &vm->encoded, -2);
    marshal_encode(L, &vm->encoded, -1);
    vm->outcome.verdict = 2;
    return 0;
}

int32_t moonraft_vm_call_format(
    moonraft_vm *vm, int32_t function, const uint8_t *data, size_t data_count, moonraft_budget budget) {
    vm_request r = {.bytes = data, .count = data_count, .index = function};
    vm_begin(vm, MOONRAFT_PHASE_FORMAT, budget);
    return vm_protected_call(vm, call_format, &r, 0);
}

int32_t moonraft_vm_format_parameters(moonraft_vm *vm, int32_t function) {
    lua_Debug info;
    lua_rawgetp(vm->L, LUA_REGISTRYINDEX, &key_functions);
    lua_rawgeti(vm->L, -1, function);
    lua_getinfo(vm->L, ">u", &info);
    lua_pop(vm->L, 1);
    return info.isvararg ? INT32_MAX : info.nparams;
}

static size_t copy_string(lua_State *L, int index, char *target, size_t limit) {
    size_t count;
    const char *text = lua_tolstring(L, index, &count);
    if (count > limit) count = limit;
    memcpy(target, text, count);
    return count;
}

// Records a return value that is not allowed as an error of the hook. The message tells the author what to return.
static void bad_result(moonraft_vm *vm, const char *what, const char *advice) {
    vm->outcome.verdict = MOONRAFT_VERDICT_BAD;
    vm->text_count = (size_t)snprintf(vm->text, MAX_TEXT, "the hook returned %s; %s", what, advice);
}

static const char advice[] = "return true to allow, or false and a message to reject";

// Reads a rejection: its message and its code. A malformed rejection is an error, but it still rejects.
static void take_rejection(lua_State *L, moonraft_vm *vm) {
    vm->outcome.verdict = 1;
    for (int i = 2; i <= 3; i++) {
        if (lua_isnoneornil(L, i) || lua_type(L, i) == LUA_TSTRING) continue;
        vm->outcome.verdict = MOONRAFT_VERDICT_BAD_REJECTION;
        vm->text_count = (size_t)snprintf(
            vm->text, MAX_TEXT, "the hook rejected with a %s; its message and code must be strings",
            luaL_typename(L, i));
        return;
    }
    if (lua_type(L, 2) == LUA_TSTRING) vm->text_count = copy_string(L, 2, vm->text, MAX_TEXT);
    if (lua_type(L, 3) == LUA_TSTRING) vm->code_count = copy_string(L, 3, vm->code, MAX_CODE);
}

// Whether the values after `true` are valid for a hook that allows the request. `return ok, "why not", "code"` is
// valid, with or without the message. `return pcall(check, req)` is not: its `true` only says that the check ran, and
// the result of the check follows.
static int agrees(lua_State *L, int count) {
    static const char *const codes[] = {"invalid_argument", "failed_precondition", "resource_exhausted"};
    for (int i = 2; i <= count; i++)
        if (!lua_isnil(L, i) && (i > 3 || lua_type(L, i) != LUA_TSTRING)) return 0;
    if (lua_isnoneornil(L, 3) || !lua_isnil(L, 2)) return 1;
    for (int i = 0; i < 3; i++)
        if (strcmp(lua_tostring(L, 3), codes[i]) == 0) return 1;
    return 0;
}

// Reads the return values of a hook, which are all there is on the stack, into the outcome.
//
// Only `true` and no value at all mean that the hook allows the request. `false` rejects, and so does nil followed by
// another value, which is how Lua's own functions report failure. A single nil is an error, because a lookup that found
// nothing returns it; only for authn does it mean "not mine".
static void take_results(lua_State *L, moonraft_vm *vm) {
    int count = lua_gettop(L);
    int is_authn = vm->phase == MOONRAFT_PHASE_AUTHN;
    int has_more = 0;
    for (int i = 2; i <= count; i++) has_more |= !lua_isnil(L, i);
    if (count == 0) return;
    switch (lua_type(L, 1)) {
    case LUA_TNIL:
        if (is_authn && !has_more) return;
        if (count == 1) return bad_result(vm, "nil", advice);
        return take_rejection(L, vm);
    case LUA_TBOOLEAN:
        if (!lua_toboolean(L, 1)) return take_rejection(L, vm);
        if (is_authn) return bad_result(vm, "true", "return a table that says who it is");
        if (!agrees(L, count)) return bad_result(vm, "true and more", advice);
        return;
    case LUA_TTABLE:
        if (!is_authn) break;
        vm->encoded.count = 0;
        marshal_encode(L, &vm->encoded, 1);
        vm->outcome.verdict = 2;
        return;
    default: break;
    }
    char what[32] = "a ";
    strncat(what, luaL_typename(L, 1), 24);
    bad_result(vm, what, advice);
}

// Reads the return values of a procedure, a timer or a job. `false` and nil reject only together with a message, because
// they are valid results of a procedure. The others return a string if their run continues.
static void take_script_results(lua_State *L, moonraft_vm *vm) {
    if (!lua_toboolean(L, 1) && !lua_isnoneornil(L, 2)) return take_rejection(L, vm);
    lua_settop(L, 1);
    if (vm->phase == MOONRAFT_PHASE_PROCEDURE) {
        lua_pushcfunction(L, json_encode);
        lua_insert(L, 1);
        vm_pcall(L);
        if (!lua_toboolean(L, -2)) return bad_result(vm, "a value that is not JSON", lua_tostring(L, -1));
        lua_remove(L, 1);
        if (lua_rawlen(L, 1) > MAX_STRING) return bad_result(vm, "more than 1 MiB", "return the result in parts");
    } else if (lua_isnil(L, 1) || (lua_isboolean(L, 1) && lua_toboolean(L, 1))) {
        return;
    } else if (lua_type(L, 1) != LUA_TSTRING) {
        return bad_result(vm, luaL_typename(L, 1), "return nothing to end the run, or a string to continue it");
    }
    vm->encoded.count = 0;
    marshal_encode(L, &vm->encoded, 1);
    vm->outcome.verdict = 2;
}

// Upvalues: hooks by phase, then objects. Argument: request.
int vm_call_hook(lua_State *L) {
    moonraft_vm *vm = vm_of(L);
    vm_request *r = lua_touserdata(L, 1);
    lua_settop(L, 0);
    int is_script = vm->phase >= MOONRAFT_PHASE_PROCEDURE && vm->phase <= MOONRAFT_PHASE_JOB;
    if (r->index) {
        lua_rawgetp(L, LUA_REGISTRYINDEX, &key_functions);
        lua_rawgeti(L, 1, r->index);
        lua_replace(L, 1);
    } else if (!is_script) {
        lua_pushvalue(L, lua_upvalueindex(UPVALUE_HOOK + vm->phase));
    }
    if (r->count) marshal_decode(L, r->bytes, r->count);
    if (is_script && !scripts_prepare_call(L)) {
        take_rejection(L, vm);
        return 0;
    }
    int arguments = lua_gettop(L) - 1;
    if (r->object1) {
        lua_pushvalue(L, lua_upvalueindex(UPVALUE_OBJECT + r->object1 - MOONRAFT_HANDLE_REQ));
        arguments++;
    }
    if (r->object2) {
        lua_pushvalue(L, lua_upvalueindex(UPVALUE_OBJECT + r->object2 - MOONRAFT_HANDLE_REQ));
        arguments++;
    }
    lua_call(L, arguments, LUA_MULTRET);
    if (is_script)
        take_script_results(L, vm);
    else
        take_results(L, vm);
    return 0;
}

// The message handler of a hook. Unlike luaL_traceback it allocates nothing, so it also works when a budget is spent.
static int note_traceback(lua_State *L) {
    moonraft_vm *vm = vm_of(L);
    lua_Debug frame;
    for (int level = 1; lua_getstack(L, level, &frame) && lua_getinfo(L, "Sln", &frame); level++) {
        // Functions in C have no line.
        if (frame.currentline <= 0) continue;
        char *end = vm->traceback + vm->traceback_count;
        size_t room = MAX_TRACEBACK - vm->traceback_count;
        int count = frame.name
            ? snprintf(end, room, "%s:%d: in %.64s\n", frame.short_src, frame.currentline, frame.name)
            : snprintf(end, room, "%s:%d\n", frame.short_src, frame.currentline);
        if (count < 0 || (size_t)count >= room) break;
        vm->traceback_count += (size_t)count;
    }
    return 1;
}

int32_t moonraft_vm_call(
    moonraft_vm *vm, int32_t phase, moonraft_view *view, int32_t object1, int32_t object2,
    const uint8_t *data, size_t data_count, int32_t rule, moonraft_budget budget) {
    vm_begin(vm, phase, budget);
    if (!rule && !moonraft_vm_has_hook(vm, phase)) return vm_finish(vm, LUA_OK, lua_gettop(vm->L));
    vm_request r = {.bytes = data, .count = data_count, .object1 = object1, .object2 = object2, .index = rule};
    vm->view = view;
    vm->live = (object1 ? 1u << object1 : 0) | (object2 ? 1u << object2 : 0);
    if (vm->live & (1u << MOONRAFT_HANDLE_REQ | 1u << MOONRAFT_HANDLE_REC)) vm->live |= 1u << MOONRAFT_HANDLE_OP;
    memo_begin(vm);
    // What one rule says about one key is no verdict on the request.
    if (rule) memo_spoil(vm);
    lua_State *L = vm->L;
    int base = lua_gettop(L);
    lua_pushcfunction(L, note_traceback);
    lua_pushvalue(L, 1);
    lua_pushlightuserdata(L, &r);
    int status = lua_pcall(L, 1, 0, base + 1);
    memo_end(vm, status == LUA_OK && !vm->violation && vm->outcome.verdict == 0);
    return vm_finish(vm, status, base);
}
