/* workload_registers.c: MSET writes a unique number to keys on several shards. Reads must be neither torn nor stale.
 *
 * In some seeds the keys are JSON documents, or sketches that a transaction writes and a merge reads. */
#include "test/sim/harness/harness.h"

#include "core/base/mem.h"
#include "core/types/cms/cms.h"
#include "core/types/json/json.h"
#include "core/types/tdigest/tdigest.h"

enum registers_form { REGISTERS_STRING, REGISTERS_JSON, REGISTERS_CMS, REGISTERS_TDIGEST };

enum { REGISTERS_FORM_PERIOD = 13 }; /* seeds; the simulators choose nothing else by it */

/* The interval from sending a write until it is acknowledged or observed. */
struct registers_write {
    uint64_t begun, ended; /* step numbers; ended is 0 while the outcome is unknown */
};

struct registers {
    struct registers_write *writes; /* indexed by value; [0] is the initial state */
    unsigned count, cap;
    enum registers_form form;
};

struct registers_client {
    unsigned value; /* 0: it reads */
    int single;     /* which key a GET reads; -1: MGET */
};

static void registers_begin(struct harness *h, void *shared) {
    struct registers *r = shared;
    uint64_t form = h->seed % REGISTERS_FORM_PERIOD;
    r->form = form <= REGISTERS_TDIGEST ? (enum registers_form)form : REGISTERS_STRING;
    r->count = 1;
    r->cap = 8192;
    r->writes = mem_zalloc(r->cap * sizeof *r->writes);
}

/* Fails, and changes nothing, if the key exists. The items 0 to 3 have different counters. */
static void registers_create_cms(struct client *c, const char *key) {
    client_command(c, "CMS.INITBYDIM %s 50 1", key);
}

static void registers_create_tdigest(struct client *c, const char *key) {
    client_command(c, "TDIGEST.CREATE %s", key);
}

static void registers_write_sketches(struct client *c, bool is_cms, unsigned value) {
    char key[HARNESS_KEY_MAX];
    client_command(c, "MULTI");
    for (unsigned k = 0; k < HARNESS_KEYS; k++) {
        harness_key(c->harness, "r", k, key);
        client_command(c, "DEL %s", key);
        (is_cms ? registers_create_cms : registers_create_tdigest)(c, key);
        if (is_cms)
            client_command(c, "CMS.INCRBY %s %u %u", key, k, value);
        else
            client_command(c, "TDIGEST.ADD %s %u", key, value);
    }
    client_command(c, "EXEC");
}

/* The last reply has the number of each key. */
static void registers_merge(struct client *c, bool is_cms, char keys[][HARNESS_KEY_MAX]) {
    char dest[HARNESS_KEY_MAX];
    harness_key(c->harness, "rm", c->role / 2, dest);
    for (unsigned k = 0; k <= HARNESS_KEYS; k++)
        (is_cms ? registers_create_cms : registers_create_tdigest)(c, k < HARNESS_KEYS ? keys[k] : dest);
    client_command(c, "%s %s 4 %s %s %s %s %s", is_cms ? "CMS.MERGE" : "TDIGEST.MERGE", dest, keys[0],
                   keys[1], keys[2], keys[3], is_cms ? "" : "OVERRIDE");
    client_command(c, "%s %s 0 1 2 3", is_cms ? "CMS.QUERY" : "TDIGEST.BYRANK", dest);
}

static void registers_write(struct client *c) {
    struct registers *r = c->shared;
    struct registers_client *own = c->own;
    char key[HARNESS_KEY_MAX];
    char text[512];
    bool is_json = r->form == REGISTERS_JSON;
    must(r->count < r->cap);
    own->value = r->count++;
    r->writes[own->value].begun = c->begun;
    if (r->form >= REGISTERS_CMS) {
        registers_write_sketches(c, r->form == REGISTERS_CMS, own->value);
        return;
    }
    size_t at = (size_t)snprintf(text, sizeof text, is_json ? "JSON.MSET" : "MSET");
    for (unsigned k = 0; k < HARNESS_KEYS; k++) {
        harness_key(c->harness, "r", k, key);
        at += (size_t)snprintf(text + at, sizeof text - at, " %s %s %u", key, is_json ? "$" : "", own->value);
    }
    client_command(c, "%s", text);
}

