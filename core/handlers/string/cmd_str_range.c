/* cmd_str_range.c: STRLEN, APPEND, SETRANGE and GETRANGE.
 *
 * Clients may send any 64-bit offset, so offsets are clamped or checked before any arithmetic. As in Redis,
 * modifying an int or embstr value changes its OBJECT ENCODING to raw. */
#include "core/base/min_max.h"
#include "core/handlers/cmd_memory.h"
#include "core/handlers/opts.h"

/* STRLEN key */
void cmd_strlen(struct exec *x) {
    struct key_view kv;
    if (!key_open_read(x, x->argv[1], &kv))
        resp_int(x->out, 0);
    else if (key_check_type(&kv, VALUE_STRING))
        resp_int(x->out, (int64_t)str_len(kv.entry));
}

/* APPEND key value */
void cmd_append(struct exec *x) {
    struct key_view kv;
    struct bytes tail = x->argv[2];
    if (!key_open_write(x, x->argv[1], &kv)) {
        if (!cmd_str_store(&kv, tail, ENTRY_NO_EXPIRE))
            return;
    } else {
        if (!key_check_type(&kv, VALUE_STRING) || !cmd_str_fits(x, str_len(kv.entry), tail.len) ||
            !cmd_str_swap(&kv, str_append(kv.entry, tail)))
            return;
    }
    resp_int(x->out, (int64_t)str_len(kv.entry));
    effect_put_verbatim(&kv);
    exec_event(&kv, EVENT_STRING, "append");
}

/* SETRANGE key offset value */
void cmd_setrange(struct exec *x) {
    struct key_view kv;
    struct bytes patch = x->argv[3];
    int64_t offset;
    if (!cmd_arg_int(x, 2, &offset))
        return;
    if (offset < 0) {
        resp_err(x->out, REPLY_ERR_OFFSET_RANGE);
        return;
    }
    bool exists = key_open_write(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_STRING))
        return;
    if (patch.len == 0) {
        resp_int(x->out, exists ? (int64_t)str_len(kv.entry) : 0);
        return;
    }
    /* Only the padding is compared with maxmemory. The client has sent the patch, as it sends the value of a SET. */
    if (!cmd_str_fits(x, (uint64_t)offset, patch.len) || !cmd_memory_may_resize(&kv, (uint64_t)offset))
        return;
    char *text = cmd_str_extend(&kv, (size_t)offset + patch.len);
    if (text == NULL)
        return;
    str_prepare_write(kv.entry, (size_t)offset, patch.len);
    memcpy(text + offset, patch.ptr, patch.len);
    resp_int(x->out, (int64_t)str_len(kv.entry));
    effect_put_verbatim(&kv);
    exec_event(&kv, EVENT_STRING, "setrange");
}

/* GETRANGE key start end, SUBSTR key start end */
void cmd_getrange(struct exec *x) {
    struct key_view kv;
    int64_t start;
    int64_t end;
    if (!cmd_arg_int(x, 2, &start) || !cmd_arg_int(x, 3, &end))
        return;
    if (!key_open_read(x, x->argv[1], &kv)) {
        resp_bulk(x->out, BYTES_NONE);
        return;
    }
    if (!key_check_type(&kv, VALUE_STRING))
        return;
    char scratch[NUM_INT_TEXT_MAX];
    struct bytes value = str_view(kv.entry, scratch);
    int64_t len = (int64_t)value.len;
    bool is_backwards = start < 0 && end < 0 && start > end;
    if (start < 0)
        start = start < -len ? 0 : start + len;
    if (end < 0)
        end = end < -len ? 0 : end + len;
    end = MIN_OF(end, len - 1);
    if (is_backwards || start > end)
        resp_bulk(x->out, BYTES_NONE);
    else
        cmd_reply_substr(x, kv.entry, bytes_of(value.ptr + start, (size_t)(end - start + 1)));
}
