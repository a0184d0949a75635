// Applies a compiled JSON Schema to the tree of a document. Each operation charges its work to the budget.
#include "schema_program.h"

enum {
    // References in progress. A document of 32 levels can use 8 for each level.
    MAX_REFERENCES = 256,
    // Schemas in progress, each of which has frames on the thread's stack.
    MAX_NESTING = 1024,
};

// The resources that the evaluation has entered, innermost first.
typedef struct scope {
    const void *resource;
    const struct scope *outer;
    int depth;
} scope;

typedef struct {
    const schema_step *step;
    // It can also be the name of a member.
    const json_node *value;
    // The name of a member that the value lacks, or NULL.
    const json_node *missing;
    // How many levels it is below the value to which the schema was applied.
    int depth;
    int64_t details[2];
} failure;

// Marks say which items or members of a container keywords have evaluated, one byte for each. They are on a stack in
// the VM, which moves when it grows, so they are known by their offset.
typedef size_t marks;
static const marks NO_MARKS = SIZE_MAX;

// The application of one schema to one value.
struct schema_visit {
    lua_State *L;
    // The index of the Lua array of all steps.
    int steps;
    int nesting;
    const json_node *value;
    // NO_MARKS if no keyword needs them. After a failure they may have entries that do not count.
    marks seen;
    const scope *scope;
    failure *failure;
};
typedef schema_visit visit;

int schema_abort(lua_State *L, const char *message) {
    lua_createtable(L, 0, 1);
    lua_pushstring(L, message);
    lua_setfield(L, -2, "message");
    return lua_error(L);
}

static void check_representable(lua_State *L, const json_node *value) {
    if (value->type == JSON_OTHER) schema_abort(L, "the document has a value that JSON cannot represent");
}

static int fail_with(const schema_step *step, const visit *v, int64_t first, int64_t second) {
    *v->failure = (failure){step, v->value, NULL, 0, {first, second}};
    return 0;
}

static int fail(const schema_step *step, const visit *v) { return fail_with(step, v, -1, -1); }

// The argument at this position, if none before it is a container.
static const json_node *argument(const schema_step *step, size_t position) { return step->values + 1 + position; }

// The position of a string or number among the values, which are sorted and of its kind; -1 if it is not there.
static int64_t position_of(const schema_step *step, const json_node *wanted) {
    for (int64_t low = 0, high = step->values->count; low < high;) {
        int64_t middle = (low + high) / 2;
        int order = json_compare(wanted, argument(step, (size_t)middle));
        if (order == 0) return middle;
        if (order < 0) high = middle;
        else low = middle + 1;
    }
    return -1;
}

// ---- marks ----

static uint8_t *marks_at(lua_State *L, marks offset) { return vm_of(L)->marks.bytes + offset; }

static marks push_marks(lua_State *L, size_t count) {
    moonraft_vm *vm = vm_of(L);
    vm_charge(L, count / 16);
    // One more byte, so that marks of an empty container differ from the next ones.
    if (vm->marks.count + count >= vm->cap || !buffer_reserve(&vm->marks, ++count)) vm_exceed(L, MOONRAFT_MEMORY);
    marks pushed = vm->marks.count;
    memset(marks_at(L, pushed), 0, count);
    vm->marks.count += count;
    return pushed;
}

// Removes the newest marks. If the schema has passed, they count for the visit's own.
static void pop_marks(const visit *v, marks newest, int has_passed) {
    for (size_t i = 0; has_passed && v->seen != NO_MARKS && i < v->value->count; i++)
        *marks_at(v->L, v->seen + i) |= *marks_at(v->L, newest + i);
    vm_of(v->L)->marks.count = newest;
}

static void mark(const visit *v, size_t position) {
    if (v->seen != NO_MARKS) *marks_at(v->L, v->seen + position) = 1;
}

// ---- applying a schema ----

static scope enter(const visit *v, const void *resource) {
    if (v->scope->depth == MAX_REFERENCES) schema_abort(v->L, "the check follows more than 256 nested references");
    return (scope){resource, v->scope, v->scope->depth + 1};
}

