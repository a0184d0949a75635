// Calls host functions: passes their arguments to Swift, and their results to the script.
#include "internal.h"

#include <stdlib.h>
#include <string.h>

// ---- results, appended by Swift during a call ----

static void append(moonraft_vm *vm, const void *bytes, size_t count) {
    if (!buffer_append(&vm->results, bytes, count)) abort();
}

static void append_tag(moonraft_vm *vm, uint8_t tag) { append(vm, &tag, 1); }

void moonraft_vm_return_nil(moonraft_vm *vm) { append_tag(vm, MOONRAFT_NIL); }
void moonraft_vm_return_boolean(moonraft_vm *vm, int32_t value) { append_tag(vm, value ? MOONRAFT_TRUE : MOONRAFT_FALSE); }

void moonraft_vm_return_integer(moonraft_vm *vm, int64_t value) {
    append_tag(vm, MOONRAFT_INTEGER);
    append(vm, &value, sizeof value);
}

void moonraft_vm_return_number(moonraft_vm *vm, double value) {
    append_tag(vm, MOONRAFT_NUMBER);
    append(vm, &value, sizeof value);
}

void moonraft_vm_return_string(moonraft_vm *vm, const uint8_t *bytes, size_t count) {
    uint32_t length = (uint32_t)count;
    append_tag(vm, MOONRAFT_STRING);
    append(vm, &length, sizeof length);
    append(vm, bytes, count);
}

void moonraft_vm_return_pair(moonraft_vm *vm, moonraft_pair pair, const uint8_t *key, const uint8_t *value) {
    append_tag(vm, MOONRAFT_PAIR);
    append(vm, &pair, sizeof pair);
    append(vm, key, pair.key_count);
    append(vm, value, pair.value_count);
}

void moonraft_vm_return_encoded(moonraft_vm *vm, const uint8_t *bytes, size_t count) { append(vm, bytes, count); }

void moonraft_vm_set_error(moonraft_vm *vm, const uint8_t *bytes, size_t count) {
    if (count > MAX_TEXT) count = MAX_TEXT;
    if (count) memcpy(vm->error, bytes, count);
    vm->error_count = count;
}

void moonraft_vm_charge(moonraft_vm *vm, uint64_t instructions) { vm->pending += instructions; }
void moonraft_vm_stop(moonraft_vm *vm) { vm_violate(vm, MOONRAFT_STOPPED); }
void moonraft_vm_extend(moonraft_vm *vm, uint64_t nanoseconds) { vm->deadline += nanoseconds; }

void moonraft_vm_allow(moonraft_vm *vm, moonraft_budget more) {
    vm->limit += more.instructions;
    vm->deadline += more.nanoseconds;
}

// ---- calls ----

// NULL if no hook has this number.
static const char *phase_name(const moonraft_vm *vm, int phase) {
    switch (phase) {
    case MOONRAFT_PHASE_LOAD: return "file scope";
    case MOONRAFT_PHASE_PROCEDURE: return "a procedure";
    case MOONRAFT_PHASE_TIMER: return "a timer";
    case MOONRAFT_PHASE_JOB: return "a job";
    case MOONRAFT_PHASE_EVAL: return "plugin eval";
    case MOONRAFT_PHASE_FORMAT: return "a format";
    case MOONRAFT_PHASE_TEST: return "tests";
    default: return vm->hooks[phase];
    }
}

static int phase_error(lua_State *L, const char *name, uint32_t phases) {
    const moonraft_vm *vm = vm_of(L);
    luaL_Buffer b;
    luaL_buffinit(L, &b);
    for (int phase = 0; phase < MOONRAFT_PHASE_TEST; phase++) {
        if (!((phases >> phase) & 1) || !phase_name(vm, phase)) continue;
        if (luaL_bufflen(&b)) luaL_addstring(&b, ", ");
        luaL_addstring(&b, phase_name(vm, phase));
    }
    luaL_pushresult(&b);
    return luaL_error(
        L, "%s cannot be called in %s; it is legal in: %s", name, phase_name(vm, vm->phase), lua_tostring(L, -1));
}

