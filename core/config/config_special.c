/* config_special.c: directives whose value is not a plain number, enum or string.
 *
 * Each has a set function, which validates all arguments before modifying the field, and a print function whose
 * output the set function accepts. */
#include "core/config/config_internal.h"

#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/config/sections/cluster.h"

#include <ctype.h>
#include <inttypes.h>
#include <math.h>

enum {
    BIND_ADDRESS_COUNT_MAX = 16,
    OOM_SCORE_MAX = 2000, /* the kernel's range is -1000..1000, so relative values need twice that */
    PERMISSION_MAX = 0777,
};

/* A single empty argument means an empty list: `save ""`, `bind ""`. */
static size_t effective_count(const struct bytes *args, size_t count) {
    return count == 1 && args[0].len == 0 ? 0 : count;
}

/* Parses an integer, allowing a plus sign and leading zeros. */
static bool read_lenient_int(struct bytes text, int64_t *value_out) {
    if (text.len > 1 && text.ptr[0] == '+' && text.ptr[1] != '-')
        text = bytes_of(text.ptr + 1, text.len - 1);
    while (text.len > 1 && text.ptr[0] == '0')
        text = bytes_of(text.ptr + 1, text.len - 1);
    return num_parse_int(text, value_out);
}

/* ---- string lists */

void config__list_deinit(struct config_list *list) {
    for (size_t i = 0; i < list->count; i++)
        mem_free(list->items[i]);
    mem_free(list->items);
    *list = (struct config_list){NULL, 0};
}

struct config_list config__list_of(const struct bytes *items, size_t count) {
    struct config_list list = {count ? mem_alloc(count * sizeof(*list.items)) : NULL, count};
    for (size_t i = 0; i < count; i++)
        list.items[i] = mem_dup_text(items[i]);
    return list;
}

static void list_print(const void *field, struct buf *out) {
    const struct config_list *list = field;
    for (size_t i = 0; i < list->count; i++)
        buf_printf(out, "%s%s", i ? " " : "", list->items[i]);
}

static void list_deinit(void *field) {
    config__list_deinit(field);
}

static bool words_set(struct config *cfg, void *field, const struct bytes *args, size_t count,
                      enum config__source source, struct buf *error_out) {
    (void)cfg;
    (void)source;
    count = effective_count(args, count);
    for (size_t i = 0; i < count; i++)
        if (args[i].len == 0 || memchr(args[i].ptr, 0, args[i].len) || memchr(args[i].ptr, ' ', args[i].len))
            return config__reject(error_out, "a name or address must not be empty or contain spaces");
    config__list_deinit(field);
    *(struct config_list *)field = config__list_of(args, count);
    return true;
}

const struct config__special config__special_repl_redis_modules = {words_set, list_print, list_deinit};

static bool bind_set(struct config *cfg, void *field, const struct bytes *args, size_t count,
                     enum config__source source, struct buf *error_out) {
    if (count > BIND_ADDRESS_COUNT_MAX)
        return config__reject(error_out, "Too many bind addresses specified.");
    return words_set(cfg, field, args, count, source, error_out);
}

const struct config__special config__special_bind = {bind_set, list_print, list_deinit};
const struct config__special config__special_rdma_bind = {bind_set, list_print, list_deinit};

bool config_is_host(struct bytes text) {
    for (size_t i = 0; i < text.len; i++)
        if (!isalnum((unsigned char)text.ptr[i]) && !memchr(".-_:%", text.ptr[i], 5))
            return false;
    return text.len != 0 && text.len <= UINT8_MAX;
}

static bool replicaof_set(struct config *cfg, void *field, const struct bytes *args, size_t count,
                          enum config__source source, struct buf *error_out) {
    (void)source;
    count = effective_count(args, count);
    if (count != 0 && count != 2)
        return config__reject(error_out, "wrong number of arguments");
    cfg->says_no_one = count == 2 && bytes_is_word(args[0], "no") && bytes_is_word(args[1], "one");
    if (cfg->says_no_one)
        count = 0;
    int64_t port;
    if (count == 2 && (!num_parse_int(args[1], &port) || port < 0 || port > 65535))
        return config__reject(error_out, "Invalid master port");
    if (count == 2 && !config_is_host(args[0]))
        return config__reject(error_out, "Invalid master host");
    config__list_deinit(field);
    *(struct config_list *)field = config__list_of(args, count);
    return true;
}