// Applies a schema to the value of `outer`.
static int apply(const schema_node *node, const visit *outer) {
    visit v = *outer;
    uint32_t type = v.value->type;
    check_representable(v.L, v.value);
    if (++v.nesting > MAX_NESTING) schema_abort(v.L, "the check applies more than 1024 nested schemas");
    vm_charge(v.L, 2 + node->step_count);
    scope inner;
    if (node->has_id) {
        inner = enter(&v, node->resource);
        v.scope = &inner;
    }
    // unevaluated* must not see what the keywords of the parent schema have evaluated.
    if (node->collects & type) v.seen = push_marks(v.L, v.value->count);
    const schema_step *step = node->steps, *end = step + node->step_count;
    while (step < end && (!(step->types & type) || step->passes(step, &v))) step++;
    if (node->collects & type) pop_marks(outer, v.seen, step == end);
    return step == end;
}

// Applies a schema that is allowed to fail. What it has evaluated counts only if it passes.
static int try(const schema_node *node, const visit *outer, failure *failed) {
    visit v = *outer;
    v.failure = failed;
    if (v.seen == NO_MARKS) return apply(node, &v);
    v.seen = push_marks(v.L, v.value->count);
    int passes = apply(node, &v);
    pop_marks(outer, v.seen, passes);
    return passes;
}

// Applies a schema to an item, or to the name or the value of a member.
static int apply_to_part(const schema_node *node, const json_node *part, const visit *outer) {
    visit v = *outer;
    v.value = part;
    v.seen = NO_MARKS;
    if (apply(node, &v)) return 1;
    v.failure->depth++;
    return 0;
}

// ---- assertions ----

// The step applies only to the types that the schema forbids.
static int never(const schema_step *step, const visit *v) { return fail(step, v); }

// The same, but it lets floats pass that are whole.
static int whole(const schema_step *step, const visit *v) { return json_is_whole(v->value) || fail(step, v); }

// Values: the allowed ones.
static int one_of_values(const schema_step *step, const visit *v) {
    vm_charge(v->L, step->values->count / 2);
    FOR_ITEMS(allowed, step->values)
        if (json_equal(v->L, allowed, v->value)) return 1;
    return fail(step, v);
}

// Values: the allowed strings or the allowed numbers, sorted.
static int one_of_sorted(const schema_step *step, const visit *v) {
    vm_charge(v->L, 1 + v->value->count / 16);
    return position_of(step, v->value) >= 0 || fail(step, v);
}

// The Lua function `holds` of the step decides about a number or a string.
static int ask_lua(const schema_step *step, const visit *v) {
    lua_State *L = v->L;
    lua_rawgeti(L, v->steps, step->number);
    lua_getfield(L, -1, "holds");
    if (v->value->type == JSON_STRING) {
        vm_charge(L, v->value->count / 64);
        lua_pushlstring(L, v->value->text, v->value->count);
    } else {
        v->value->type == JSON_INTEGER ? lua_pushinteger(L, v->value->integer) : lua_pushnumber(L, v->value->number);
    }
    lua_call(L, 1, 1);
    int holds = lua_toboolean(L, -1);
    lua_pop(L, 2);
    return holds || fail(step, v);
}

// A number itself, the code points of a string, or the parts of a container.
static long double measure(const visit *v) {
    const json_node *value = v->value;
    if (value->type & JSON_NUMBER) return json_number(value);
    if (value->type != JSON_STRING) return value->count;
    vm_charge(v->L, value->count / 64);
    uint32_t length = 0;
    for (uint32_t i = 0; i < value->count; i++) length += (value->text[i] & 0xC0) != 0x80;
    return length;
}

static long double limit(const schema_step *step) { return json_number(argument(step, 0)); }

// Values: the limit of the measure.
static int at_least(const schema_step *step, const visit *v) { return measure(v) >= limit(step) || fail(step, v); }
static int above(const schema_step *step, const visit *v) { return measure(v) > limit(step) || fail(step, v); }
static int below(const schema_step *step, const visit *v) { return measure(v) < limit(step) || fail(step, v); }
static int at_most(const schema_step *step, const visit *v) {
    // A string has no more code points than bytes.
    if (v->value->type == JSON_STRING && v->value->count <= limit(step)) return 1;
    return measure(v) <= limit(step) || fail(step, v);
}

