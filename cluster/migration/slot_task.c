/* slot_task.c: text forms of a task and its slots. */
#include "cluster/migration/slot_task.h"

#include <ctype.h>
#include <stdio.h>

static const char *const state_names[] = {
    [SLOT_TASK_CONNECTING] = "connecting",
    [SLOT_TASK_ACCUMULATE_BUFFER] = "accumulate-buffer",
    [SLOT_TASK_STREAMING_BUFFER] = "streaming-buffer",
    [SLOT_TASK_WAIT_STREAM_EOF] = "wait-stream-eof",
    [SLOT_TASK_TAKEOVER] = "takeover",
    [SLOT_TASK_WAIT_RDBCHANNEL] = "wait-rdbchannel",
    [SLOT_TASK_SEND_BULK_AND_STREAM] = "send-bulk-and-stream",
    [SLOT_TASK_SEND_STREAM] = "send-stream",
    [SLOT_TASK_HANDOFF] = "handoff",
    [SLOT_TASK_STREAM_EOF] = "stream-eof",
    [SLOT_TASK_COMPLETED] = "completed",
    [SLOT_TASK_FAILED] = "failed",
    [SLOT_TASK_CANCELED] = "canceled",
};

const char *slot_task_state_name(enum slot_task_state state) {
    return state_names[state];
}

void slot_task_fail(struct slot_task *task, const char *format, ...) {
    if (slot_task_has_ended(task))
        return;
    va_list args;
    va_start(args, format);
    vsnprintf(task->last_error, sizeof task->last_error, format, args);
    va_end(args);
    for (char *c = task->last_error; *c != '\0'; c++) /* it may quote a peer, and is logged */
        if ((unsigned char)*c < ' ')
            *c = ' ';
    task->state = SLOT_TASK_FAILED;
}

struct resp_out slot_task_put_command(struct buf *out, const char *subcommand, size_t argc) {
    struct resp_out resp = resp_command(out, 3 + argc, "CLUSTER");
    resp_bulk_cstr(&resp, "SYNCSLOTS");
    resp_bulk_cstr(&resp, subcommand);
    return resp;
}

/* ---- ranges ---- */

size_t slot_task_put_ranges(const struct slot_set *slots, struct resp_out *out) {
    size_t argc = 0;
    SLOT_SET_EACH(slot, slots) {
        unsigned first = slot;
        slot = slot_set_range_last(slots, first);
        argc += 2;
        if (out != NULL) {
            resp_bulk_int(out, first);
            resp_bulk_int(out, slot);
        }
    }
    return argc;
}

static void put_ranges_text(const struct slot_set *slots, struct buf *text) {
    size_t start = text->len;
    SLOT_SET_EACH(slot, slots) {
        unsigned first = slot;
        slot = slot_set_range_last(slots, first);
        buf_printf(text, "%s%u-%u", text->len == start ? "" : " ", first, slot);
    }
}

static bool add_range(struct slot_set *slots, struct bytes first_text, struct bytes last_text,
                      char *error_out) {
    unsigned first, last;
    if (!slot_parse(first_text, &first) || !slot_parse(last_text, &last)) {
        snprintf(error_out, SLOT_TASK_ERROR_SIZE, "Invalid or out of range slot");
        return false;
    }
    if (first > last) {
        snprintf(error_out, SLOT_TASK_ERROR_SIZE, "start slot number %u is greater than end slot number %u",
                 first, last);
        return false;
    }
    for (unsigned slot = first; slot <= last; slot++) {
        if (slot_set_has(slots, slot)) {
            snprintf(error_out, SLOT_TASK_ERROR_SIZE, "Slot %u specified multiple times", slot);
            return false;
        }
        slot_set_add(slots, slot);
    }
    return true;
}

bool slot_task_parse_ranges(int argc, const struct bytes *argv, struct slot_set *slots_out, char *error_out) {
    *slots_out = (struct slot_set){0};
    for (int i = 0; i + 1 < argc; i += 2)
        if (!add_range(slots_out, argv[i], argv[i + 1], error_out))
            return false;
    return true;
}