const struct config__special config__special_replicaof = {replicaof_set, list_print, list_deinit};

/* ---- requirepass, masterauth: binary-safe strings */

static bool secret_set(struct config *cfg, void *field, const struct bytes *args, size_t count,
                       enum config__source source, struct buf *error_out) {
    (void)cfg;
    (void)source;
    if (count != 1)
        return config__reject(error_out, "wrong number of arguments");
    struct config_secret *secret = field;
    char *copy = args[0].len ? mem_dup_text(args[0]) : NULL;
    mem_free(secret->ptr);
    *secret = (struct config_secret){copy, args[0].len};
    return true;
}

static void secret_print(const void *field, struct buf *out) {
    const struct config_secret *secret = field;
    buf_put(out, secret->ptr, secret->len);
}

static void secret_deinit(void *field) {
    struct config_secret *secret = field;
    mem_free(secret->ptr);
    *secret = (struct config_secret){NULL, 0};
}

const struct config__special config__special_requirepass = {secret_set, secret_print, secret_deinit};
const struct config__special config__special_masterauth = {secret_set, secret_print, secret_deinit};

/* ---- unixsocketperm */

static bool permission_set(struct config *cfg, void *field, const struct bytes *args, size_t count,
                           enum config__source source, struct buf *error_out) {
    (void)cfg;
    (void)source;
    if (count != 1)
        return config__reject(error_out, "wrong number of arguments");
    unsigned value = 0;
    for (size_t i = 0; i < args[0].len; i++) {
        char c = args[0].ptr[i];
        if (c < '0' || c > '7' || args[0].len > 10)
            return config__reject(error_out, "argument couldn't be parsed as an octal number");
        value = value * 8 + (unsigned)(c - '0');
    }
    if (args[0].len == 0)
        return config__reject(error_out, "argument couldn't be parsed as an octal number");
    if (value > PERMISSION_MAX) {
        buf_printf(error_out, "argument must be between 0 and %o inclusive", (unsigned)PERMISSION_MAX);
        return false;
    }
    *(unsigned *)field = value;
    return true;
}

static void permission_print(const void *field, struct buf *out) {
    buf_printf(out, "%o", *(const unsigned *)field);
}

const struct config__special config__special_unixsocketperm = {permission_set, permission_print, NULL};

/* ---- oom-score-adj-values */

static bool oom_values_set(struct config *cfg, void *field, const struct bytes *args, size_t count,
                           enum config__source source, struct buf *error_out) {
    (void)cfg;
    (void)source;
    struct config_oom_values values;
    if (count != COUNT_OF(values.of))
        return config__reject(error_out, "wrong number of arguments");
    for (size_t i = 0; i < count; i++) {
        int64_t value;
        if (!read_lenient_int(args[i], &value) || value < -OOM_SCORE_MAX || value > OOM_SCORE_MAX) {
            buf_printf(error_out, "Invalid oom-score-adj-values, elements must be between %d and %d.",
                       -OOM_SCORE_MAX, OOM_SCORE_MAX);
            return false;
        }
        values.of[i] = (int)value;
    }
    *(struct config_oom_values *)field = values;
    return true;
}

static void oom_values_print(const void *field, struct buf *out) {
    const struct config_oom_values *values = field;
    buf_printf(out, "%d %d %d", values->of[0], values->of[1], values->of[2]);
}

const struct config__special config__special_oom_score_adj_values = {oom_values_set, oom_values_print, NULL};

/* ---- sets of flags ----
 *
 * Each directive has a table of words. words[0] names the empty set, and a word for several bits precedes the words for
 * its parts. */

/* Returns the union of the named bits, or -1 if there is no argument or an unknown one. */
static int flags_parse(const struct config__enum_value *words, size_t word_count, const struct bytes *args,
                       size_t count) {
    int bits = count ? 0 : -1;
    for (size_t i = 0; i < count; i++) {
        size_t w = 0;
        while (w < word_count && !bytes_is_word(args[i], words[w].text))
            w++;
        if (w == word_count)
            return -1;
        bits |= words[w].value;
    }
    return bits;
}

