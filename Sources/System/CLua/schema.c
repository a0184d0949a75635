// json.schema. The compiler is the Lua code in schema/. It runs in the sandbox, so the budget of a hook meters it like
// the plugin's own code. A VM loads it with the first call. This file turns its result into a program for schema_evaluate.c.
//
// We know no library for JSON Schema 2020-12 that a budget can stop, and Debian's valijson ends at draft 7.
#include "schema_program.h"

// `#embed` is from C23, and the compiler knows it in every mode.
#pragma clang diagnostic ignored "-Wc23-extensions"

static const uint8_t values[] = {
#embed "schema/values.lua"
};
static const uint8_t uri[] = {
#embed "schema/uri.lua"
};
static const uint8_t patterns[] = {
#embed "schema/patterns.lua"
};
static const uint8_t formats[] = {
#embed "schema/formats.lua"
};
static const uint8_t evaluation[] = {
#embed "schema/evaluation.lua"
};
static const uint8_t assertions[] = {
#embed "schema/assertions.lua"
};
static const uint8_t applicators[] = {
#embed "schema/applicators.lua"
};
static const uint8_t metaschema[] = {
#embed "schema/metaschema.lua"
};
static const uint8_t dialects[] = {
#embed "schema/dialects.lua"
};
static const uint8_t compiler[] = {
#embed "schema/compiler.lua"
};
static const uint8_t api[] = {
#embed "schema/api.lua"
};

// Each module gets a table of the modules above it as its argument.
#define MODULE(name) {#name, "=json.schema/" #name, name, sizeof name}
static const struct {
    const char *name;
    const char *chunk;
    const uint8_t *bytes;
    size_t count;
} modules[] = {
    MODULE(values),      MODULE(uri),        MODULE(patterns), MODULE(formats),  MODULE(evaluation), MODULE(assertions),
    MODULE(applicators), MODULE(metaschema), MODULE(dialects), MODULE(compiler), MODULE(api),
};

static const char key_schema = 0;

// ---- assembling ----

// The arguments of `assemble`, the table that keeps the program's memory, and the program.
enum { NODES = 1, STEPS, BLOCKS, PROGRAM };

static void *allocate(lua_State *L, size_t count, size_t size) {
    vm_charge(L, 4 + count);
    void *block = lua_newuserdatauv(L, count * size, 0);
    lua_rawseti(L, BLOCKS, (lua_Integer)lua_rawlen(L, BLOCKS) + 1);
    return block;
}

// A field of the table on top of the stack; 0 if it is nil.
static lua_Integer integer_field(lua_State *L, const char *name) {
    lua_getfield(L, -1, name);
    lua_Integer value = lua_tointeger(L, -1);
    lua_pop(L, 1);
    return value;
}

// Pushes a field of the table on top of the stack, and returns its length; 0 if it is nil.
static size_t push_list(lua_State *L, const char *name) {
    lua_getfield(L, -1, name);
    return lua_rawlen(L, -1);
}

static const json_node *assemble_values(lua_State *L) {
    static const json_node none = {JSON_ARRAY, 0, .size = 1};
    const json_node *values = &none;
    if (push_list(L, "values")) {
        const json_node *tree = json_tree_of(L, -1);
        if (!tree) schema_abort(L, "the schema is nested too deep");
        values = memcpy(allocate(L, tree->size, sizeof *tree), tree, tree->size * sizeof *tree);
    }
    lua_pop(L, 1);
    return values;
}

// The table of the step is on top of the stack.
static schema_step assemble_step(lua_State *L, const schema_node *nodes) {
    schema_step step = {.types = (uint32_t)integer_field(L, "types"), .values = assemble_values(L)};
    lua_getfield(L, -1, "operation");
    step.passes = schema_find_operation(lua_tostring(L, -1));
    if (!step.passes) luaL_error(L, "there is no operation %s", lua_tostring(L, -1));
    lua_pop(L, 1);
    if ((step.node_count = push_list(L, "nodes"))) step.nodes = allocate(L, step.node_count, sizeof *step.nodes);
    for (size_t i = 0; i < step.node_count; i++, lua_pop(L, 1))
        step.nodes[i] = lua_rawgeti(L, -1, (lua_Integer)i + 1) == LUA_TTABLE ? nodes + integer_field(L, "number") - 1 : NULL;
    lua_pop(L, 1);
    if ((step.expression_count = push_list(L, "expressions")))
        step.expressions = allocate(L, step.expression_count, sizeof *step.expressions);
    for (size_t i = 0; i < step.expression_count; i++, lua_pop(L, 1)) {
        lua_rawgeti(L, -1, (lua_Integer)i + 1);
        step.expressions[i] = lua_touserdata(L, -1);
    }
    lua_pop(L, 1);
    step.number = (int)lua_rawlen(L, STEPS) + 1;
    lua_pushvalue(L, -1);
    lua_rawseti(L, STEPS, step.number);
    return step;
}