unsigned slot_task_find_owner(const struct slot_set *slots, const struct cluster_view *view,
                              char *error_out) {
    unsigned owner = view->owner[slot_set_next(slots, 0)];
    SLOT_SET_EACH(slot, slots) {
        if (view->primary != CLUSTER_VIEW_NONE)
            snprintf(error_out, SLOT_TASK_ERROR_SIZE, "slot migration not allowed on replica.");
        else if (view->owner[slot] == CLUSTER_VIEW_NONE)
            snprintf(error_out, SLOT_TASK_ERROR_SIZE, "slot has no owner: %u", slot);
        else if (view->owner[slot] != owner)
            snprintf(error_out, SLOT_TASK_ERROR_SIZE, "slots belong to different source nodes");
        else if (view->migrating_to[slot] != CLUSTER_VIEW_NONE ||
                 view->importing_from[slot] != CLUSTER_VIEW_NONE)
            snprintf(error_out, SLOT_TASK_ERROR_SIZE,
                     "all slot states must be STABLE to start a slot migration task.");
        else
            continue;
        return CLUSTER_VIEW_NONE;
    }
    return owner;
}

/* ---- descriptions ---- */

static const char *operation_of(const struct slot_task *task) {
    return task->is_import ? "import" : "migrate";
}

void slot_task_put_status(const struct slot_task *task, struct resp_out *out) {
    struct buf ranges = {0};
    put_ranges_text(&task->slots, &ranges);
    buf_put_char(&ranges, '\0');
    const struct {
        const char *name, *text; /* NULL text: a number */
        int64_t number;
    } fields[] = {
        {"id", task->id, 0},
        {"slots", ranges.ptr, 0},
        {"source", task->source, 0},
        {"dest", task->dest, 0},
        {"operation", operation_of(task), 0},
        {"state", state_names[task->state], 0},
        {"last_error", task->last_error, 0},
        {"retries", NULL, task->retries},
        {"create_time", NULL, task->create_ms},
        {"start_time", NULL, task->start_ms},
        {"end_time", NULL, task->end_ms},
        {"write_pause_ms", NULL, task->write_pause_ms},
    };
    resp_map(out, COUNT_OF(fields));
    for (size_t i = 0; i < COUNT_OF(fields); i++) {
        resp_bulk_cstr(out, fields[i].name);
        if (fields[i].text != NULL)
            resp_bulk_cstr(out, fields[i].text);
        else
            resp_int(out, fields[i].number);
    }
    buf_deinit(&ranges);
}

void slot_task_put_announcement(const struct slot_task *task, struct buf *out) {
    struct buf text = {0};
    enum slot_task_state state = task->state == SLOT_TASK_CANCELED ? SLOT_TASK_FAILED : task->state;
    buf_printf(&text, "%s:%s:%s:%s:%s:", task->id, task->source, task->dest, operation_of(task),
               state_names[state]);
    put_ranges_text(&task->slots, &text);
    struct resp_out resp = slot_task_put_command(out, "CONF", 2);
    resp_bulk_cstr(&resp, "ASM-TASK");
    resp_bulk(&resp, buf_bytes(&text));
    buf_deinit(&text);
}

bool slot_task_parse_id(struct bytes text, char *id_out) {
    bool is_valid = text.len == SLOT_TASK_ID_CHARS;
    for (size_t i = 0; is_valid && i < text.len; i++)
        is_valid = isalnum((unsigned char)text.ptr[i]);
    if (is_valid)
        snprintf(id_out, SLOT_TASK_ID_CHARS + 1, "%.*s", SLOT_TASK_ID_CHARS, text.ptr);
    return is_valid;
}

bool slot_task_parse_announcement(struct bytes text, struct slot_task *task_out) {
    enum { ID, SOURCE, DEST, OPERATION, STATE, RANGES, FIELD_COUNT };
    struct bytes fields[FIELD_COUNT];
    for (int i = 0; i < FIELD_COUNT; i++)
        fields[i] = bytes_take_field(&text, ':');
    *task_out = (struct slot_task){.is_import = bytes_is_word(fields[OPERATION], "import")};
    for (size_t state = 0; state < COUNT_OF(state_names); state++)
        if (bytes_is_word(fields[STATE], state_names[state]))
            task_out->state = (enum slot_task_state)state;
    do {
        struct bytes last = bytes_take_field(&fields[RANGES], ' '), first = bytes_take_field(&last, '-');
        if (!add_range(&task_out->slots, first, last, task_out->last_error))
            return false;
    } while (fields[RANGES].len != 0);
    return slot_task_parse_id(fields[ID], task_out->id) &&
           slot_task_parse_id(fields[SOURCE], task_out->source) &&
           slot_task_parse_id(fields[DEST], task_out->dest);
}

bool slot_task_parse_count(struct bytes text, uint64_t *slot_out, uint64_t *keys_out) {
    return num_parse_uint(bytes_take_field(&text, ':'), slot_out) && *slot_out < KEYHASH_SLOT_COUNT &&
           num_parse_uint(bytes_take_field(&text, ':'), keys_out);
}
