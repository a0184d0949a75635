// Parses JSON. Rejects what two parsers could read differently: repeated keys, control characters in strings, lone
// surrogates, trailing text.
//
// Each thread keeps the trees of its last two texts, so all plugins of a request share one parse of the new value and
// one of the previous value. A tree is never changed, and scripts get only copies of it. A script is charged the same
// whether or not the tree was there, so its verdict does not depend on other plugins.
//
// No library fits. simdjson neither says where a text is wrong nor rejects repeated keys, and it rejects integers
// beyond 64 bits. RapidJSON needs almost three times our instructions when it validates UTF-8.
#include "json_tree.h"

#include <pthread.h>
#include <stdlib.h>

enum {
    CACHED_TEXTS = 2,
    // The memory of a larger tree is released when a small one replaces it.
    MAX_KEPT_BYTES = 1 << 20,
    // Up to here, a new key is compared with each earlier one. Larger objects are sorted.
    MAX_SCANNED_KEYS = 16,
};

static int beyond_limit(json_parser *d, const char *problem) {
    d->is_limit = 1;
    return json_bad(d, problem);
}

// ---- strings ----

static int hex_unit(json_parser *d, unsigned *unit) {
    if (d->end - d->p < 4) return json_bad(d, "short \\u escape");
    *unit = 0;
    for (int i = 0; i < 4; i++) {
        int digit = hex_digit(*d->p++);
        if (digit < 0) return json_bad(d, "bad \\u escape");
        *unit = *unit * 16 + (unsigned)digit;
    }
    return 1;
}

static char *add_code_point(char *out, unsigned code) {
    static const unsigned char leads[] = {0, 0xC0, 0xE0, 0xF0};
    int more = (code >= 0x80) + (code >= 0x800) + (code >= 0x10000);
    *out++ = (char)(leads[more] | code >> 6 * more);
    while (more--) *out++ = (char)(0x80 | ((code >> 6 * more) & 63));
    return out;
}

// d->p is just after the backslash.
static int read_escape(json_parser *d) {
    static const char letters[] = "\"\\/bfnrt", meanings[] = "\"\\/\b\f\n\r\t";
    if (d->p >= d->end) return json_bad(d, "unfinished string");
    char c = *d->p++;
    if (c != 'u') {
        const char *letter = memchr(letters, c, sizeof letters - 1);
        if (!letter) return json_bad(d, "bad escape");
        *d->unescaped++ = meanings[letter - letters];
        return 1;
    }
    unsigned unit, low;
    if (!hex_unit(d, &unit)) return 0;
    if (unit >= 0xD800 && unit < 0xDC00 && d->p[0] == '\\' && d->p[1] == 'u') {
        const char *after = d->p;
        d->p += 2;
        if (!hex_unit(d, &low)) return 0;
        if (low >= 0xDC00 && low < 0xE000) unit = 0x10000 + ((unit - 0xD800) << 10) + (low - 0xDC00);
        else d->p = after;
    }
    if (unit >= 0xD800 && unit < 0xE000 && !d->is_lenient) return beyond_limit(d, "lone surrogate");
    d->unescaped = add_code_point(d->unescaped, unit);
    return 1;
}

int json_read_rest_of_string(json_parser *d, json_node *string, const char *kept) {
    char *copy = d->unescaped;
    for (;;) {
        d->p = json_skip_plain(d->p);
        unsigned char c = (unsigned char)*d->p;
        if (c == '"' && copy == d->unescaped) {
            *string = (json_node){JSON_STRING, (uint32_t)(d->p++ - kept), .text = kept};
            return 1;
        }
        if (c == '"' || c == '\\') {
            memcpy(d->unescaped, kept, (size_t)(d->p - kept));
            d->unescaped += d->p++ - kept;
            *string = (json_node){JSON_STRING, (uint32_t)(d->unescaped - copy), .text = copy};
            if (c == '"') return 1;
            if (!read_escape(d)) return 0;
            kept = d->p;
        } else if (c < ' ') {
            return json_bad(d, d->p < d->end ? "control character in a string" : "unfinished string");
        } else {
            size_t length = utf8_length((const unsigned char *)d->p, (const unsigned char *)d->end);
            if (!length && !d->is_lenient) return beyond_limit(d, "text that is not UTF-8");
            d->p += length ? length : 1;
        }
    }
}