// assemble(nodes): the program of the nodes that evaluation.lua describes. The first is the root. The program refers to
// the strings and the expressions of the steps, so it keeps their tables.
static int native_assemble(lua_State *L) {
    lua_settop(L, NODES);
    lua_newtable(L);
    lua_newtable(L);
    size_t count = lua_rawlen(L, NODES);
    schema_node *nodes = lua_newuserdatauv(L, count * sizeof *nodes, 3);
    for (int kept = NODES; kept <= BLOCKS; kept++) {
        lua_pushvalue(L, kept);
        lua_setiuservalue(L, PROGRAM, kept);
    }
    for (size_t i = 0; i < count; i++, lua_settop(L, PROGRAM)) {
        lua_rawgeti(L, NODES, (lua_Integer)i + 1);
        size_t step_count = lua_rawlen(L, -1);
        schema_step *steps = allocate(L, step_count, sizeof *steps);
        for (size_t j = 0; j < step_count; j++, lua_pop(L, 1)) {
            vm_charge(L, 20);
            lua_rawgeti(L, -1, (lua_Integer)j + 1);
            steps[j] = assemble_step(L, nodes);
        }
        nodes[i] = (schema_node){.collects = (uint32_t)integer_field(L, "collects"), .steps = steps, .step_count = step_count};
        nodes[i].has_id = lua_getfield(L, -1, "has_id") != LUA_TNIL;
        lua_getfield(L, -2, "resource");
        nodes[i].resource = lua_topointer(L, -1);
    }
    return 1;
}

// ---- checking ----

static int evaluate(lua_State *L, const json_node *document) {
    lua_getiuservalue(L, 1, STEPS);
    return schema_evaluate(L, lua_touserdata(L, 1), lua_gettop(L), document);
}

// check_text(program, text) and check_value(program, value) return what schema_evaluate does.
static int native_check_text(lua_State *L) {
    const json_node *document = json_parse(L, 2);
    if (!document) return schema_abort(L, json_push_problem(L));
    return evaluate(L, document);
}

static int native_check_value(lua_State *L) {
    const json_node *document = json_tree_of(L, 2);
    if (!document) return schema_abort(L, lua_pushfstring(L, "the document is nested more than %d levels", MAX_JSON_DEPTH));
    return evaluate(L, document);
}

// ---- loading ----

static void push_types(lua_State *L) {
    static const struct {
        const char *name;
        int types;
    } kinds[] = {
        {"null", JSON_NULL},     {"boolean", JSON_BOOLEAN}, {"integer", JSON_INTEGER}, {"number", JSON_NUMBER},
        {"string", JSON_STRING}, {"array", JSON_ARRAY},     {"object", JSON_OBJECT},   {"any", JSON_OTHER - 1},
    };
    lua_newtable(L);
    for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++) {
        lua_pushinteger(L, kinds[i].types);
        lua_setfield(L, -2, kinds[i].name);
    }
}

// Pushes a copy of the globals, with the libraries behind their read-only fronts. `rawset` can change those fronts, and
// the evaluator trusts the modules: it does not check its program, and a script that ran during a check could free the tree.
static void push_private_globals(lua_State *L) {
    lua_newtable(L);
    int globals = lua_gettop(L);
    lua_rawgetp(L, LUA_REGISTRYINDEX, &key_env);
    luaL_getmetafield(L, -1, "__index");
    for (lua_pushnil(L); table_next(L, globals + 2); lua_settop(L, globals + 3)) {
        lua_pushvalue(L, -2);
        if (!lua_istable(L, -2) || luaL_getmetafield(L, -2, "__index") == LUA_TNIL) lua_pushvalue(L, -2);
        lua_rawset(L, globals);
    }
    lua_settop(L, globals);
}

// Pushes the result of the last module.
static void load_modules(lua_State *L) {
    static const luaL_Reg natives[] = {
        {"assemble", native_assemble}, {"check_text", native_check_text}, {"check_value", native_check_value}, {NULL, NULL},
    };
    push_private_globals(L);
    int globals = lua_gettop(L);
    lua_newtable(L);
    luaL_newlib(L, natives);
    push_types(L);
    lua_setfield(L, -2, "types");
    lua_setfield(L, -2, "native");
    for (size_t i = 0; i < sizeof modules / sizeof *modules; i++) {
        vm_load_text(L, modules[i].chunk, modules[i].bytes, modules[i].count);
        lua_pushvalue(L, globals);
        lua_setupvalue(L, -2, 1);
        lua_pushvalue(L, -2);
        lua_call(L, 1, 1);
        lua_setfield(L, -2, modules[i].name);
    }
    lua_getfield(L, -1, "api");
    lua_replace(L, globals);
    lua_settop(L, globals);
}

int json_schema(lua_State *L) {
    int type = lua_type(L, 1);
    luaL_argexpected(L, type == LUA_TSTRING || type == LUA_TTABLE || type == LUA_TBOOLEAN, 1, "string or table");
    if (!lua_isnoneornil(L, 2)) luaL_checktype(L, 2, LUA_TTABLE);
    lua_settop(L, 2);
    if (lua_rawgetp(L, LUA_REGISTRYINDEX, &key_schema) == LUA_TNIL) {
        lua_pop(L, 1);
        load_modules(L);
        lua_pushvalue(L, -1);
        lua_rawsetp(L, LUA_REGISTRYINDEX, &key_schema);
    }
    lua_insert(L, 1);
    lua_call(L, 2, LUA_MULTRET);
    return lua_gettop(L);
}
