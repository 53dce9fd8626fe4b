/* admin_sequence.c: every command takes effect after the earlier commands of its pipeline and before the later ones.
 *
 * Each client has its own database, user and function, and each piece of server-wide state belongs to one client. A
 * model therefore predicts every reply, while the clients compete for the shards. */
#include "test/workloads/traffic.h"

enum { PIPELINE_MAX = 6, MULTI_MAX = 3, TRACKED_KEYS = 2, ANY_ROLE = -1 };

struct model {
    unsigned keys;         /* bit i: key i exists */
    bool is_forbidden;     /* the user may not run STRLEN */
    bool was_forbidden;    /* the same, when the open MULTI began */
    long function_version; /* 0: not loaded */
    long name;
    long invalidations;
    bool has_script;
    long getrange_calls;
    bool has_intsets;
};

static void step_write(struct traffic_client *client, struct model *model) {
    traffic_add_write(client, TRAFFIC_NO_ERROR, "x");
    model->keys |= 1u << client->a | 1u << client->b;
}

static void step_delete(struct traffic_client *client, struct model *model) {
    traffic_add(client, TRAFFIC_NO_ERROR, "DEL $a $b");
    model->keys &= ~(1u << client->a | 1u << client->b);
}

static void step_move(struct traffic_client *client, struct model *model) {
    bool is_copy = traffic_pick(client, 2) == 0;
    if (!(model->keys >> client->a & 1)) {
        traffic_add(client, ":0", "COPY $a $b REPLACE");
        return;
    }
    traffic_add(client, TRAFFIC_NO_ERROR, is_copy ? "COPY $a $b REPLACE" : "RENAME $a $b");
    model->keys = (model->keys & ~((unsigned)!is_copy << client->a)) | 1u << client->b;
}

static void step_count(struct traffic_client *client, struct model *model) {
    const char *expected = model->keys ? "* db$r:keys=$n,*" : "!* db$r:*";
    bool is_info = traffic_pick(client, 4) != 0;
    client->number = __builtin_popcount(model->keys);
    traffic_add(client, is_info ? expected : ":$n", is_info ? "INFO keyspace" : "DBSIZE");
}

static void step_permit(struct traffic_client *client, struct model *model) {
    model->is_forbidden = !model->is_forbidden;
    traffic_add(client, TRAFFIC_OK, "ACL SETUSER sequence$r %cstrlen", model->is_forbidden ? '-' : '+');
}

static void step_guarded(struct traffic_client *client, struct model *model) {
    const char *expected = model->keys >> client->a & 1 ? ":1" : ":0";
    bool would_abort = client->is_in_multi && model->was_forbidden;
    if (would_abort || traffic_pick(client, 2))
        traffic_add(client, model->is_forbidden ? "-ERR *" : expected,
                    "EVAL \"return redis.call('strlen', KEYS[1])\" 2 $a $b");
    else
        traffic_add(client, model->is_forbidden ? "-NOPERM *" : expected, "STRLEN $a");
}

static void step_load_function(struct traffic_client *client, struct model *model) {
    if (model->function_version != 0 && traffic_pick(client, 2)) {
        traffic_add(client, TRAFFIC_OK, "FUNCTION DELETE sequence$r");
        model->function_version = 0;
        return;
    }
    client->number = model->function_version = 1 + traffic_pick(client, 1000);
    traffic_add(client, "* sequence$r",
                "FUNCTION LOAD REPLACE \"#!lua name=sequence$r\n"
                "redis.register_function('sequence$r', function() return $n end)\"");
}

static void step_call_function(struct traffic_client *client, struct model *model) {
    client->number = model->function_version;
    traffic_add(client, client->number ? ":$n" : "-ERR Function not found", "FCALL sequence$r %s",
                traffic_pick(client, 2) ? "1 $a" : "2 $a $b");
}

static void step_name(struct traffic_client *client, struct model *model) {
    bool is_change = model->name == 0 || traffic_pick(client, 2);
    client->number = model->name += is_change;
    if (is_change)
        traffic_add(client, TRAFFIC_OK, "CLIENT SETNAME sequence$r-$n");
    else
        traffic_add(client, "* name=sequence$r-$n *", "CLIENT LIST");
}

/* Tracking ignores the database, so the names are the client's own. */
static void step_track(struct traffic_client *client, struct model *model) {
    static const char *const writes[] = {
        "MSET $r$a x $r$b x",
        "MULTI; SET $r$a x; COPY $r$a $r$b; EXEC",
        "EVAL \"redis.call('set', KEYS[1], 1) redis.call('set', ARGV[1], 1)\" 1 $r$a $r$b",
    };
    if (client->is_in_multi)
        return;
    traffic_add(client, TRAFFIC_NO_ERROR,
                "CLIENT TRACKING ON; MGET $r$a $r$b; %s; CLIENT TRACKING OFF; DEL $r$a $r$b",
                writes[traffic_pick(client, TRAFFIC_COUNT(writes))]);
    model->invalidations += TRACKED_KEYS;
}

#define SCRIPT     "\"return 1\""
#define SCRIPT_SHA "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"