static void registers_request(struct client *c) {
    const struct registers *r = c->shared;
    struct registers_client *own = c->own;
    char keys[HARNESS_KEYS][HARNESS_KEY_MAX];
    if (c->role % 2 == 0) {
        registers_write(c);
        return;
    }
    for (unsigned k = 0; k < HARNESS_KEYS; k++)
        harness_key(c->harness, "r", k, keys[k]);
    own->single = r->form < REGISTERS_CMS && client_pick(c, 4) == 0 ? (int)client_pick(c, HARNESS_KEYS) : -1;
    if (own->single >= 0)
        client_command(c, "%s %s", r->form == REGISTERS_JSON ? "JSON.GET" : "GET", keys[own->single]);
    else if (r->form >= REGISTERS_CMS)
        registers_merge(c, r->form == REGISTERS_CMS, keys);
    else if (r->form == REGISTERS_JSON)
        client_command(c, "JSON.MGET %s %s %s %s .", keys[0], keys[1], keys[2], keys[3]);
    else
        client_command(c, "MGET %s %s %s %s", keys[0], keys[1], keys[2], keys[3]);
}

/* True if another write started after `value` completed and itself completed before step `read_begun`. */
static bool registers_is_overwritten(const struct registers *r, unsigned value, uint64_t read_begun) {
    uint64_t ended = r->writes[value].ended;
    if (value && !ended)
        return false;
    for (unsigned v = 1; v < r->count; v++) {
        const struct registers_write *other = &r->writes[v];
        if (v != value && other->ended && other->begun > ended && other->ended < read_begun)
            return true;
    }
    return false;
}

static void registers_check_read(struct client *c) {
    struct registers *r = c->shared;
    const struct registers_client *own = c->own;
    bool is_single = own->single >= 0;
    int64_t first = 0;
    for (unsigned k = 0; k < (is_single ? 1 : HARNESS_KEYS); k++) {
        struct bytes one = is_single ? client_reply(c, 0) : client_element(c, client_reply(c, c->got - 1), k);
        int64_t value = client_number(c, one);
        if (value == CLIENT_NULL)
            value = 0;
        if (k > 0 && value != first)
            harness_fail(c->harness, "a torn MGET: %.*s", (int)client_replies(c).len, client_replies(c).ptr);
        first = value;
    }
    if (first < 0 || first >= r->count) {
        harness_fail(c->harness, "a number that nobody wrote: %lld", (long long)first);
        return;
    }
    if (registers_is_overwritten(r, (unsigned)first, c->begun))
        harness_fail(c->harness, "a stale read: %lld", (long long)first);
    if (first && !r->writes[first].ended)
        r->writes[first].ended = c->harness->step; /* observed, so it has completed */
}

static void registers_check(struct client *c) {
    struct registers *r = c->shared;
    const struct registers_client *own = c->own;
    if (c->role % 2 != 0)
        registers_check_read(c);
    else if (!r->writes[own->value].ended)
        r->writes[own->value].ended = c->harness->step;
}

static void registers_free(void *shared) {
    struct registers *r = shared;
    mem_free(r->writes);
}

static int64_t registers_stored(const struct harness *h, enum registers_form form, unsigned k) {
    char key[HARNESS_KEY_MAX];
    harness_key(h, "r", k, key);
    const struct keyspace *ks = node_keyspace(&h->node, 0, bytes_cstr(key));
    const struct entry *e = keyspace_find(ks, bytes_cstr(key), keyspace_hash(ks, bytes_cstr(key)));
    if (e == NULL || form == REGISTERS_STRING)
        return harness_number(h, key, 0);
    if (form == REGISTERS_JSON)
        return json_value_int(json_doc_root(json_doc_of(e, 0)));
    if (form == REGISTERS_CMS)
        return (int64_t)((const struct cms *)entry_object(e))->total;
    const struct tdigest *t = entry_object(e);
    return t->count != 0 ? (int64_t)t->max : 0;
}

/* Checks the recovered value and marks all other writes as indeterminate. */
static void registers_crashed(struct harness *h, void *shared) {
    struct registers *r = shared;
    unsigned first = 0;
    for (unsigned k = 0; k < HARNESS_KEYS; k++) {
        unsigned value = (unsigned)registers_stored(h, r->form, k);
        if (k > 0 && value != first)
            harness_fail(h, "a torn MSET after recovery: %u %u", first, value);
        first = value;
    }
    if (first >= r->count) {
        harness_fail(h, "a number that nobody wrote after recovery: %u", first);
        return;
    }
    if (!harness_may_lose(h) && registers_is_overwritten(r, first, h->step))
        harness_fail(h, "an acknowledged write is lost: %u is there", first);
    for (unsigned v = 1; v < r->count; v++)
        r->writes[v].ended = 0;
    if (first)
        r->writes[first].ended = h->step;
}

const struct workload workload_registers = {
    .name = "registers",
    .shared_bytes = sizeof(struct registers),
    .client_bytes = sizeof(struct registers_client),
    .clients_min = 2,
    .clients_max = 5,
    .may_disconnect = true,
    .begin = registers_begin,
    .request = registers_request,
    .check = registers_check,
    .check_recovery = registers_crashed,
    .free_shared = registers_free,
};
