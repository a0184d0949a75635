// regex.compile. PCRE2 allocates from Lua here, so its memory counts against the VM's limit and no error leaks it.
#include "regex_object.h"

#include <stdlib.h>
#include <string.h>

enum {
    MAX_REGEX_PATTERN = 4096,
    // PCRE2 compiles groups recursively, on the stack of the thread.
    MAX_REGEX_NESTING = 64,
    // The largest count of a repeat that PCRE2 accepts.
    MAX_REPEAT = 65535,
};

static int new_block(lua_State *L) {
    lua_newuserdatauv(L, (size_t)lua_tointeger(L, 1), 0);
    return 1;
}

// Leaves the block on Lua's stack. The call is protected, because an error must not jump out of PCRE2.
static void *allocate(size_t size, void *context) {
    lua_State *L = context;
    if (!lua_checkstack(L, 8)) return NULL;
    lua_pushcfunction(L, new_block);
    lua_pushinteger(L, (lua_Integer)size);
    return lua_pcall(L, 1, 1, 0) == LUA_OK ? lua_touserdata(L, -1) : NULL;
}

static void leave_to_collector(void *block, void *context) {
    (void)block;
    (void)context;
}

static uint32_t read_flags(lua_State *L, int index) {
    size_t count;
    const char *flags = luaL_optlstring(L, index, "", &count);
    luaL_argcheck(L, count <= 5 && strspn(flags, "imsxu") == count, index, "the flags are i, m, s, x and u");
    // The callouts count the work of a match. \C could split a character.
    uint32_t options = PCRE2_AUTO_CALLOUT | PCRE2_DOLLAR_ENDONLY | PCRE2_NEVER_BACKSLASH_C;
    if (strchr(flags, 'i')) options |= PCRE2_CASELESS;
    if (strchr(flags, 'm')) options |= PCRE2_MULTILINE;
    if (strchr(flags, 's')) options |= PCRE2_DOTALL;
    if (strchr(flags, 'x')) options |= PCRE2_EXTENDED;
    return options | (strchr(flags, 'u') ? PCRE2_UTF : PCRE2_NEVER_UTF);
}

// The instructions that a compilation costs. They are charged first, because nothing interrupts the compiler. To
// ignore case it visits each character of a range, so every high code point that could end a range adds to the cost.
// Like all strings of Lua, the pattern ends with a zero byte.
static uint64_t compile_cost(const char *pattern, size_t count, uint32_t options) {
    int ignores_case = (options & PCRE2_CASELESS) != 0;
    uint64_t ranges = 0;
    for (const char *p = pattern; p < pattern + count; p++) {
        unsigned char c = (unsigned char)*p;
        if (c == '(' && p[1] == '?' && memchr(p + 2, 'i', strspn(p + 2, "aimnrsxDJPSTUW^"))) ignores_case = 1;
        if (c >= 0xF0 || (c == '\\' && p[1] && strchr("xoN", p[1]) && p[2] == '{')) ranges += 20000;
        else if (c >= 0xC0) ranges += c >= 0xE0 ? 1000 : 40;
    }
    int has_ranges = ignores_case && (options & PCRE2_UTF) && memchr(pattern, '-', count);
    return 50 + 4 * count + (has_ranges ? ranges : 0);
}

typedef struct {
    regex *re;
    const char *pattern;
} survey;

static int survey_item(pcre2_callout_enumerate_block *item, void *context) {
    const survey *s = context;
    uint64_t cost = s->pattern[item->pattern_position] == '[' ? item->next_item_length / 64 : 0;
    if (cost > s->re->class_cost) s->re->class_cost = cost;
    return 0;
}

// Finds out how much work one item of the pattern can do between two callouts.
static void measure(regex *re, const char *pattern, size_t count) {
    pcre2_callout_enumerate(re->code, survey_item, &(survey){re, pattern});
    uint32_t references = 0;
    pcre2_pattern_info(re->code, PCRE2_INFO_BACKREFMAX, &references);
    re->longest_failure = references ? MAX_STRING : 0;
    for (size_t i = 0; i < count; i++) {
        uint64_t repeat = pattern[i] == '{' ? strtoul(pattern + i + 1, NULL, 10) : 0;
        if (repeat <= MAX_REPEAT && repeat > re->longest_failure) re->longest_failure = repeat;
    }
}