static void step_script_cache(struct traffic_client *client, struct model *model) {
    switch (traffic_pick(client, 5)) {
    case 0:
        traffic_add(client, TRAFFIC_OK, "SCRIPT FLUSH");
        model->has_script = false;
        break;
    case 1:
        traffic_add(client, TRAFFIC_NO_ERROR,
                    traffic_pick(client, 2) ? "SCRIPT LOAD " SCRIPT : "EVAL " SCRIPT " 2 $a $b");
        model->has_script = true;
        break;
    case 2: traffic_add(client, model->has_script ? "* :1" : "* :0", "SCRIPT EXISTS " SCRIPT_SHA); break;
    default:
        traffic_add(client, model->has_script ? ":1" : "-NOSCRIPT *", "EVALSHA " SCRIPT_SHA " %s",
                    traffic_pick(client, 2) ? "1 $a" : "2 $a $b");
    }
}

static void step_statistics(struct traffic_client *client, struct model *model) {
    static const char *const calls[] = {"GETRANGE $a 0 0",
                                        "EVAL \"return redis.call('getrange', KEYS[1], 0, 0)\" 2 $a $b"};
    unsigned choice = traffic_pick(client, TRAFFIC_COUNT(calls) + 2);
    client->number = model->getrange_calls;
    if (choice < TRAFFIC_COUNT(calls)) {
        traffic_add(client, TRAFFIC_NO_ERROR, "%s", calls[choice]);
        model->getrange_calls++;
    } else if (choice == TRAFFIC_COUNT(calls)) {
        traffic_add(client, client->number ? "*cmdstat_getrange:calls=$n,*" : "!*cmdstat_getrange:*",
                    "INFO commandstats");
    } else {
        traffic_add(client, TRAFFIC_OK, "CONFIG RESETSTAT");
        model->getrange_calls = 0;
    }
}

/* The encoding of a new set shows the configuration that the shard which creates it has then. */
static void step_configure(struct traffic_client *client, struct model *model) {
    if (traffic_pick(client, 2)) {
        model->has_intsets = !model->has_intsets;
        traffic_add(client, TRAFFIC_OK, "CONFIG SET set-max-intset-entries %d", model->has_intsets ? 512 : 0);
        return;
    }
    traffic_add(client, ":1", "%s",
                traffic_pick(client, 2) ? "SADD set$a 1"
                                        : "EVAL \"return redis.call('sadd', KEYS[1], 1)\" 2 set$a $b");
    traffic_add(client, model->has_intsets ? "* intset" : "* listpack|* hashtable", "OBJECT ENCODING set$a");
    traffic_add(client, ":1", "DEL set$a");
}

static const struct {
    void (*add)(struct traffic_client *client, struct model *model);
    int role; /* the client that owns the state */
    unsigned weight;
} steps[] = {
    {step_write, ANY_ROLE, 3}, {step_delete, ANY_ROLE, 2},        {step_move, ANY_ROLE, 2},
    {step_count, ANY_ROLE, 3}, {step_permit, ANY_ROLE, 1},        {step_guarded, ANY_ROLE, 2},
    {step_name, ANY_ROLE, 1},  {step_load_function, ANY_ROLE, 1}, {step_call_function, ANY_ROLE, 2},
    {step_track, ANY_ROLE, 1}, {step_script_cache, 0, 10},        {step_statistics, 1, 10},
    {step_configure, 2, 10},
};

enum { WEIGHT_MAX = 10 };

static void add_step(struct traffic_client *client) {
    unsigned i;
    do
        i = traffic_pick(client, TRAFFIC_COUNT(steps));
    while ((steps[i].role != ANY_ROLE && steps[i].role != (int)client->role) ||
           traffic_pick(client, WEIGHT_MAX) >= steps[i].weight);
    traffic_pick_keys(client);
    steps[i].add(client, client->own);
}

static void on_pipeline_end(struct traffic_client *client, const struct traffic_call *call) {
    const struct model *model = client->own;
    (void)call;
    if (client->pushes != model->invalidations)
        traffic_fail(client, "%ld invalidations instead of %ld", client->pushes, model->invalidations);
}

static void sequence_request(struct traffic_client *client) {
    struct model *model = client->own;
    if (client->step == 0) {
        traffic_add(
            client, TRAFFIC_NO_ERROR,
            "ACL SETUSER sequence$r reset on nopass ~* &* +@all; HELLO 3 AUTH sequence$r any; SELECT $r");
        return;
    }
    for (unsigned left = 1 + traffic_pick(client, PIPELINE_MAX); left > 0; left--) {
        if (traffic_pick(client, 4) != 0) {
            add_step(client);
            continue;
        }
        model->was_forbidden = model->is_forbidden;
        traffic_add(client, TRAFFIC_ANY, "MULTI");
        for (unsigned queued = 1 + traffic_pick(client, MULTI_MAX); queued > 0; queued--)
            add_step(client);
        traffic_add(client, TRAFFIC_ANY, "EXEC");
    }
    client->calls[client->call_count - 1].on_reply = on_pipeline_end;
}

static void sequence_setup(struct traffic_client *client) {
    if (client->step == 0)
        traffic_add(
            client, TRAFFIC_OK,
            "FLUSHALL; FUNCTION FLUSH; SCRIPT FLUSH; CONFIG RESETSTAT; CONFIG SET set-max-intset-entries 0");
}

static void sequence_finish(struct traffic_client *client) {
    if (client->step == 0)
        traffic_add(client, TRAFFIC_OK, "FLUSHALL; FUNCTION FLUSH; CONFIG SET set-max-intset-entries 512");
}

const struct traffic_workload admin_sequence = {
    .name = "admin-sequence",
    .client_bytes = sizeof(struct model),
    .clients_min = 3,
    .setup = sequence_setup,
    .request = sequence_request,
    .finish = sequence_finish,
};
