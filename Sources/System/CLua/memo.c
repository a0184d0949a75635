// Caches decisions of hooks that depend on nothing but their arguments (hook.pure).
//
// While such a hook runs, its queries about the request and the caller are recorded with their results. If it allows
// the request, the list is kept. A later request with the same results for the same queries would take the same path
// through the script, so it needs no call.
#include "internal.h"

#include <stdlib.h>
#include <string.h>

enum {
    // Lists of one hook. Beyond that, the oldest is replaced.
    MAX_LISTS = 16,
    MAX_QUESTIONS = 512,
    MAX_LIST_BYTES = 16 << 10,
    // A hook with hardly any cache hits is no longer cached.
    PATIENCE = 256,
};

enum { ASK_FIELD = 0, ASK_COUNT, ASK_WITHIN, ASK_TOUCHES, ASK_LONGER, ASK_CALLER };

typedef struct {
    uint8_t ask;
    int32_t kind;
    int32_t number;
    int32_t code;
    int64_t limits[2];
    // The argument of the query, or the text of its result: a part of the list's bytes.
    uint32_t start;
    uint32_t count;
    int64_t answer;
} question;

typedef struct {
    buffer questions;
    buffer bytes;
} list;

struct memo {
    int32_t phase;
    // The list that the running call writes; used only if `is_open`.
    int is_open;
    list open;
    list kept[MAX_LISTS];
    int count;
    int next;
    int64_t credit;
};

static question *questions_of(const list *l) { return (question *)(void *)l->questions.bytes; }
static size_t length_of(const list *l) { return l->questions.count / sizeof(question); }

static memo *memo_of(const moonraft_vm *vm, int phase) {
    for (int i = 0; i < MAX_PURE; i++)
        if (vm->memos[i] && vm->memos[i]->phase == phase) return vm->memos[i];
    return NULL;
}

void moonraft_vm_remember(moonraft_vm *vm, int32_t phase) {
    for (int i = 0; i < MAX_PURE && !memo_of(vm, phase); i++) {
        if (vm->memos[i]) continue;
        vm->memos[i] = calloc(1, sizeof(memo));
        if (!vm->memos[i]) return;
        vm->memos[i]->phase = phase;
        vm->memos[i]->credit = PATIENCE;
    }
}

static void free_list(list *l) {
    buffer_free(&l->questions);
    buffer_free(&l->bytes);
}

void memo_free(memo *m) {
    if (!m) return;
    free_list(&m->open);
    for (int i = 0; i < m->count; i++) free_list(&m->kept[i]);
    free(m);
}

// ---- recording ----

void memo_begin(moonraft_vm *vm) {
    memo *m = memo_of(vm, vm->phase);
    vm->noting = m && m->credit > 0 ? m : NULL;
    if (!vm->noting) return;
    m->is_open = 1;
    m->open.questions.count = m->open.bytes.count = 0;
}

void memo_spoil(moonraft_vm *vm) { vm->noting = NULL; }

// Appends a query, unless the hook has made it before.
static void note(moonraft_vm *vm, question q, const void *bytes, size_t count) {
    list *l = &vm->noting->open;
    for (size_t i = 0; i < length_of(l); i++) {
        const question *old = &questions_of(l)[i];
        if (old->ask == q.ask && old->kind == q.kind && old->number == q.number && old->code == q.code
            && old->limits[0] == q.limits[0] && old->limits[1] == q.limits[1] && old->count == count
            && (!count || memcmp(l->bytes.bytes + old->start, bytes, count) == 0))
            return;
    }
    q.start = (uint32_t)l->bytes.count;
    q.count = (uint32_t)count;
    if (length_of(l) >= MAX_QUESTIONS || l->bytes.count + count > MAX_LIST_BYTES
        || !buffer_append(&l->questions, &q, sizeof q) || !buffer_append(&l->bytes, bytes, count))
        memo_spoil(vm);
}

void memo_field(moonraft_vm *vm, const handle *h, int code) {
    answer a;
    if (!object_answer(vm->view, h->kind, h->number, code, &a)) return memo_spoil(vm);
    question q = {
        .ask = ASK_FIELD, .kind = h->kind, .number = h->number, .code = code, .limits = {a.type}, .answer = a.integer,
    };
    note(vm, q, a.bytes, a.count);
}