static void flags_print(const struct config__enum_value *words, size_t word_count, unsigned bits,
                        struct buf *out) {
    if (bits == 0)
        buf_printf(out, "%s", words[0].text);
    for (size_t w = 1; w < word_count; w++) {
        if ((unsigned)words[w].value & ~bits)
            continue;
        bits &= ~(unsigned)words[w].value;
        buf_printf(out, "%s%s", words[w].text, bits ? " " : "");
    }
}

/* ---- cluster-slot-stats-enabled */

static const struct config__enum_value slot_stats_words[] = {
    {"no", 0},
    {"yes", CONFIG_SLOT_STATS_CPU | CONFIG_SLOT_STATS_NET | CONFIG_SLOT_STATS_MEM},
    {"cpu", CONFIG_SLOT_STATS_CPU},
    {"net", CONFIG_SLOT_STATS_NET},
    {"mem", CONFIG_SLOT_STATS_MEM},
};

static bool slot_stats_set(struct config *cfg, void *field, const struct bytes *args, size_t count,
                           enum config__source source, struct buf *error_out) {
    int bits = flags_parse(slot_stats_words, COUNT_OF(slot_stats_words), args, count);
    if (bits < 0)
        return config__reject(error_out, "argument(s) must be one of the following: no, yes, cpu, net, mem");
    if (source == CONFIG__COMMAND &&
        ((unsigned)bits & ~config_cluster(cfg)->cluster_slot_stats_enabled & CONFIG_SLOT_STATS_MEM))
        return config__reject(error_out, "memory tracking cannot be enabled at runtime");
    *(unsigned *)field = (unsigned)bits;
    return true;
}

static void slot_stats_print(const void *field, struct buf *out) {
    flags_print(slot_stats_words, COUNT_OF(slot_stats_words), *(const unsigned *)field, out);
}

const struct config__special config__special_cluster_slot_stats_enabled = {slot_stats_set, slot_stats_print,
                                                                           NULL};

/* ---- shutdown-on-sigint, shutdown-on-sigterm */

static const struct config__enum_value shutdown_words[] = {
    {"default", 0},
    {"save", CONFIG_SHUTDOWN_SAVE},
    {"nosave", CONFIG_SHUTDOWN_NOSAVE},
    {"now", CONFIG_SHUTDOWN_NOW},
    {"force", CONFIG_SHUTDOWN_FORCE},
    {"safe", CONFIG_SHUTDOWN_SAFE},
    {"failover", CONFIG_SHUTDOWN_FAILOVER},
};

static bool shutdown_set(struct config *cfg, void *field, const struct bytes *args, size_t count,
                         enum config__source source, struct buf *error_out) {
    (void)cfg;
    (void)source;
    int bits = flags_parse(shutdown_words, COUNT_OF(shutdown_words), args, count);
    if (bits < 0)
        return config__reject(
            error_out,
            "argument(s) must be one of the following: default, save, nosave, now, force, safe, failover");
    if ((bits & CONFIG_SHUTDOWN_SAVE) && (bits & CONFIG_SHUTDOWN_NOSAVE))
        return config__reject(error_out, "shutdown options SAVE and NOSAVE can't be used simultaneously");
    *(unsigned *)field = (unsigned)bits;
    return true;
}

static void shutdown_print(const void *field, struct buf *out) {
    flags_print(shutdown_words, COUNT_OF(shutdown_words), *(const unsigned *)field, out);
}

const struct config__special config__special_shutdown_on_sigint = {shutdown_set, shutdown_print, NULL};
const struct config__special config__special_shutdown_on_sigterm = {shutdown_set, shutdown_print, NULL};

/* ---- client-output-buffer-limit */

static const char *const class_names[CONFIG_CLASS_COUNT] = {"normal", "slave", "pubsub"};

/* The class with this name, CONFIG_CLASS_COUNT if there is none. */
static size_t class_find(struct bytes name) {
    if (bytes_is_word(name, "replica"))
        return CONFIG_CLASS_REPLICA;
    size_t class = 0;
    while (class < CONFIG_CLASS_COUNT && !bytes_is_word(name, class_names[class]))
        class++;
    return class;
}