static int matches(const visit *v, const regex *expression, const json_node *string) {
    return regex_finds(v->L, expression, string->text, string->count);
}

// Expressions: the pattern.
static int pattern(const schema_step *step, const visit *v) {
    return matches(v, step->expressions[0], v->value) || fail(step, v);
}

// Details: the position of the earlier item. Items are looked up in a hash table, whose collisions are charged.
static int unique(const schema_step *step, const visit *v) {
    typedef struct {
        const json_node *item;
        uint32_t hash;
        uint32_t position;
    } slot;
    size_t slots = 2 * (size_t)v->value->count + 1;
    marks table = push_marks(v->L, slots * sizeof(slot));
    uint32_t position = 0;
    FOR_ITEMS(item, v->value) {
        for (const json_node *part = item; part < json_after(item); part++) check_representable(v->L, part);
        slot own = {item, (uint32_t)json_hash(v->L, item), position++}, other;
        for (size_t i = own.hash % slots;; i = (i + 1) % slots) {
            vm_charge(v->L, 1);
            // Marks are not aligned.
            uint8_t *place = marks_at(v->L, table + i * sizeof(slot));
            memcpy(&other, place, sizeof other);
            if (!other.item) memcpy(place, &own, sizeof own);
            if (!other.item || (other.hash == own.hash && json_equal(v->L, other.item, item))) break;
        }
        if (!other.item) continue;
        *v->failure = (failure){step, item, NULL, 1, {other.position, -1}};
        pop_marks(v, table, 0);
        return 0;
    }
    pop_marks(v, table, 0);
    return 1;
}

static int has(const visit *v, const json_node *name) { return json_member(v->L, v->value, name->text, name->count) != NULL; }

static int has_names_from(size_t first, const schema_step *step, const visit *v) {
    vm_charge(v->L, step->values->count);
    for (size_t i = first; i < step->values->count; i++) {
        if (has(v, argument(step, i))) continue;
        *v->failure = (failure){step, v->value, argument(step, i), 1, {-1, -1}};
        return 0;
    }
    return 1;
}

// Values: the names.
static int required(const schema_step *step, const visit *v) { return has_names_from(0, step, v); }

// Values: a name, and those that must come with it.
static int required_with(const schema_step *step, const visit *v) {
    return !has(v, argument(step, 0)) || has_names_from(1, step, v);
}

// ---- references and logic ----

// Nodes: the target. For a dynamic reference, all schemas with its anchor follow, and the outermost resource wins.
static int reference(const schema_step *step, const visit *outer) {
    const schema_node *target = step->nodes[0];
    for (const scope *entered = outer->scope; entered && step->node_count > 1; entered = entered->outer) {
        vm_charge(outer->L, 1 + step->node_count / 8);
        for (size_t i = 1; i < step->node_count; i++)
            if (step->nodes[i]->resource == entered->resource) target = step->nodes[i];
    }
    scope inner = enter(outer, target->resource);
    visit v = *outer;
    v.scope = &inner;
    return apply(target, &v);
}

static int all_of(const schema_step *step, const visit *v) {
    for (size_t i = 0; i < step->node_count; i++)
        if (!apply(step->nodes[i], v)) return 0;
    return 1;
}

// Values: a name. Nodes: the schema of the objects that have it.
static int schema_with(const schema_step *step, const visit *v) { return !has(v, argument(step, 0)) || all_of(step, v); }

// Details, if only one alternative may pass: the two that have. If none passes, but one got deeper into the value than
// all others, the writer probably meant that one.
static int alternatives(const schema_step *step, const visit *v, int is_exclusive) {
    int64_t passed = -1;
    failure best = {0}, failed;
    for (size_t i = 0; i < step->node_count; i++) {
        if (!try(step->nodes[i], v, &failed)) {
            if (failed.depth == best.depth) best.step = NULL;
            if (failed.depth > best.depth) best = failed;
        } else if (is_exclusive && passed >= 0) {
            return fail_with(step, v, passed, (int64_t)i);
        } else if (!is_exclusive && v->seen == NO_MARKS) {
            return 1;
        } else {
            passed = (int64_t)i;
        }
    }
    if (passed >= 0) return 1;
    if (!best.step) return fail(step, v);
    *v->failure = best;
    return 0;
}