void memo_count(moonraft_vm *vm) {
    note(vm, (question){.ask = ASK_COUNT, .answer = vm->view->op_count}, NULL, 0);
}

void memo_range(moonraft_vm *vm, int number, int is_within, const void *prefix, size_t count, int result) {
    question q = {.ask = is_within ? ASK_WITHIN : ASK_TOUCHES, .number = number, .answer = result};
    note(vm, q, prefix, count);
}

void memo_longer(moonraft_vm *vm, int number, int64_t key, int64_t value, int result) {
    note(vm, (question){.ask = ASK_LONGER, .number = number, .limits = {key, value}, .answer = result}, NULL, 0);
}

// The user and the roles as one text. No name has a byte 0xff, because they are UTF-8.
void memo_caller(moonraft_vm *vm) {
    const moonraft_view *view = vm->view;
    buffer *b = &vm->scratch;
    b->count = 0;
    slice user = view->texts[MOONRAFT_TEXT_USER];
    int done = buffer_append(b, view_at(view, user), user.count);
    for (int i = 0; i < view->role_count; i++)
        done = done && buffer_byte(b, 0xFF) && buffer_append(b, view_at(view, view->roles[i]), view->roles[i].count);
    if (!done) return memo_spoil(vm);
    note(vm, (question){.ask = ASK_CALLER}, b->bytes, b->count);
}

void memo_end(moonraft_vm *vm, int agreed) {
    memo *m = vm->noting;
    vm->noting = NULL;
    if (!m || !agreed) return;
    list *place = &m->kept[m->next];
    list old = *place;
    *place = m->open;
    m->open = old;
    if (m->count < MAX_LISTS) m->count++;
    m->next = (m->next + 1) % MAX_LISTS;
}

// ---- lookup ----

static int is_caller(const moonraft_view *view, const uint8_t *text, size_t count) {
    slice user = view->texts[MOONRAFT_TEXT_USER];
    if (count < user.count || memcmp(text, view_at(view, user), user.count) != 0) return 0;
    size_t at = user.count;
    for (int i = 0; i < view->role_count; i++) {
        slice role = view->roles[i];
        if (count - at < role.count + 1 || text[at] != 0xFF) return 0;
        if (memcmp(text + at + 1, view_at(view, role), role.count) != 0) return 0;
        at += role.count + 1;
    }
    return at == count;
}

static int holds(const moonraft_view *view, const question *q, const uint8_t *bytes) {
    answer a;
    switch (q->ask) {
    case ASK_FIELD:
        return object_answer(view, q->kind, q->number, q->code, &a) && a.type == q->limits[0]
            && a.integer == q->answer && a.count == q->count && (!a.count || memcmp(a.bytes, bytes, a.count) == 0);
    case ASK_COUNT: return view->op_count == q->answer;
    case ASK_CALLER: return is_caller(view, bytes, q->count);
    default: break;
    }
    if (q->number >= view->op_count) return 0;
    const view_op *op = &view->ops[q->number];
    if (q->ask == ASK_LONGER) return op_excess(op, q->limits[0], q->limits[1]) == q->answer;
    int result = (q->ask == ASK_WITHIN ? range_within : range_touches)(
        view_at(view, op->key), op->key.count, view_at(view, op->range_end), op->range_end.count, bytes, q->count);
    return result == q->answer;
}

static int fits(const moonraft_view *view, const list *l) {
    const question *q = questions_of(l);
    for (size_t i = 0, count = length_of(l); i < count; i++)
        if (!holds(view, &q[i], l->bytes.bytes + q[i].start)) return 0;
    return 1;
}

int32_t moonraft_vm_look_up_cache(moonraft_vm *vm, int32_t phase, const moonraft_view *view) {
    memo *m = memo_of(vm, phase);
    if (!m || m->credit <= 0) return 0;
    for (int i = 0; i < m->count; i++) {
        if (!fits(view, &m->kept[i])) continue;
        if (m->credit < 64 * PATIENCE) m->credit++;
        if (i > 0) {
            // Most requests are like the last ones.
            list first = m->kept[i];
            m->kept[i] = m->kept[i - 1];
            m->kept[i - 1] = first;
        }
        return 1;
    }
    m->credit--;
    return 0;
}