// Pushes the block that holds the compiled pattern, or pushes a message and returns NULL.
static const pcre2_code *push_code(lua_State *L, const char *pattern, size_t count, uint32_t options) {
    int base = lua_gettop(L), error = PCRE2_ERROR_HEAP_FAILED;
    PCRE2_SIZE offset = 0;
    pcre2_code *code = NULL;
    pcre2_general_context *memory = pcre2_general_context_create(allocate, leave_to_collector, L);
    pcre2_compile_context *context = memory ? pcre2_compile_context_create(memory) : NULL;
    if (context) {
        pcre2_set_parens_nest_limit(context, MAX_REGEX_NESTING);
        pcre2_set_newline(context, PCRE2_NEWLINE_LF);
        code = pcre2_compile((PCRE2_SPTR)pattern, count, options, &error, &offset, context);
    }
    if (!code && error == PCRE2_ERROR_HEAP_FAILED) vm_exceed(L, MOONRAFT_MEMORY);
    if (!code) {
        PCRE2_UCHAR message[160];
        pcre2_get_error_message(error, message, sizeof message);
        lua_settop(L, base);
        lua_pushfstring(L, "%s at byte %d", (const char *)message, (int)offset + 1);
        return NULL;
    }
    while (lua_gettop(L) > base && lua_touserdata(L, -1) != code) lua_pop(L, 1);
    if (lua_gettop(L) == base) luaL_error(L, "PCRE2 did not use the allocator of the VM");
    lua_copy(L, -1, base + 1);
    lua_settop(L, base + 1);
    return code;
}

static int find_named_group(pcre2_callout_enumerate_block *item, void *pattern) {
    const char *text = (const char *)pattern + item->pattern_position;
    return text[0] == '(' && text[1] == '*' && text[2] >= 'a' && text[2] <= 'z';
}

const regex *regex_push(lua_State *L, int pattern_index, int flags_index) {
    size_t count, size = 0;
    const char *pattern = luaL_checklstring(L, pattern_index, &count);
    uint32_t options = read_flags(L, flags_index), groups = 0;
    if (count > MAX_REGEX_PATTERN) {
        lua_pushfstring(L, "the pattern is longer than %d bytes", MAX_REGEX_PATTERN);
        return NULL;
    }
    vm_charge(L, compile_cost(pattern, count, options));
    const pcre2_code *code = push_code(L, pattern, count, options);
    if (!code) return NULL;
    // A repeated group is compiled once for each repetition.
    pcre2_pattern_info(code, PCRE2_INFO_SIZE, &size);
    vm_charge(L, size / 8);
    pcre2_pattern_info(code, PCRE2_INFO_CAPTURECOUNT, &groups);
    if (groups > MAX_REGEX_GROUPS) {
        lua_pushfstring(L, "the pattern captures more than %d groups", MAX_REGEX_GROUPS);
        return NULL;
    }
    // The callouts do not count all the work of these groups. The useful ones have other spellings.
    if (pcre2_callout_enumerate(code, find_named_group, (void *)pattern)) {
        lua_pushliteral(L, "groups of the form (*name:...) are not supported");
        return NULL;
    }
    regex *re = lua_newuserdatauv(L, sizeof *re, 1);
    *re = (regex){{MOONRAFT_HANDLE_REGEX, 0}, code, groups, (options & PCRE2_UTF) != 0, 0, 0};
    measure(re, pattern, count);
    lua_insert(L, -2);
    lua_setiuservalue(L, -2, 1);
    handle_set_metatable(L, MOONRAFT_HANDLE_REGEX);
    return re;
}

int regex_compile(lua_State *L) {
    if (regex_push(L, 1, 2)) return 1;
    luaL_pushfail(L);
    lua_insert(L, -2);
    return 2;
}
