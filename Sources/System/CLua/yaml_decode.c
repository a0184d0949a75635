// yaml.decode and yaml.decode_all. They build values from the events of libyaml's parser, so the depth and the budget
// are checked while it reads.
#define _GNU_SOURCE
#include "internal.h"

#include <string.h>
#include <yaml.h>

enum {
    // Values that the aliases of one text may copy.
    MAX_ALIASED_VALUES = 50000,
    // The parser reads all directives of a document before it reports an event, so they are counted first.
    MAX_TAG_DIRECTIVES = 64,
    EVENT_INSTRUCTIONS = 4,
    // The stack index of the table from each anchor to its value.
    ANCHORS = 2,
};

typedef struct {
    lua_State *L;
    const char *text;
    size_t count;
    int reads_all;
    yaml_parser_t parser;
    yaml_event_t event;
    size_t aliased_values;
    // Why the text is rejected. The line counts from 0.
    const char *problem;
    size_t line;
} decoder;

_Static_assert(MAX_DEPTH == 32, "the message names the limit");
static const char too_deep[] = "nested more than 32 levels";

static int bad_line(decoder *d, const char *problem, size_t line) {
    d->problem = problem;
    d->line = line;
    return 0;
}

static int bad(decoder *d, const char *problem) { return bad_line(d, problem, d->event.start_mark.line); }

static int next_event(decoder *d) {
    vm_charge(d->L, EVENT_INSTRUCTIONS);
    yaml_event_delete(&d->event);
    if (yaml_parser_parse(&d->parser, &d->event)) return 1;
    if (d->parser.error == YAML_MEMORY_ERROR) vm_exceed(d->L, MOONRAFT_MEMORY);
    d->problem = d->parser.problem ? d->parser.problem : "malformed";
    // The scanner reads ahead, so it can reach its own limit of depth first.
    if (d->parser.flow_level > MAX_DEPTH + 1) d->problem = too_deep;
    d->line = d->parser.problem_mark.line;
    // An error in the encoding has an offset, but no line.
    if (d->parser.error == YAML_READER_ERROR)
        for (size_t i = 0; i < d->parser.problem_offset && i < d->count; i++) d->line += d->text[i] == '\n';
    return 0;
}

// Whether the tag is `!!name`.
static int is_tag(const yaml_char_t *tag, const char *name) {
    static const char prefix[] = "tag:yaml.org,2002:";
    const char *text = (const char *)tag;
    return text && strncmp(text, prefix, sizeof prefix - 1) == 0 && strcmp(text + sizeof prefix - 1, name) == 0;
}

// Whether the tag is absent, or `!`, or `!!name`.
static int allows(const yaml_char_t *tag, const char *name) {
    return !tag || strcmp((const char *)tag, "!") == 0 || is_tag(tag, name);
}

static int bad_tag(decoder *d) { return bad(d, "a tag that is unknown or does not fit its value"); }

// ---- scalars and aliases ----

static void push_scalar_text(decoder *d) {
    lua_pushlstring(d->L, (const char *)d->event.data.scalar.value, d->event.data.scalar.length);
}

static int read_scalar(decoder *d) {
    lua_State *L = d->L;
    const yaml_char_t *tag = d->event.data.scalar.tag;
    if (tag ? allows(tag, "str") : d->event.data.scalar.style != YAML_PLAIN_SCALAR_STYLE) {
        push_scalar_text(d);
    } else {
        const char *type = yaml_push_plain(L, (const char *)d->event.data.scalar.value, d->event.data.scalar.length);
        if (is_tag(tag, "float") && lua_type(L, -1) == LUA_TNUMBER) {
            lua_pushnumber(L, lua_tonumber(L, -1));
            lua_remove(L, -2);
        } else if (!allows(tag, type)) {
            return bad_tag(d);
        }
    }
    if (d->event.data.scalar.anchor) {
        lua_pushvalue(L, -1);
        lua_setfield(L, ANCHORS, (const char *)d->event.data.scalar.anchor);
    }
    return 1;
}