// ---- numbers and words ----

static int digits(json_parser *d) {
    const char *start = d->p;
    while (*d->p >= '0' && *d->p <= '9') d->p++;
    return d->p > start;
}

// Returns 0 if it is out of range.
static int convert_integer(const char *p, const char *end, lua_Integer *value) {
    int sign = *p == '-' ? -1 : 1;
    for (p += sign < 0; p < end; p++)
        if (__builtin_mul_overflow(*value, 10, value) || __builtin_add_overflow(*value, sign * (*p - '0'), value)) return 0;
    return 1;
}

static int read_number(json_parser *d, json_node *number) {
    const char *start = d->p;
    if (*d->p == '-') d->p++;
    if (*d->p == '0') d->p++;
    else if (!digits(d)) return json_bad(d, "unexpected character");
    const char *whole_end = d->p;
    if (*d->p == '.') {
        d->p++;
        if (!digits(d)) return json_bad(d, "bad number");
    }
    int has_exponent = *d->p == 'e' || *d->p == 'E';
    if (has_exponent) {
        d->p++;
        if (*d->p == '+' || *d->p == '-') d->p++;
        if (!digits(d)) return json_bad(d, "bad number");
    }
    if (d->p == whole_end) {
        *number = (json_node){JSON_INTEGER, .integer = 0};
        if (convert_integer(start, d->p, &number->integer)) return 1;
    }
    // An integer out of range becomes a float, as in Lua's own reader.
    *number = (json_node){JSON_FLOAT, .number = strtod(start, NULL)};
    int is_plain = !has_exponent && d->p[-1] != '0' && d->p - start <= 16 && fabs(number->number) >= 1e-4;
    if (!is_plain) number->count = (uint32_t)((uintptr_t)start - (uintptr_t)number);
    return 1;
}

static int read_word(json_parser *d, const char *word, json_node *node, json_node meaning) {
    size_t count = strlen(word);
    if (memcmp(d->p, word, count) != 0) return json_bad(d, "unexpected character");
    d->p += count;
    *node = meaning;
    return 1;
}

// ---- containers ----

static int read_value(json_parser *d, int depth);

static int read_array(json_parser *d, json_node *array, int depth) {
    *array = (json_node){JSON_ARRAY, 0, .size = 1};
    if (json_take(d, ']')) return 1;
    do {
        if (!read_value(d, depth + 1)) return 0;
        array->count++;
    } while (json_take(d, ','));
    array->size = (size_t)(d->next - array);
    return json_take(d, ']') || json_bad(d, "expected ',' or ']'");
}

static int compare_keys(const void *a, const void *b) { return json_compare_texts(a, b); }

static int check_many_keys(json_parser *d, const json_node *object) {
    json_node *keys = malloc(object->count * sizeof *keys);
    if (!keys) return beyond_limit(d, "out of memory");
    size_t count = 0;
    FOR_NAMES(key, object) keys[count++] = *key;
    qsort(keys, count, sizeof *keys, compare_keys);
    while (--count && compare_keys(keys + count, keys + count - 1)) {}
    free(keys);
    return count == 0 || beyond_limit(d, "repeated key");
}