static int any_of(const schema_step *step, const visit *v) { return alternatives(step, v, 0); }
static int one_of(const schema_step *step, const visit *v) { return alternatives(step, v, 1); }

static int none_of(const schema_step *step, const visit *outer) {
    visit v = *outer;
    v.seen = NO_MARKS;
    return !apply(step->nodes[0], &v) || fail(step, &v);
}

// Nodes: if, then and else. A missing branch is NULL.
static int branch(const schema_step *step, const visit *v) {
    const schema_node *chosen = step->nodes[try(step->nodes[0], v, v->failure) ? 1 : 2];
    return !chosen || apply(chosen, v);
}

// ---- objects ----

typedef int member_check(const schema_step *step, const visit *v, const json_node *name, size_t position);

// Of several failures it reports the one with the lowest name, because a table of Lua has no order.
static inline int each_member(const schema_step *step, const visit *outer, member_check *passes) {
    failure failed;
    visit v = *outer;
    v.failure = &failed;
    const json_node *lowest = NULL;
    size_t position = 0;
    vm_charge(v.L, v.value->count);
    FOR_NAMES(name, v.value) {
        if (name->count > 64) vm_charge(v.L, name->count / 16);
        if ((!lowest || json_compare_texts(name, lowest) < 0) && !passes(step, &v, name, position)) {
            lowest = name;
            *outer->failure = failed;
        }
        position++;
    }
    return !lowest;
}

static int evaluate_part(const schema_node *node, const json_node *part, size_t position, const visit *v) {
    mark(v, position);
    return apply_to_part(node, part, v);
}

static int check_name(const schema_step *step, const visit *v, const json_node *name, size_t position) {
    (void)position;
    return apply_to_part(step->nodes[0], name, v);
}

// Values: names. Nodes: the schema of each, and then that of all other members, or NULL. Expressions: the patterns of
// the members that are not among those others.
static int check_property(const schema_step *step, const visit *v, const json_node *name, size_t position) {
    int64_t named = position_of(step, name);
    if (named >= 0) return !step->nodes[named] || evaluate_part(step->nodes[named], name + 1, position, v);
    const schema_node *additional = step->nodes[step->values->count];
    for (size_t i = 0; additional && i < step->expression_count; i++)
        if (matches(v, step->expressions[i], name)) return 1;
    return !additional || evaluate_part(additional, name + 1, position, v);
}

// Expressions: patterns. Nodes: the schema of each.
static int check_pattern_property(const schema_step *step, const visit *v, const json_node *name, size_t position) {
    for (size_t i = 0; i < step->expression_count; i++)
        if (matches(v, step->expressions[i], name) && !evaluate_part(step->nodes[i], name + 1, position, v)) return 0;
    return 1;
}

static int check_unevaluated(const schema_step *step, const visit *v, const json_node *name, size_t position) {
    return *marks_at(v->L, v->seen + position) || evaluate_part(step->nodes[0], name + 1, position, v);
}

static int names(const schema_step *step, const visit *v) { return each_member(step, v, check_name); }
static int properties(const schema_step *step, const visit *v) { return each_member(step, v, check_property); }
static int pattern_properties(const schema_step *step, const visit *v) { return each_member(step, v, check_pattern_property); }
static int unevaluated_properties(const schema_step *step, const visit *v) { return each_member(step, v, check_unevaluated); }

// ---- arrays ----

// Nodes: the schemas of the first items.
static int first_items(const schema_step *step, const visit *v) {
    size_t position = 0;
    FOR_ITEMS(item, v->value) {
        if (position == step->node_count) break;
        if (!evaluate_part(step->nodes[position], item, position, v)) return 0;
        position++;
    }
    return 1;
}