// Replaces the value on top of the stack with a copy. So the result is a tree, and a change affects only one place.
static int copy_value(decoder *d, int depth) {
    lua_State *L = d->L;
    if (depth > MAX_DEPTH) return bad(d, too_deep);
    if (++d->aliased_values > MAX_ALIASED_VALUES) return bad(d, "aliases repeat more than 50000 values");
    vm_charge(L, 2);
    if (!lua_istable(L, -1)) return 1;
    luaL_checkstack(L, 8, too_deep);
    int source = lua_gettop(L);
    array_is_marked(L, source) ? array_push(L) : lua_newtable(L);
    lua_pushnil(L);
    while (table_next(L, source)) {
        if (!copy_value(d, depth + 1)) return 0;
        lua_pushvalue(L, -2);
        lua_insert(L, -2);
        lua_rawset(L, source + 1);
    }
    lua_remove(L, source);
    return 1;
}

static int read_alias(decoder *d, int depth) {
    if (lua_getfield(d->L, ANCHORS, (const char *)d->event.data.alias.anchor) == LUA_TNIL)
        return bad(d, "an alias without an anchor");
    if (lua_islightuserdata(d->L, -1) && lua_touserdata(d->L, -1)) return bad(d, "an alias inside its own anchor");
    return copy_value(d, depth);
}

// ---- collections ----

static int read_node(decoder *d, int depth);

static int read_sequence(decoder *d, int depth) {
    if (!allows(d->event.data.sequence_start.tag, "seq")) return bad_tag(d);
    array_push(d->L);
    for (lua_Integer i = 1; next_event(d); i++) {
        if (d->event.type == YAML_SEQUENCE_END_EVENT) return 1;
        if (!read_node(d, depth + 1)) return 0;
        lua_rawseti(d->L, -2, i);
    }
    return 0;
}

static int is_merge_key(const yaml_event_t *event) {
    return event->type == YAML_SCALAR_EVENT && strcmp((const char *)event->data.scalar.value, "<<") == 0
        && !event->data.scalar.tag && event->data.scalar.style == YAML_PLAIN_SCALAR_STYLE;
}

// Keys are strings, as in JSON. The key of `80: http` is "80".
static int read_key(decoder *d, int depth) {
    if (!read_node(d, depth)) return 0;
    if (lua_type(d->L, -1) == LUA_TSTRING) return 1;
    if (d->event.type != YAML_SCALAR_EVENT) return bad(d, "a key that is not a string");
    lua_pop(d->L, 1);
    push_scalar_text(d);
    return 1;
}

// Pops a mapping, and gives its entries to the mapping at `target` where that has none. Returns 0 for another value.
static int merge_one(lua_State *L, int target) {
    if (!lua_istable(L, -1) || array_is_marked(L, -1)) return 0;
    lua_pushnil(L);
    while (table_next(L, -2)) {
        vm_charge(L, 1);
        lua_pushvalue(L, -2);
        if (lua_rawget(L, target) == LUA_TNIL) {
            lua_pushvalue(L, -3);
            lua_pushvalue(L, -3);
            lua_rawset(L, target);
        }
        lua_pop(L, 2);
    }
    lua_pop(L, 1);
    return 1;
}

// Pops the value of `<<`, which is nil if the mapping at `target` has no such key, and merges it.
static int merge(lua_State *L, int target) {
    if (!lua_isnil(L, -1)) {
        if (!array_is_marked(L, -1)) return merge_one(L, target);
        for (lua_Unsigned i = 1; i <= lua_rawlen(L, -1); i++) {
            lua_rawgeti(L, -1, (lua_Integer)i);
            if (!merge_one(L, target)) return 0;
        }
    }
    lua_pop(L, 1);
    return 1;
}

static int read_mapping(decoder *d, int depth) {
    lua_State *L = d->L;
    if (!allows(d->event.data.mapping_start.tag, "map")) return bad_tag(d);
    lua_newtable(L);
    lua_pushnil(L);
    int merged = lua_gettop(L), mapping = merged - 1;
    size_t merge_line = 0;
    while (next_event(d)) {
        if (d->event.type == YAML_MAPPING_END_EVENT)
            return merge(L, mapping) || bad_line(d, "<< needs a mapping or a list of mappings", merge_line);
        int merges = is_merge_key(&d->event);
        if (merges) merge_line = d->event.start_mark.line;
        if (!read_key(d, depth + 1)) return 0;
        lua_pushvalue(L, merges ? merged : -1);
        if (!merges) lua_rawget(L, mapping);
        if (!lua_isnil(L, -1)) return bad(d, "repeated key");
        lua_pop(L, 1);
        if (!next_event(d) || !read_node(d, depth + 1)) return 0;
        merges ? lua_replace(L, merged) : lua_rawset(L, mapping);
        lua_settop(L, merged);
    }
    return 0;
}

