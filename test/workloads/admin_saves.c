/* admin_saves.c: a snapshot holds the writes before SAVE or BGSAVE in its pipeline, and none of those after it.
 *
 * Client 0 writes a numbered mark on each side of the command and then searches the file, where short strings are not
 * compressed. The others keep its keys locked. */
#include "test/workloads/traffic.h"

#include <limits.h>
#include <string.h>

enum { FILE_BYTES_MAX = 1 << 16, MARK_MAX = 32 };

struct saves {
    char path[PATH_MAX];
    long number;
    bool is_saving;
};

static void on_path_part(struct traffic_client *client, const struct traffic_call *call) {
    struct saves *saves = client->round->shared;
    size_t len = strlen(saves->path);
    int skipped = 0;
    (void)!sscanf(call->reply, "%*s %*s %*s %*s %n", &skipped);
    snprintf(saves->path + len, sizeof saves->path - len, "%s%s", len ? "/" : "", call->reply + skipped);
}

static void saves_setup(struct traffic_client *client) {
    if (client->step != 0)
        return;
    traffic_add(client, TRAFFIC_OK, "FLUSHALL");
    traffic_add(client, TRAFFIC_NO_ERROR, "CONFIG GET dir")->on_reply = on_path_part;
    traffic_add(client, TRAFFIC_NO_ERROR, "CONFIG GET dbfilename")->on_reply = on_path_part;
}

static unsigned count_marks(const char *data, size_t len, const char *side, long number) {
    char mark[MARK_MAX];
    size_t mark_len = (size_t)snprintf(mark, sizeof mark, "%s-%ld.", side, number);
    unsigned count = 0;
    for (const char *at = data; (at = memmem(at, len - (size_t)(at - data), mark, mark_len)) != NULL; at++)
        count++;
    return count;
}

static void on_progress(struct traffic_client *client, const struct traffic_call *call) {
    struct saves *saves = client->round->shared;
    char data[FILE_BYTES_MAX];
    saves->is_saving = traffic_number(client, call, "rdb_bgsave_in_progress:") != 0;
    if (saves->is_saving)
        return;
    FILE *file = fopen(saves->path, "rbe");
    size_t len = file ? fread(data, 1, sizeof data, file) : 0;
    if (file)
        fclose(file);
    unsigned before = count_marks(data, len, "before", saves->number);
    unsigned after = count_marks(data, len, "after", saves->number);
    if (before != 2 || after != 0)
        traffic_fail(client, "%s has %u of 2 earlier writes and %u later ones", saves->path, before, after);
}

/* The command is refused while another snapshot or a rewrite runs. */
static void on_save(struct traffic_client *client, const struct traffic_call *call) {
    struct saves *saves = client->round->shared;
    saves->is_saving = call->reply[0] == '+';
}

static void saves_request(struct traffic_client *client) {
    struct saves *saves = client->round->shared;
    traffic_pick_keys(client);
    if (client->role != 0) {
        client->pipelines_left = client->round->clients[0].pipelines_left;
        traffic_add(client, TRAFFIC_NO_ERROR,
                    "EVAL \"for i = 1, 20000 do end redis.call('get', KEYS[1])\" 2 $a $b");
    } else if (saves->is_saving) {
        traffic_add(client, TRAFFIC_NO_ERROR, "INFO persistence")->on_reply = on_progress;
    } else {
        client->number = saves->number = traffic_pick(client, INT_MAX);
        traffic_add_write(client, TRAFFIC_NO_ERROR, "before-$n.");
        traffic_add(client, TRAFFIC_ANY, traffic_pick(client, 2) ? "SAVE" : "BGSAVE")->on_reply = on_save;
        traffic_add_write(client, TRAFFIC_NO_ERROR, "after-$n.");
    }
}

/* A round that left a snapshot running would have the next round's commands refused. */
static void saves_finish(struct traffic_client *client) {
    const struct saves *saves = client->round->shared;
    if (saves->is_saving)
        saves_request(client);
}

const struct traffic_workload admin_saves = {
    .name = "admin-saves",
    .shared_bytes = sizeof(struct saves),
    .clients_min = 3,
    .setup = saves_setup,
    .request = saves_request,
    .finish = saves_finish,
};
