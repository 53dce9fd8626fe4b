/* cmd_stream_idmp.c: idempotent producers: XCFGSET, XIDMPRECORD, and helpers for XADD IDMP.
 *
 * A message with an idempotent ID (iid) is propagated as a plain XADD followed by an XIDMPRECORD that records the
 * iid. A duplicate message is neither added nor propagated. */
#include "core/types/stream/cmd_stream.h"
#include "core/types/stream/stream_idmp.h"

#define XXH_INLINE_ALL
#include <endian.h>
#include <xxhash.h>

/* ---- XADD ---- */

static XXH128_hash_t hash_pair(struct bytes field, struct bytes value) {
    XXH3_state_t state;
    uint64_t field_len = htole64(field.len);
    XXH3_INITSTATE(&state);
    XXH3_128bits_reset(&state);
    XXH3_128bits_update(&state, field.ptr, field.len);
    XXH3_128bits_update(&state, &field_len, sizeof field_len);
    XXH3_128bits_update(&state, value.ptr, value.len);
    return XXH3_128bits_digest(&state);
}

static uint64_t rotate_left(uint64_t word) {
    return word << 1 | word >> 63;
}

/* The digest does not depend on the order of the pairs. It equals the iid in a DUMP by Redis 8.8, so that a retry is
 * still recognized after a migration or failover. */
struct bytes cmd_stream_content_iid(const struct bytes *pairs, size_t count,
                                    char scratch[CMD_STREAM_IID_BYTES]) {
    uint64_t sum[2] = {0, 0};
    uint64_t parity[2] = {0, 0};
    for (size_t i = 0; i < count; i += 2) {
        XXH128_hash_t hash = hash_pair(pairs[i], pairs[i + 1]);
        sum[0] += hash.low64;
        sum[1] += hash.high64;
        parity[0] ^= hash.low64;
        parity[1] ^= hash.high64;
    }
    uint64_t iid[2] = {htole64(sum[0] ^ rotate_left(parity[1])), htole64(sum[1] ^ rotate_left(parity[0]))};
    memcpy(scratch, iid, sizeof iid);
    return bytes_of(scratch, CMD_STREAM_IID_BYTES);
}

void cmd_stream_effect_record(struct key_view *kv, struct bytes producer, struct bytes iid,
                              struct stream_id id) {
    char text[STREAM_ID_TEXT_MAX];
    struct bytes argv[5] = {BYTES_LIT("XIDMPRECORD"), kv->key, producer, iid,
                            bytes_of(text, stream_id_text(id, text))};
    effect_put(kv, 5, argv);
}

/* ---- XCFGSET ---- */

struct idmp_config {
    int64_t duration_s; /* 0: not given */
    int64_t max_size;
};

/* Parses the value of the option at argv[i] into *value, which is 0 until then. */
static bool read_setting(struct exec *x, int i, const char *name, int64_t max, const char *unit,
                         int64_t *value) {
    if (*value != 0) {
        resp_errorf(x->out, "ERR %s specified multiple times", name);
        return false;
    }
    if (!cmd_arg_int(x, i + 1, value))
        return false;
    if (*value >= 1 && *value <= max)
        return true;
    resp_errorf(x->out, "ERR %s must be between 1 and %lld %s", name, (long long)max, unit);
    return false;
}

static bool read_config(struct exec *x, struct idmp_config *args) {
    *args = (struct idmp_config){0, 0};
    for (int i = 2; i < x->argc; i += 2) {
        bool has_value = i + 1 < x->argc;
        bool ok = false;
        if (has_value && bytes_is_word(x->argv[i], "idmp-duration"))
            ok =
                read_setting(x, i, "IDMP-DURATION", STREAM_IDMP_DURATION_S_MAX, "seconds", &args->duration_s);
        else if (has_value && bytes_is_word(x->argv[i], "idmp-maxsize"))
            ok = read_setting(x, i, "IDMP-MAXSIZE", STREAM_IDMP_MAX_SIZE_MAX, "entries", &args->max_size);
        else
            resp_err(x->out, REPLY_ERR_SYNTAX);
        if (!ok)
            return false;
    }
    return x->argc > 2 || cmd_stream_fail(x, "ERR At least one parameter must be specified");
}

/* XCFGSET key [IDMP-DURATION seconds] [IDMP-MAXSIZE count] */
void cmd_xcfgset(struct exec *x) {
    struct idmp_config args;
    struct key_view kv;
    if (!key_open_write(x, x->argv[1], &kv)) {
        resp_err(x->out, REPLY_ERR_NO_KEY);
        return;
    }
    if (!key_check_type(&kv, VALUE_STREAM) || !read_config(x, &args))
        return;
    struct stream *s = cmd_stream(&kv);
    int64_t duration_s = s->idmp == NULL ? STREAM_IDMP_DURATION_S : s->idmp->duration_s;
    uint64_t max_size = s->idmp == NULL ? STREAM_IDMP_MAX_SIZE : s->idmp->max_size;
    stream_idmp_configure(s, args.duration_s == 0 ? duration_s : args.duration_s,
                          args.max_size == 0 ? max_size : (uint64_t)args.max_size);
    cmd_stream_changed(&kv);
    kv.is_metadata_only = true;
    effect_put_verbatim(&kv);
    resp_ok(x->out);
}

/* ---- XIDMPRECORD ---- */

/* XIDMPRECORD key producer iid id */
void cmd_xidmprecord(struct exec *x) {
    struct key_view kv;
    struct stream_id id;
    struct stream_id known;
    if (!cmd_stream_arg_id(x, 4, 0, &id))
        return;
    if (x->argv[2].len == 0 || x->argv[3].len == 0) {
        resp_errorf(x->out, "ERR %s ID must be non-empty", x->argv[2].len == 0 ? "producer" : "idempotent");
        return;
    }
    if (!key_open_write(x, x->argv[1], &kv)) {
        resp_err(x->out, REPLY_ERR_NO_KEY);
        return;
    }
    if (!key_check_type(&kv, VALUE_STREAM))
        return;
    struct stream *s = cmd_stream(&kv);
    if (!exec_is_replay(x) && !stream_has(s, id)) {
        resp_error(x->out, BYTES_LIT("ERR No such message in stream"));
    } else if (!exec_is_replay(x) &&
               stream_idmp_find(s, x->argv[2], x->argv[3], 0 /* expire nothing */, &known)) {
        if (stream_id_compare(known, id) == 0)
            resp_ok(x->out);
        else
            resp_error(x->out,
                       BYTES_LIT("ERR IID already exists for this producer with a different stream ID"));
    } else {
        stream_idmp_put(s, x->argv[2], x->argv[3], id, exec_now_ms(x));
        cmd_stream_changed(&kv);
        kv.is_metadata_only = true;
        effect_put_verbatim(&kv);
        resp_ok(x->out);
    }
}