static bool output_limits_set(struct config *cfg, void *field, const struct bytes *args, size_t count,
                              enum config__source source, struct buf *error_out) {
    (void)cfg;
    (void)source;
    struct config_output_limits limits = *(struct config_output_limits *)field;
    if (count % 4 != 0)
        return config__reject(error_out, "Wrong number of arguments in buffer limit configuration.");
    for (size_t i = 0; i < count; i += 4) {
        size_t class = class_find(args[i]);
        if (class == CONFIG_CLASS_COUNT)
            return config__reject(error_out, "Invalid client class specified in buffer limit configuration.");
        struct config_output_limit *limit = &limits.of[class];
        if (!num_parse_memory(args[i + 1], &limit->hard_bytes) ||
            !num_parse_memory(args[i + 2], &limit->soft_bytes) ||
            !read_lenient_int(args[i + 3], &limit->soft_seconds) || limit->soft_seconds < 0)
            return config__reject(
                error_out, "Error in hard, soft or soft_seconds setting in buffer limit configuration.");
    }
    *(struct config_output_limits *)field = limits;
    return true;
}

static void output_limits_print(const void *field, struct buf *out) {
    const struct config_output_limits *limits = field;
    for (size_t class = 0; class < CONFIG_CLASS_COUNT; class++) {
        const struct config_output_limit *limit = &limits->of[class];
        buf_printf(out, "%s%s %" PRIu64 " %" PRIu64 " %" PRId64, class ? " " : "", class_names[class],
                   limit->hard_bytes, limit->soft_bytes, limit->soft_seconds);
    }
}

const struct config__special config__special_client_output_buffer_limit = {output_limits_set,
                                                                           output_limits_print, NULL};

/* ---- maxmemory-clients and maxmemory-scripts: bytes, or a percentage as a negative number */

static bool memory_share_set(struct config *cfg, void *field, const struct bytes *args, size_t count,
                             enum config__source source, struct buf *error_out) {
    (void)cfg;
    (void)source;
    if (count != 1)
        return config__reject(error_out, "wrong number of arguments");
    struct bytes text = args[0];
    if (text.len && text.ptr[text.len - 1] == '%') {
        int64_t percent;
        if (!num_parse_int(bytes_of(text.ptr, text.len - 1), &percent) || percent < 0)
            return config__reject(error_out, "argument must be a memory or percent value");
        if (percent > 100)
            return config__reject(error_out, "percentage argument must be less or equal to 100");
        *(int64_t *)field = -percent;
        return true;
    }
    uint64_t bytes = 0;
    if (text.len && (!num_parse_memory(text, &bytes) || bytes > INT64_MAX))
        return config__reject(error_out, "argument must be a memory or percent value");
    *(int64_t *)field = (int64_t)bytes;
    return true;
}

static void memory_share_print(const void *field, struct buf *out) {
    int64_t value = *(const int64_t *)field;
    if (value < 0)
        buf_printf(out, "%" PRId64 "%%", -value);
    else
        buf_printf(out, "%" PRId64, value);
}

const struct config__special config__special_maxmemory_clients = {memory_share_set, memory_share_print, NULL};
const struct config__special config__special_maxmemory_scripts = {memory_share_set, memory_share_print, NULL};

/* ---- the size thresholds of COMMANDLOG: bytes with an optional unit, or -1 */

static bool threshold_set([[maybe_unused]] struct config *cfg, void *field, const struct bytes *args,
                          size_t count, [[maybe_unused]] enum config__source source, struct buf *error_out) {
    uint64_t bytes = 0;
    if (count != 1)
        return config__reject(error_out, "wrong number of arguments");
    bool is_off = bytes_is_word(args[0], "-1");
    if (!is_off && (!num_parse_memory(args[0], &bytes) || bytes > INT64_MAX))
        return config__reject(error_out, "argument must be a memory value or -1");
    *(int64_t *)field = is_off ? -1 : (int64_t)bytes;
    return true;
}

static void threshold_print(const void *field, struct buf *out) {
    buf_printf(out, "%" PRId64, *(const int64_t *)field);
}

const struct config__special config__special_commandlog_request_larger_than = {threshold_set, threshold_print,
                                                                               NULL};
