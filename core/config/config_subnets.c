/* config_subnets.c: parses and matches lists of IP networks. */
#include "core/config/config_subnets.h"

#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/config/config_internal.h"
#include "core/io/ip_subnet.h"

bool config_subnets_has(const struct config_subnets *subnets, const char *address) {
    const char *port = subnets->count != 0 ? strrchr(address, ':') : NULL;
    size_t len = port != NULL ? (size_t)(port - address) : 0, bracket = len >= 2 && address[0] == '[';
    struct ip_subnet peer;
    if (len == 0 || !ip_subnet_parse(bytes_of(address + bracket, len - 2 * bracket), &peer))
        return false;
    for (size_t i = 0; i < subnets->count; i++)
        if (ip_subnet_contains(&subnets->items[i], &peer))
            return true;
    return false;
}

static void subnets_deinit(void *field) {
    struct config_subnets *subnets = field;
    mem_free(subnets->text);
    mem_free(subnets->items);
    *subnets = (struct config_subnets){0};
}

static bool subnets_set([[maybe_unused]] struct config *cfg, void *field, const struct bytes *args,
                        size_t count, [[maybe_unused]] enum config__source source, struct buf *error_out) {
    if (count != 1)
        return config__reject(error_out, "wrong number of arguments");
    struct bytes text = args[0];
    struct DYNARRAY(struct ip_subnet) parsed = {0};
    for (size_t at = 0, end; at < text.len; at = end + 1) {
        for (end = at; end < text.len && memchr(" \t,", text.ptr[end], 3) == NULL;)
            end++;
        if (end != at && !ip_subnet_parse(bytes_of(text.ptr + at, end - at), DYNARRAY_EXTEND(&parsed, 1))) {
            DYNARRAY_DEINIT(&parsed);
            return config__reject(error_out, "Invalid IP address or CIDR subnet");
        }
    }
    subnets_deinit(field);
    *(struct config_subnets *)field =
        (struct config_subnets){text.len != 0 ? mem_dup_text(text) : NULL, parsed.items, parsed.count};
    return true;
}

static void subnets_print(const void *field, struct buf *out) {
    const struct config_subnets *subnets = field;
    buf_printf(out, "%s", subnets->text != NULL ? subnets->text : "");
}

const struct config__special config__special_priority_subnets = {subnets_set, subnets_print, subnets_deinit};
