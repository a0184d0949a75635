#include "ccurl.h"

#include <expat.h>

#include "buffer.h"

typedef struct {
    XML_Parser parser;
    buffer text;
    void *context;
    void (*found)(void *context, const char *name, const char *text, size_t count);
} reading;

static void begin(void *data, const XML_Char *name, const XML_Char **attributes) { ((reading *)data)->text.count = 0; }

static void take_text(void *data, const XML_Char *text, int count) {
    reading *state = data;
    if (!buffer_append(&state->text, text, (size_t)count)) XML_StopParser(state->parser, XML_FALSE);
}

static void end(void *data, const XML_Char *name) {
    reading *state = data;
    state->found(state->context, name, state->text.bytes, state->text.count);
    state->text.count = 0;
}

// S3 sends no document types, and without one there are no entities to expand.
static void reject_type(void *data, const XML_Char *name, const XML_Char *system, const XML_Char *public, int has_subset) {
    XML_StopParser(((reading *)data)->parser, XML_FALSE);
}

int moonraft_xml_elements(
    const void *xml, int count, void *context, void (*found)(void *context, const char *name, const char *text, size_t count)) {
    reading state = {.parser = XML_ParserCreate(NULL), .context = context, .found = found};
    if (!state.parser) return 0;
    XML_SetUserData(state.parser, &state);
    XML_SetElementHandler(state.parser, begin, end);
    XML_SetCharacterDataHandler(state.parser, take_text);
    XML_SetStartDoctypeDeclHandler(state.parser, reject_type);
    int is_sound = XML_Parse(state.parser, xml, count, XML_TRUE) == XML_STATUS_OK;
    XML_ParserFree(state.parser);
    free(state.text.bytes);
    return is_sound;
}