const struct config__special config__special_commandlog_reply_larger_than = {threshold_set, threshold_print,
                                                                             NULL};

/* ---- save */

/* In a file, the first `save` line replaces the default and later ones append; `save ""` clears the list. */
static bool save_set(struct config *cfg, void *field, const struct bytes *args, size_t count,
                     enum config__source source, struct buf *error_out) {
    struct config_save *save = field;
    count = effective_count(args, count);
    if (count % 2 != 0)
        return config__reject(error_out, "Invalid save parameters");
    size_t kept = source == CONFIG__FILE && cfg->save_is_given && count ? save->count : 0;
    size_t total = kept + count / 2;
    struct config_save_point *points = total ? mem_alloc(total * sizeof(*points)) : NULL;
    dcheck(points != NULL || (kept == 0 && count == 0));
    for (size_t i = 0; i < kept; i++)
        points[i] = save->points[i];
    for (size_t i = 0; i < count; i += 2) {
        struct config_save_point *point = &points[kept + i / 2];
        int64_t changes;
        if (!read_lenient_int(args[i], &point->seconds) || !read_lenient_int(args[i + 1], &changes) ||
            point->seconds < 1 || changes < 0 || changes > INT_MAX) {
            mem_free(points);
            return config__reject(error_out, "Invalid save parameters");
        }
        point->changes = (int)changes;
    }
    mem_free(save->points);
    *save = (struct config_save){points, total};
    cfg->save_is_given = cfg->save_is_given || source == CONFIG__FILE;
    return true;
}

static void save_print(const void *field, struct buf *out) {
    const struct config_save *save = field;
    for (size_t i = 0; i < save->count; i++)
        buf_printf(out, "%s%" PRId64 " %d", i ? " " : "", save->points[i].seconds, save->points[i].changes);
}

static void save_deinit(void *field) {
    struct config_save *save = field;
    mem_free(save->points);
    *save = (struct config_save){NULL, 0};
}

const struct config__special config__special_save = {save_set, save_print, save_deinit};

/* ---- latency-tracking-info-percentiles */

static bool percentiles_set(struct config *cfg, void *field, const struct bytes *args, size_t count,
                            enum config__source source, struct buf *error_out) {
    (void)cfg;
    (void)source;
    count = effective_count(args, count);
    double *values = count ? mem_alloc(count * sizeof(*values)) : NULL;
    const char *why = NULL;
    for (size_t i = 0; i < count && !why; i++) {
        if (!num_parse_double(args[i], &values[i]))
            why = "Invalid latency-tracking-info-percentiles parameters";
        else if (values[i] < 0.0 || values[i] > 100.0)
            why = "latency-tracking-info-percentiles parameters should sit between [0.0,100.0]";
        else
            values[i] = round(values[i] * 1e6) / 1e6; /* round to the printed precision */
    }
    if (why) {
        mem_free(values);
        return config__reject(error_out, why);
    }
    struct config_percentiles *percentiles = field;
    mem_free(percentiles->values);
    *percentiles = (struct config_percentiles){values, count};
    return true;
}

/* Six decimals at most, without trailing zeros. */
static void percentiles_print(const void *field, struct buf *out) {
    const struct config_percentiles *percentiles = field;
    for (size_t i = 0; i < percentiles->count; i++) {
        if (i)
            buf_put_char(out, ' ');
        buf_printf(out, "%f", percentiles->values[i]);
        while (out->ptr[out->len - 1] == '0')
            out->len--;
        if (out->ptr[out->len - 1] == '.')
            out->len--;
    }
}

static void percentiles_deinit(void *field) {
    struct config_percentiles *percentiles = field;
    mem_free(percentiles->values);
    *percentiles = (struct config_percentiles){NULL, 0};
}

const struct config__special config__special_latency_tracking_info_percentiles = {
    percentiles_set, percentiles_print, percentiles_deinit};

/* ---- repl-compression */