// Pushes the value of the node that the current event starts.
static int read_node(decoder *d, int depth) {
    lua_State *L = d->L;
    if (depth > MAX_DEPTH) return bad(d, too_deep);
    luaL_checkstack(L, 12, too_deep);
    if (d->event.type == YAML_SCALAR_EVENT) return read_scalar(d);
    if (d->event.type == YAML_ALIAS_EVENT) return read_alias(d, depth);
    int is_mapping = d->event.type == YAML_MAPPING_START_EVENT;
    if (!is_mapping && d->event.type != YAML_SEQUENCE_START_EVENT) return bad(d, "expected a value");
    const yaml_char_t *name = is_mapping ? d->event.data.mapping_start.anchor : d->event.data.sequence_start.anchor;
    // Until the collection ends, its anchor holds an address of this call. A node inside may take the anchor over.
    const char *anchor = lua_pushstring(L, (const char *)name);
    if (anchor) {
        lua_pushlightuserdata(L, &anchor);
        lua_setfield(L, ANCHORS, anchor);
    }
    if (!(is_mapping ? read_mapping(d, depth) : read_sequence(d, depth))) return 0;
    if (anchor) {
        lua_getfield(L, ANCHORS, anchor);
        if (lua_touserdata(L, -1) == &anchor) {
            lua_pushvalue(L, -2);
            lua_setfield(L, ANCHORS, anchor);
        }
        lua_pop(L, 1);
    }
    lua_remove(L, -2);
    return 1;
}

// ---- documents ----

// Argument: the decoder. Returns the array of documents, or nothing if the decoder has a problem.
static int read_stream(lua_State *L) {
    decoder *d = lua_touserdata(L, 1);
    lua_settop(L, ANCHORS);
    array_push(L);
    if (!next_event(d)) return 0;
    for (lua_Integer i = 1; next_event(d); i++) {
        if (d->event.type != YAML_DOCUMENT_START_EVENT) return 1;
        if (i > 1 && !d->reads_all) return bad(d, "more than one document");
        if (d->event.data.document_start.tag_directives.start != d->event.data.document_start.tag_directives.end)
            return bad(d, "%TAG is not supported");
        lua_newtable(L);
        lua_replace(L, ANCHORS);
        if (!next_event(d) || !read_node(d, 0) || !next_event(d)) return 0;
        lua_rawseti(L, -2, i);
    }
    return 0;
}

static const char *problem_of_size(const char *text, size_t count) {
    if (count > MAX_STRING) return "the YAML text is larger than 1 MiB";
    const char *end = text + count;
    for (int found = 0; (text = memmem(text, (size_t)(end - text), "%TAG", 4)); text++)
        if (++found > MAX_TAG_DIRECTIVES) return "%TAG is not supported";
    return NULL;
}

// Returns the array of documents, or nil and a message.
static int decode(lua_State *L, int reads_all) {
    decoder d = {.L = L, .reads_all = reads_all};
    d.text = luaL_checklstring(L, 1, &d.count);
    vm_charge(L, 50 + (d.count <= MAX_STRING ? d.count / 8 : 0));
    if ((d.problem = problem_of_size(d.text, d.count))) return vm_fail(L, "%s", d.problem);
    // Only a parser that detects the encoding itself skips a byte order mark, and it would accept UTF-16.
    if (strncmp(d.text, "\xEF\xBB\xBF", 3) == 0) d.text += 3, d.count -= 3;
    if (!yaml_parser_initialize(&d.parser)) return vm_exceed(L, MOONRAFT_MEMORY);
    yaml_parser_set_encoding(&d.parser, YAML_UTF8_ENCODING);
    yaml_parser_set_input_string(&d.parser, (const unsigned char *)d.text, d.count);
    int status = vm_try(L, read_stream, &d, 0);
    yaml_event_delete(&d.event);
    yaml_parser_delete(&d.parser);
    vm_rethrow(L, status);
    return d.problem ? vm_fail(L, "%s at line %d", d.problem, (int)d.line + 1) : 1;
}

int yaml_decode_all(lua_State *L) { return decode(L, 1); }

int yaml_decode(lua_State *L) {
    if (decode(L, 0) == 2) return 2;
    if (lua_rawgeti(L, -1, 1) == LUA_TNIL) lua_pushlightuserdata(L, NULL);
    return 1;
}
