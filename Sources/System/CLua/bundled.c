// The modules that every plugin may require. They are part of the program, so a set of plugins need not bring them.
#include "internal.h"

#include <string.h>

// `#embed` is from C23, and the compiler knows it in every mode.
#pragma clang diagnostic ignored "-Wc23-extensions"

static const uint8_t init[] = {
#embed "formats/init.lua"
};
static const uint8_t elasticsearch[] = {
#embed "formats/elasticsearch.lua"
};
static const uint8_t fluentd[] = {
#embed "formats/fluentd.lua"
};
static const uint8_t json[] = {
#embed "formats/json.lua"
};
static const uint8_t jsonl[] = {
#embed "formats/jsonl.lua"
};
static const uint8_t loki[] = {
#embed "formats/loki.lua"
};
static const uint8_t otlp[] = {
#embed "formats/otlp.lua"
};
static const uint8_t splunk[] = {
#embed "formats/splunk.lua"
};

#define FORMAT(name) {"moonraft.formats." #name, "@formats/" #name ".lua", name, sizeof name}
static const source modules[] = {
    {"moonraft.formats", "@formats/init.lua", init, sizeof init},
    FORMAT(elasticsearch),
    FORMAT(fluentd),
    FORMAT(json),
    FORMAT(jsonl),
    FORMAT(loki),
    FORMAT(otlp),
    FORMAT(splunk),
};
enum { MODULES = sizeof modules / sizeof *modules };

const source *bundled_find(const char *module) {
    for (int i = 0; i < MODULES; i++)
        if (strcmp(modules[i].module, module) == 0) return &modules[i];
    return NULL;
}

const char *moonraft_bundled_module(int32_t index) {
    return index >= 0 && index < MODULES ? modules[index].module : NULL;
}
