// yaml.encode, on libyaml's emitter. The output is deterministic: keys are sorted.
#include "json_tree.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <yaml.h>

typedef struct {
    lua_State *L;
    yaml_emitter_t emitter;
    yaml_event_t event;
} encoder;

// The emitter calls this, so it must not raise an error.
static int write_text(void *context, unsigned char *bytes, size_t count) {
    moonraft_vm *vm = context;
    if (vm_charge_quietly(vm, count / 8)) return 0;
    return vm->scratch.count + count <= vm_longest_text(vm) && buffer_append(&vm->scratch, bytes, count);
}

// Emits the encoder's event. `is_ready` is the result of the function that initialized it.
static void emit(encoder *e, int is_ready) {
    int is_done = is_ready && yaml_emitter_emit(&e->emitter, &e->event);
    vm_charge(e->L, 4);
    if (is_done) return;
    if (e->emitter.error != YAML_WRITER_ERROR) vm_exceed(e->L, MOONRAFT_MEMORY);
    luaL_error(e->L, "the YAML text is larger than %d MiB", (int)(vm_longest_text(vm_of(e->L)) >> 20));
}

static void add_scalar(encoder *e, const char *text, size_t count, yaml_scalar_style_t style) {
    emit(e, yaml_scalar_event_initialize(&e->event, NULL, NULL, (const yaml_char_t *)text, (int)count, 1, 1, style));
}

static void add_plain(encoder *e, const char *text) { add_scalar(e, text, strlen(text), YAML_PLAIN_SCALAR_STYLE); }

// Whether a reader of YAML 1.1 or 1.2 could take the text for another type if it had no quotes.
static int is_ambiguous(const char *text) {
    static const char *const words[] = {"null", "true", "false", "yes", "no", "on", "off", "y", "n"};
    for (size_t i = 0; i < sizeof words / sizeof *words; i++)
        if (strcasecmp(text, words[i]) == 0) return 1;
    return !*text || strchr("0123456789+-.~<=", *text);
}

static void add_string(encoder *e, const char *text, size_t count) {
    const unsigned char *p = (const unsigned char *)text, *end = p + count;
    vm_charge(e->L, count / 16);
    for (size_t length; p < end; p += length)
        if (!(length = utf8_length(p, end)))
            luaL_error(e->L, "a string is not UTF-8 (byte %d)", (int)(p - (const unsigned char *)text) + 1);
    // The emitter adds quotes itself where the syntax needs them.
    yaml_scalar_style_t style = is_ambiguous(text) ? YAML_DOUBLE_QUOTED_SCALAR_STYLE : YAML_PLAIN_SCALAR_STYLE;
    add_scalar(e, text, count, memchr(text, '\n', count) ? YAML_LITERAL_SCALAR_STYLE : style);
}

static void add_number(encoder *e, int index) {
    char text[40];
    double value = lua_tonumber(e->L, index);
    if (lua_isinteger(e->L, index)) {
        snprintf(text, sizeof text, "%lld", (long long)lua_tointeger(e->L, index));
    } else if (!isfinite(value)) {
        strcpy(text, isnan(value) ? ".nan" : value < 0 ? "-.inf" : ".inf");
    } else {
        char number[32];
        snprintf(number, sizeof number, "%.15g", value);
        if (strtod(number, NULL) != value) snprintf(number, sizeof number, "%.17g", value);
        // A float needs a point, in YAML 1.1 also if it has an exponent.
        int exponent = (int)strcspn(number, "e");
        snprintf(text, sizeof text, "%.*s%s%s", exponent, number, strchr(number, '.') ? "" : ".0", number + exponent);
    }
    add_plain(e, text);
}

static void add_value(encoder *e, int index, int depth);

static void add_table(encoder *e, int index, int depth) {
    lua_State *L = e->L;
    size_t first = entries_count(L), count;
    int is_map = json_list_members(L, index, &count);
    if (is_map) emit(e, yaml_mapping_start_event_initialize(&e->event, NULL, NULL, 1, YAML_BLOCK_MAPPING_STYLE));
    else emit(e, yaml_sequence_start_event_initialize(&e->event, NULL, NULL, 1, YAML_BLOCK_SEQUENCE_STYLE));
    for (size_t i = 0; i < count; i++) {
        if (is_map) {
            json_node key = entries_at(L, first + i)->key;
            add_string(e, key.text, key.count);
            lua_pushlstring(L, key.text, key.count);
        } else {
            lua_pushinteger(L, (lua_Integer)i + 1);
        }
        lua_rawget(L, index);
        add_value(e, lua_gettop(L), depth + 1);
        lua_pop(L, 1);
    }
    emit(e, is_map ? yaml_mapping_end_event_initialize(&e->event) : yaml_sequence_end_event_initialize(&e->event));
    if (is_map) entries_remove(L, count);
}

// The value is on top of the stack, at `index`.
static void add_value(encoder *e, int index, int depth) {
    lua_State *L = e->L;
    switch (lua_type(L, index)) {
    case LUA_TNIL:
    case LUA_TLIGHTUSERDATA: add_plain(e, "null"); return;
    case LUA_TBOOLEAN: add_plain(e, lua_toboolean(L, index) ? "true" : "false"); return;
    case LUA_TNUMBER: add_number(e, index); return;
    case LUA_TSTRING: add_string(e, lua_tostring(L, index), lua_rawlen(L, index)); return;
    case LUA_TTABLE:
        if (depth >= MAX_DEPTH) luaL_error(L, "the value is nested more than %d levels", MAX_DEPTH);
        add_table(e, index, depth);
        return;
    default: luaL_error(L, "a %s has no YAML form", luaL_typename(L, index));
    }
}

// Arguments: the encoder and the value.
static int add_document(lua_State *L) {
    encoder *e = lua_touserdata(L, 1);
    emit(e, yaml_stream_start_event_initialize(&e->event, YAML_UTF8_ENCODING));
    emit(e, yaml_document_start_event_initialize(&e->event, NULL, NULL, NULL, 1));
    add_value(e, 2, 0);
    emit(e, yaml_document_end_event_initialize(&e->event, 1));
    emit(e, yaml_stream_end_event_initialize(&e->event));
    return 0;
}

int yaml_encode(lua_State *L) {
    moonraft_vm *vm = vm_of(L);
    luaL_checkany(L, 1);
    lua_settop(L, 1);
    vm_charge(L, 50);
    encoder e = {.L = L};
    if (!yaml_emitter_initialize(&e.emitter)) return vm_exceed(L, MOONRAFT_MEMORY);
    yaml_emitter_set_output(&e.emitter, write_text, vm);
    yaml_emitter_set_unicode(&e.emitter, 1);
    yaml_emitter_set_width(&e.emitter, -1);
    vm->scratch.count = vm->entries.count = 0;
    int status = vm_try(L, add_document, &e, 1);
    yaml_emitter_delete(&e.emitter);
    buffer_clear(&vm->entries);
    vm_rethrow(L, status);
    lua_pushlstring(L, (const char *)vm->scratch.bytes, vm->scratch.count);
    return 1;
}