static int read_object(json_parser *d, json_node *object, int depth) {
    *object = (json_node){JSON_OBJECT, 0, .size = 1};
    if (json_take(d, '}')) return 1;
    // A bit for the length and the first byte of each key, which tell most keys apart.
    uint64_t sketch = 0;
    do {
        if (!json_take(d, '"')) return json_bad(d, "expected a key");
        if (d->next == d->limit) return 0;
        json_node *key = d->next++;
        if (!json_read_string(d, key)) return 0;
        uint64_t bit = UINT64_C(1) << (key->count ? key->count * 5 + (uint8_t)key->text[0] : 0) % 64;
        if (sketch & bit && object->count < MAX_SCANNED_KEYS) {
            FOR_NAMES(earlier, object)
                if (json_is_text(earlier, key->text, key->count)) return beyond_limit(d, "repeated key");
        }
        sketch |= bit;
        if (!json_take(d, ':')) return json_bad(d, "expected ':'");
        if (!read_value(d, depth + 1)) return 0;
        object->count++;
        object->size = (size_t)(d->next - object);
    } while (json_take(d, ','));
    if (object->count > MAX_SCANNED_KEYS && !check_many_keys(d, object)) return 0;
    return json_take(d, '}') || json_bad(d, "expected ',' or '}'");
}

// Returns 0 without a problem if there is no room for another node.
static int read_value(json_parser *d, int depth) {
    d->values++;
    json_skip_space(d);
    if (d->p >= d->end) return json_bad(d, "unexpected end");
    if (d->next == d->limit) return 0;
    _Static_assert(MAX_JSON_DEPTH == 1000, "the message names the limit");
    if (depth >= MAX_JSON_DEPTH && (*d->p == '{' || *d->p == '[')) return beyond_limit(d, "nested more than 1000 levels");
    json_node *node = d->next++;
    switch (*d->p) {
    case '{': d->p++; return read_object(d, node, depth);
    case '[': d->p++; return read_array(d, node, depth);
    case '"': d->p++; return json_read_string(d, node);
    case 't': return read_word(d, "true", node, (json_node){JSON_BOOLEAN, .integer = 1});
    case 'f': return read_word(d, "false", node, (json_node){JSON_BOOLEAN, .integer = 0});
    case 'n': return read_word(d, "null", node, (json_node){JSON_NULL, .integer = 0});
    default: return read_number(d, node);
    }
}

int json_read_scalar(json_parser *d, json_node *node) {
    d->next = node;
    d->limit = node + 1;
    int is_read = read_value(d, 0);
    // The node is not in one block with the text.
    if (is_read && node->type == JSON_FLOAT) node->count = 0;
    return is_read;
}

const char *json_skip_value(const char *p, const char *end) {
    for (size_t depth = 0; p < end; p++) {
        if (*p == '"') {
            // A string ends at the first quote after an even number of backslashes.
            for (int is_escaped = 1; is_escaped;) {
                if (!(p = memchr(p + 1, '"', (size_t)(end - p - 1)))) return end;
                is_escaped = 0;
                for (const char *before = p - 1; *before == '\\'; before--) is_escaped = !is_escaped;
            }
        } else if (*p == '{' || *p == '[') depth++;
        else if (depth == 0 && (*p == '}' || *p == ']' || *p == ',' || *p == ':')) break;
        else if (*p == '}' || *p == ']') depth--;
    }
    return p;
}

// ---- the trees of a thread ----

typedef struct {
    // The nodes, a copy of the text, and its unescaped strings.
    void *memory;
    size_t capacity;
    // NULL unless the nodes are the tree of this text.
    const char *text;
    size_t count;
    // With the padding and the unescaped strings.
    size_t whole_count;
    uint64_t values;
} cached_tree;

// The most recently used one is the first.
static _Thread_local cached_tree cache[CACHED_TEXTS];
static pthread_key_t cache_key;

static void free_cache(void *trees) {
    for (int i = 0; i < CACHED_TEXTS; i++) free(((cached_tree *)trees)[i].memory);
}

static void make_cache_key(void) { pthread_key_create(&cache_key, free_cache); }