int host_is(lua_State *L, int index, const char *name) {
    if (lua_tocfunction(L, index) != host_call) return 0;
    lua_getupvalue(L, index, 2);
    int is_same = strcmp(lua_tostring(L, -1), name) == 0;
    lua_pop(L, 1);
    return is_same;
}

static uint32_t tables_at(uint32_t mask, int i) { return (mask >> i) & 1; }

int host_call(lua_State *L) {
    moonraft_vm *vm = vm_of(L);
    uintptr_t packed = (uintptr_t)lua_touserdata(L, lua_upvalueindex(1));
    int32_t id = (int32_t)(packed & 0xFF);
    uint32_t phases = (uint32_t)(packed >> 8);
    memo_spoil(vm);
    if (!((phases >> vm->phase) & 1)) return phase_error(L, lua_tostring(L, lua_upvalueindex(2)), phases);
    int count = lua_gettop(L);
    if (count > MAX_ARGUMENTS) return luaL_error(L, "%s: too many arguments", lua_tostring(L, lua_upvalueindex(2)));

    moonraft_value arguments[MAX_ARGUMENTS];
    size_t offsets[MAX_ARGUMENTS];
    uint32_t tables = 0;
    vm->encoded.count = 0;
    for (int i = 0; i < count; i++) {
        moonraft_value *a = &arguments[i];
        memset(a, 0, sizeof *a);
        switch (lua_type(L, i + 1)) {
        case LUA_TNIL: a->type = MOONRAFT_NIL; break;
        case LUA_TBOOLEAN: a->type = lua_toboolean(L, i + 1) ? MOONRAFT_TRUE : MOONRAFT_FALSE; break;
        case LUA_TNUMBER:
            if (lua_isinteger(L, i + 1)) {
                a->type = MOONRAFT_INTEGER;
                a->integer = lua_tointeger(L, i + 1);
                a->number = (double)a->integer;
            } else {
                a->type = MOONRAFT_NUMBER;
                a->number = lua_tonumber(L, i + 1);
            }
            break;
        case LUA_TSTRING:
            a->type = MOONRAFT_STRING;
            a->bytes = (const uint8_t *)lua_tolstring(L, i + 1, &a->count);
            break;
        case LUA_TTABLE:
            offsets[i] = vm->encoded.count;
            marshal_encode(L, &vm->encoded, i + 1);
            a->count = vm->encoded.count - offsets[i];
            tables |= 1u << i;
            break;
        case LUA_TUSERDATA: {
            handle *h = lua_touserdata(L, i + 1);
            if (h->kind >= MOONRAFT_HANDLE_REQ && !((vm->live >> h->kind) & 1))
                return luaL_error(L, "%s is only valid during the call that received it", handle_kind_name(h->kind));
            a->type = MOONRAFT_HANDLE;
            a->handle_kind = h->kind;
            a->integer = h->number;
            break;
        }
        case LUA_TLIGHTUSERDATA: a->type = MOONRAFT_NULL; break;
        default:
            return luaL_error(
                L, "%s: a %s cannot be passed", lua_tostring(L, lua_upvalueindex(2)), luaL_typename(L, i + 1));
        }
    }
    for (int i = 0; i < count; i++) {
        if (!tables_at(tables, i)) continue;
        arguments[i].bytes = vm->encoded.bytes + offsets[i];
        arguments[i].type = arguments[i].bytes[0];
    }

    vm->results.count = 0;
    vm->error_count = 0;
    vm->pending = 0;
    int32_t status = vm->host.call(vm->host.context, id, arguments, count);
    vm_charge(L, vm->pending + 8);
    if (status != 0) {
        luaL_where(L, 1);
        lua_pushlstring(L, vm->error, vm->error_count);
        lua_concat(L, 2);
        return lua_error(L);
    }
    return marshal_decode(L, vm->results.bytes, vm->results.count);
}