// Values: how many items it skips. Nodes: the schema of the others.
static int later_items(const schema_step *step, const visit *v) {
    size_t position = 0, skipped = (size_t)argument(step, 0)->integer;
    FOR_ITEMS(item, v->value) {
        if (position >= skipped && !evaluate_part(step->nodes[0], item, position, v)) return 0;
        position++;
    }
    return 1;
}

// Values: the least number of matching items, and optionally the most. Details: their number.
static int contains(const schema_step *step, const visit *v) {
    int has_most = step->values->count > 1;
    size_t position = 0;
    int64_t count = 0;
    FOR_ITEMS(item, v->value) {
        if (count >= limit(step) && !has_most && v->seen == NO_MARKS) break;
        if (apply_to_part(step->nodes[0], item, v)) {
            count++;
            mark(v, position);
        }
        position++;
    }
    if (count >= limit(step) && (!has_most || count <= json_number(argument(step, 1)))) return 1;
    return fail_with(step, v, count, -1);
}

// The same, but the matching items do not count as evaluated.
static int contains_unmarked(const schema_step *step, const visit *outer) {
    visit v = *outer;
    v.seen = NO_MARKS;
    return contains(step, &v);
}

static int unevaluated_items(const schema_step *step, const visit *v) {
    size_t position = 0;
    FOR_ITEMS(item, v->value) {
        if (!*marks_at(v->L, v->seen + position) && !evaluate_part(step->nodes[0], item, position, v)) return 0;
        position++;
    }
    return 1;
}

// ---- the entry points ----

schema_operation *schema_find_operation(const char *name) {
#define OPERATION(function) {#function, function}
    static const struct {
        const char *name;
        schema_operation *function;
    } operations[] = {
        OPERATION(never),       OPERATION(whole),       OPERATION(one_of_values), OPERATION(ask_lua),
        OPERATION(at_least),    OPERATION(at_most),     OPERATION(above),         OPERATION(below),
        OPERATION(pattern),     OPERATION(unique),      OPERATION(required),      OPERATION(required_with),
        OPERATION(reference),   OPERATION(all_of),      OPERATION(any_of),        OPERATION(one_of),
        OPERATION(none_of),     OPERATION(branch),      OPERATION(schema_with),   OPERATION(names),
        OPERATION(properties),  OPERATION(first_items), OPERATION(later_items),   OPERATION(contains),
        OPERATION(pattern_properties), OPERATION(unevaluated_properties), OPERATION(unevaluated_items),
        OPERATION(one_of_sorted), OPERATION(contains_unmarked),
    };
    for (size_t i = 0; i < sizeof operations / sizeof *operations; i++)
        if (strcmp(operations[i].name, name) == 0) return operations[i].function;
    return NULL;
}

// Pushes the names and the positions that lead from the document to a node. Returns whether that node is a name.
static int push_path(lua_State *L, const json_node *at, const json_node *target) {
    lua_newtable(L);
    for (lua_Integer length = 1; at != target; length++) {
        int is_object = at->type == JSON_OBJECT;
        const json_node *part = at + 1;
        lua_Integer position = 0;
        for (; json_after(part + is_object) <= target; position++) part = json_after(part + is_object);
        if (is_object) lua_pushlstring(L, part->text, part->count);
        else lua_pushinteger(L, position);
        lua_rawseti(L, -2, length);
        if (is_object && part == target) return 1;
        at = part + is_object;
    }
    return 0;
}

int schema_evaluate(lua_State *L, const schema_node *root, int steps, const json_node *document) {
    failure failed;
    scope outermost = {root->resource, NULL, 0};
    vm_of(L)->marks.count = 0;
    if (apply(root, &(visit){L, steps, 0, document, NO_MARKS, &outermost, &failed})) return 0;
    lua_rawgeti(L, steps, failed.step->number);
    int is_name = push_path(L, document, failed.value);
    if (failed.missing) {
        lua_pushlstring(L, failed.missing->text, failed.missing->count);
        lua_rawseti(L, -2, (lua_Integer)lua_rawlen(L, -2) + 1);
    }
    lua_pushboolean(L, is_name);
    lua_pushinteger(L, failed.value->type);
    lua_pushinteger(L, failed.details[0]);
    lua_pushinteger(L, failed.details[1]);
    return 6;
}