static int reserve(cached_tree *tree, size_t bytes) {
    if (bytes <= tree->capacity && (tree->capacity <= MAX_KEPT_BYTES || bytes > MAX_KEPT_BYTES)) return 1;
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, make_cache_key);
    pthread_setspecific(cache_key, cache);
    free(tree->memory);
    tree->memory = malloc(bytes);
    tree->capacity = tree->memory ? bytes : 0;
    return tree->memory != NULL;
}

// Makes the tree of this text the first, or else the least recently used one.
static cached_tree *bring_forward(const char *text, size_t count) {
    int i = 0;
    while (i < CACHED_TEXTS && !(cache[i].text && cache[i].count == count && memcmp(cache[i].text, text, count) == 0)) i++;
    if (i == CACHED_TEXTS) cache[--i].text = NULL;
    cached_tree found = cache[i];
    for (; i > 0; i--) cache[i] = cache[i - 1];
    cache[0] = found;
    return cache;
}

const char *json_problem(const json_parser *d) {
    if (d->is_limit || d->p >= d->end) return d->problem;
    if (memcmp(d->p, "\xEF\xBB\xBF", 3) == 0) return "byte order mark";
    unsigned char byte = (unsigned char)*d->p;
    return byte == 0 || byte >= 0xFE ? "not UTF-8 text" : d->problem;
}

static int parse(lua_State *L, cached_tree *tree, const char *text, size_t count, size_t max_nodes) {
    if (!reserve(tree, max_nodes * sizeof(json_node) + 2 * count + JSON_PADDING)) vm_exceed(L, MOONRAFT_MEMORY);
    json_node *nodes = tree->memory;
    char *copy = memcpy(nodes + max_nodes, text, count);
    memset(copy + count, 0, JSON_PADDING);
    json_parser d = {copy, copy + count, copy + count + JSON_PADDING, nodes, .limit = nodes + max_nodes};
    if (read_value(&d, 0)) {
        json_skip_space(&d);
        if (d.p != d.end) json_bad(&d, "text after the value");
    } else if (!d.problem) {
        vm_charge(L, 2 * d.values);
        vm_exceed(L, MOONRAFT_MEMORY);
    }
    *tree = (cached_tree){nodes, tree->capacity, d.problem ? NULL : copy, count, (size_t)(d.unescaped - copy), d.values};
    vm_of(L)->has_met_json_limit = d.is_limit;
    if (d.problem) vm_fail(L, "%s at byte %d", json_problem(&d), (int)(d.p - copy) + 1);
    return !d.problem;
}

static size_t smaller(size_t a, size_t b) { return a < b ? a : b; }

const json_node *json_parse(lua_State *L, int index) {
    moonraft_vm *vm = vm_of(L);
    size_t count;
    const char *text = luaL_checklstring(L, index, &count);
    vm_charge(L, count / 32);
    // Only a container that is not closed takes fewer than two bytes. Each node costs an instruction of the budget.
    size_t max_nodes = smaller(count / 2 + MAX_JSON_DEPTH + 2, smaller(vm->limit - vm->used + 2, vm->cap / sizeof(json_node)));
    cached_tree *tree = bring_forward(text, count);
    int is_json = tree->text || parse(L, tree, text, count, max_nodes);
    vm_charge(L, 2 * tree->values);
    if (!is_json) return NULL;
    const json_node *root = tree->memory;
    if ((size_t)(json_after(root) - root) > max_nodes) vm_exceed(L, MOONRAFT_MEMORY);
    return root;
}

const char *json_parsed_text(size_t *count) {
    *count = cache[0].whole_count;
    return cache[0].text;
}

int json_failure(lua_State *L) {
    if (!vm_of(L)->has_met_json_limit) return 2;
    lua_pushliteral(L, "limit");
    return 3;
}

const char *json_push_problem(lua_State *L) {
    const char *verdict = vm_of(L)->has_met_json_limit ? "cannot be read" : "is not JSON";
    return lua_pushfstring(L, "the document %s: %s", verdict, lua_tostring(L, -1));
}