static bool compression_set([[maybe_unused]] struct config *cfg, void *field, const struct bytes *args,
                            size_t count, [[maybe_unused]] enum config__source source,
                            struct buf *error_out) {
    enum { LEVEL_MAX = 22 };
    static const struct config_repl_compression words[] = {
        {"no", false, false, 0}, {"yes", true, false, 0}, {"lz4", true, false, 0}, {"zstd", true, true, 0}};
    struct config_repl_compression *compression = field;
    uint64_t level;
    if (count != 1)
        return config__reject(error_out, "wrong number of arguments");
    for (size_t i = 0; i < COUNT_OF(words); i++)
        if (bytes_is_word(args[0], words[i].word)) {
            *compression = words[i];
            return true;
        }
    if (!num_parse_uint(args[0], &level) || level > LEVEL_MAX)
        return config__reject(error_out, "argument must be no, yes, lz4, zstd or a level between 0 and 22");
    *compression = (struct config_repl_compression){.level = (int)level};
    return true;
}

static void compression_print(const void *field, struct buf *out) {
    const struct config_repl_compression *compression = field;
    if (compression->word != NULL)
        buf_printf(out, "%s", compression->word);
    else
        buf_printf(out, "%d", compression->level);
}

const struct config__special config__special_repl_compression = {compression_set, compression_print, NULL};

/* ---- notify-keyspace-events */

/* In CONFIG GET order. `A` abbreviates the first eleven. */
static const struct {
    char letter;
    unsigned bits;
} notify_letters[] = {
    {'g', CONFIG_NOTIFY_GENERIC},
    {'$', CONFIG_NOTIFY_STRING},
    {'l', CONFIG_NOTIFY_LIST},
    {'s', CONFIG_NOTIFY_SET},
    {'h', CONFIG_NOTIFY_HASH},
    {'z', CONFIG_NOTIFY_ZSET},
    {'x', CONFIG_NOTIFY_EXPIRED},
    {'e', CONFIG_NOTIFY_EVICTED},
    {'t', CONFIG_NOTIFY_STREAM},
    {'d', CONFIG_NOTIFY_MODULE},
    {'a', CONFIG_NOTIFY_ARRAY},
    {'n', CONFIG_NOTIFY_NEW},
    {'o', CONFIG_NOTIFY_OVERWRITTEN},
    {'c', CONFIG_NOTIFY_TYPE_CHANGED},
    {'K', CONFIG_NOTIFY_KEYSPACE},
    {'E', CONFIG_NOTIFY_KEYEVENT},
    {'m', CONFIG_NOTIFY_KEY_MISS},
    {'S', CONFIG_NOTIFY_SUBKEYSPACE},
    {'T', CONFIG_NOTIFY_SUBKEYEVENT},
    {'I', CONFIG_NOTIFY_SUBKEYSPACE_ITEM},
    {'V', CONFIG_NOTIFY_SUBKEYSPACE_EVENT},
};

static bool notify_set(struct config *cfg, void *field, const struct bytes *args, size_t count,
                       enum config__source source, struct buf *error_out) {
    (void)cfg;
    (void)source;
    if (count != 1)
        return config__reject(error_out, "wrong number of arguments");
    unsigned bits = 0;
    for (size_t i = 0; i < args[0].len; i++) {
        unsigned bit = args[0].ptr[i] == 'A' ? (unsigned)CONFIG_NOTIFY_ALL : 0;
        for (size_t k = 0; k < COUNT_OF(notify_letters); k++)
            if (args[0].ptr[i] == notify_letters[k].letter)
                bit = notify_letters[k].bits;
        if (bit == 0)
            return config__reject(error_out, "Invalid event class character. Use 'Ag$lshzxeKEtmdnocaSTIV'.");
        bits |= bit;
    }
    *(unsigned *)field = bits;
    return true;
}

static void notify_print(const void *field, struct buf *out) {
    unsigned bits = *(const unsigned *)field;
    if ((bits & CONFIG_NOTIFY_ALL) == CONFIG_NOTIFY_ALL) {
        buf_put_char(out, 'A');
        bits &= ~(unsigned)CONFIG_NOTIFY_ALL;
    }
    for (size_t k = 0; k < COUNT_OF(notify_letters); k++)
        if (bits & notify_letters[k].bits)
            buf_put_char(out, notify_letters[k].letter);
}

const struct config__special config__special_notify_keyspace_events = {notify_set, notify_print, NULL};
