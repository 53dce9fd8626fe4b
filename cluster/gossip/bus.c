/* bus.c: encodes and decodes the packets of the cluster bus. Below, each field is followed by its width in bytes.
 * Integers are big-endian, text is padded with NULs, and slot s is bit s % 8 of byte s / 8.
 *
 *   header     "RCmb", length 4, version 2, port 2, type 2, entry count 2, current epoch 8, config epoch 8, offset 8,
 *              sender 40, slots 2048, primary 40, IP 46, extension count 2, unused 30, TLS port 2, bus port 2, flags 2,
 *              cluster state 1, options 1, marks 2
 *   heartbeat  entries, then extensions
 *   entry      ID 40, ping time 4, pong time 4, IP 46, port 2, bus port 2, flags 2, TLS port 2, unused 2
 *   extension  length 4 (a multiple of 8, with these 8 bytes), type 2, unused 2, data
 *   FAIL       ID 40
 *   UPDATE     config epoch 8, ID 40, slots 2048
 *   PUBLISH    channel length 4, message length 4, channel, message */
#include "cluster/gossip/bus.h"

#include "core/config/config.h"

#define BUS_SIGNATURE "RCmb"

enum { VERSION = 1, ENTRY_BYTES = 104, EXTENSION_HEADER_BYTES = 8 };

static_assert(sizeof(struct slot_set) == 2048 && __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__,
              "a slot set is copied to and from the wire");

bool bus_is_id(struct bytes text) {
    unsigned valid = 0;
    if (text.len != BUS_ID_CHARS)
        return false;
    for (size_t i = 0; i < BUS_ID_CHARS; i++)
        valid +=
            (unsigned)((uint8_t)(text.ptr[i] - '0') < 10) + (unsigned)((uint8_t)(text.ptr[i] - 'a') < 26);
    return valid == BUS_ID_CHARS;
}

bool bus_is_ip(struct bytes text) {
    return text.len == 0 || (text.len < BUS_IP_SIZE && config_is_host(text));
}

bool bus_is_name(struct bytes text) {
    for (size_t i = 0; i < text.len; i++)
        if ((uint8_t)text.ptr[i] <= ' ' || text.ptr[i] == ',')
            return false;
    return text.len <= BUS_NAME_CHARS_MAX;
}

static bool has_free_text(unsigned type) {
    return type <= BUS_EXT_NODENAME || type == BUS_EXT_ACCEPTOR;
}

/* ---- decoding ---- */

/* A cursor over a packet. It keeps the first error, and reading past the end returns empty values. */
struct reader {
    struct bytes rest;
    const char *error;
};

static bool expect(struct reader *r, bool condition, const char *error) {
    if (!condition && !r->error)
        r->error = error;
    return condition;
}

static struct bytes read_bytes(struct reader *r, uint64_t len) {
    struct bytes field = bytes_of(r->rest.ptr, expect(r, len <= r->rest.len, "truncated body") ? len : 0);
    r->rest = bytes_of(r->rest.ptr + field.len, r->rest.len - field.len);
    return field;
}

static uint64_t read_int(struct reader *r, size_t width) {
    struct bytes field = read_bytes(r, width);
    uint64_t value = 0;
    for (size_t i = 0; i < field.len; i++)
        value = value << 8 | (uint8_t)field.ptr[i];
    return value;
}

static uint16_t read_u16(struct reader *r) {
    return (uint16_t)read_int(r, 2);
}

static struct bytes read_text(struct reader *r, size_t width) {
    struct bytes field = read_bytes(r, width);
    return bytes_of(field.ptr, strnlen(field.ptr, field.len));
}

/* read_id and read_ip write no NUL, so their destination must be zeroed. */
static void read_id(struct reader *r, bool is_optional, char *id) {
    struct bytes text = read_text(r, BUS_ID_CHARS);
    if (expect(r, bus_is_id(text) || (is_optional && text.len == 0), "invalid node ID"))
        memcpy(id, text.ptr, text.len);
}

static void read_ip(struct reader *r, char *ip) {
    struct bytes text = read_text(r, BUS_IP_SIZE);
    if (expect(r, bus_is_ip(text), "invalid address"))
        memcpy(ip, text.ptr, text.len);
}

static void read_slots(struct reader *r, struct slot_set *slots) {
    struct bytes field = read_bytes(r, sizeof *slots);
    memcpy(slots, field.ptr, field.len);
}

const char *bus_check_prefix(const char *prefix, size_t *packet_bytes_out) {
    struct reader r = {.rest = bytes_of(prefix, BUS_PREFIX_BYTES)};
    expect(&r, bytes_equal(read_bytes(&r, 4), BYTES_LIT(BUS_SIGNATURE)), "wrong signature");
    size_t len = *packet_bytes_out = read_int(&r, 4);
    expect(&r, read_u16(&r) == VERSION, "unsupported version");
    read_u16(&r);
    unsigned type = read_u16(&r);
    size_t payload_max = type == BUS_PUBLISH || type >= BUS_MODULE ? BUS_PAYLOAD_BYTES_MAX : 0;
    expect(&r, len >= BUS_HEADER_BYTES && len <= BUS_CONTROL_BYTES_MAX + payload_max, "invalid length");
    return r.error;
}

bool bus_next_entry(struct bytes *entries, struct bus_entry *entry_out) {
    struct reader r = {.rest = *entries};
    *entry_out = (struct bus_entry){0};
    if (entries->len == 0)
        return false;
    read_id(&r, false, entry_out->id);
    entry_out->ping_s = (uint32_t)read_int(&r, 4);
    entry_out->pong_s = (uint32_t)read_int(&r, 4);
    read_ip(&r, entry_out->address.ip);
    entry_out->address.port = read_u16(&r);
    entry_out->address.bus_port = read_u16(&r);
    entry_out->flags = read_u16(&r);
    entry_out->address.tls_port = read_u16(&r);
    read_u16(&r);
    *entries = r.rest;
    return !r.error;
}

bool bus_next_extension(struct bytes *extensions, struct bus_extension *extension_out) {
    struct reader r = {.rest = *extensions};
    uint64_t len = read_int(&r, 4);
    unsigned type = read_u16(&r);
    read_u16(&r);
    struct reader data = {.rest = read_bytes(&r, len - EXTENSION_HEADER_BYTES)};
    *extensions = r.rest;
    /* Valkey uses the secret's type for an IPv4 address, which is shorter. */
    if ((type > BUS_EXT_SECRET && type != BUS_EXT_ACCEPTOR) ||
        (type == BUS_EXT_SECRET && data.rest.len != BUS_ID_CHARS))
        type = BUS_EXT_OTHER;
    bool is_name = type <= BUS_EXT_NODENAME, is_text = has_free_text(type);
    struct bytes text = read_text(&data, is_text ? data.rest.len : BUS_ID_CHARS);
    *extension_out = (struct bus_extension){type, text, type == BUS_EXT_FORGOTTEN ? read_int(&data, 8) : 0};
    if (is_name && !bus_is_name(text)) /* peers allow more in a name than nodes.conf can hold */
        extension_out->type = BUS_EXT_OTHER;
    return !r.error && len % 8 == 0 && (is_text || type == BUS_EXT_OTHER || (!data.error && bus_is_id(text)));
}

static void read_header(struct reader *r, struct bus_packet *p) {
    read_bytes(r, 10);
    p->address.port = read_u16(r);
    p->type = read_u16(r);
    p->entry_count = read_u16(r);
    p->current_epoch = read_int(r, 8);
    p->claim.epoch = read_int(r, 8);
    p->offset = (int64_t)read_int(r, 8);
    read_id(r, false, p->sender);
    read_slots(r, &p->claim.slots);
    read_id(r, true, p->primary);
    read_ip(r, p->address.ip);
    p->extension_count = read_u16(r);
    read_bytes(r, 30);
    p->address.tls_port = read_u16(r);
    p->address.bus_port = read_u16(r);
    p->flags = read_u16(r);
    p->is_cluster_down = read_int(r, 1) != 0;
    p->options = (uint8_t)read_int(r, 1);
    p->marks = (uint16_t)read_int(r, 2);
    expect(r, strcmp(p->sender, p->primary) != 0, "the sender replicates itself");
}

static void read_heartbeat(struct reader *r, struct bus_packet *p) {
    struct bus_entry entry;
    struct bus_extension extension;
    struct bytes entries = p->entries = read_bytes(r, (size_t)p->entry_count * ENTRY_BYTES);
    while (entries.len != 0)
        expect(r, bus_next_entry(&entries, &entry), "invalid gossip entry");
    p->extensions = r->rest;
    for (unsigned i = 0; (p->options & BUS_HAS_EXTENSIONS) && i < p->extension_count && !r->error; i++)
        expect(r, bus_next_extension(&r->rest, &extension), "invalid extension");
}

const char *bus_decode(struct bytes data, struct bus_packet *packet_out) {
    struct reader r = {.rest = data};
    struct bus_packet *p = packet_out;
    memset(p, 0, sizeof *p);
    read_header(&r, p);
    if (bus_is_heartbeat(p->type)) {
        read_heartbeat(&r, p);
    } else if (p->type == BUS_FAIL) {
        read_id(&r, false, p->subject);
    } else if (p->type == BUS_UPDATE) {
        p->update.epoch = read_int(&r, 8);
        read_id(&r, false, p->subject);
        read_slots(&r, &p->update.slots);
    } else if (p->type == BUS_PUBLISH || p->type == BUS_PUBLISH_SHARD) {
        uint64_t channel_len = read_int(&r, 4), message_len = read_int(&r, 4);
        p->channel = read_bytes(&r, channel_len);
        p->message = read_bytes(&r, message_len);
    } else if (p->type >= BUS_MODULE) {
        read_bytes(&r, r.rest.len);
    }
    expect(&r, r.rest.len == 0, "data after the body");
    return r.error;
}

/* ---- encoding ---- */

static void store_int(char *at, uint64_t value, size_t width) {
    for (; width != 0; value >>= 8)
        at[--width] = (char)value;
}

static void put_int(struct buf *out, uint64_t value, size_t width) {
    store_int(buf_room(out, width), value, width);
    buf_commit(out, width);
}

static void put_text(struct buf *out, struct bytes text, size_t width) {
    memset(buf_room(out, width), 0, width);
    buf_put_bytes(out, text);
    buf_commit(out, width - text.len);
}

void bus_encode_entry(struct buf *out, const struct bus_entry *entry) {
    buf_put(out, entry->id, BUS_ID_CHARS);
    put_int(out, entry->ping_s, 4);
    put_int(out, entry->pong_s, 4);
    put_text(out, bytes_cstr(entry->address.ip), BUS_IP_SIZE);
    put_int(out, entry->address.port, 2);
    put_int(out, entry->address.bus_port, 2);
    put_int(out, entry->flags, 2);
    put_int(out, entry->address.tls_port, 2);
    put_int(out, 0, 2);
}

void bus_encode_extension(struct buf *out, struct bus_extension extension) {
    size_t text_bytes = has_free_text(extension.type) ? extension.text.len / 8 * 8 + 8 : BUS_ID_CHARS;
    size_t ttl_bytes = extension.type == BUS_EXT_FORGOTTEN ? 8 : 0;
    put_int(out, EXTENSION_HEADER_BYTES + text_bytes + ttl_bytes, 4);
    put_int(out, extension.type, 2);
    put_int(out, 0, 2);
    put_text(out, extension.text, text_bytes);
    put_int(out, extension.ttl_s, ttl_bytes);
}

static void put_header(struct buf *out, const struct bus_packet *p) {
    put_text(out, BYTES_LIT(BUS_SIGNATURE), 8);
    put_int(out, VERSION, 2);
    put_int(out, p->address.port, 2);
    put_int(out, p->type, 2);
    put_int(out, p->entry_count, 2);
    put_int(out, p->current_epoch, 8);
    put_int(out, p->claim.epoch, 8);
    put_int(out, (uint64_t)p->offset, 8);
    buf_put(out, p->sender, BUS_ID_CHARS);
    buf_put(out, &p->claim.slots, sizeof p->claim.slots);
    buf_put(out, p->primary, BUS_ID_CHARS);
    put_text(out, bytes_cstr(p->address.ip), BUS_IP_SIZE);
    put_int(out, p->extension_count, 2);
    put_text(out, BYTES_NONE, 30);
    put_int(out, p->address.tls_port, 2);
    put_int(out, p->address.bus_port, 2);
    put_int(out, p->flags, 2);
    put_int(out, p->is_cluster_down, 1);
    put_int(out, p->options, 1);
    put_int(out, p->marks, 2);
}

void bus_encode(struct buf *out, const struct bus_packet *p) {
    size_t start = out->len;
    buf_room(out, BUS_HEADER_BYTES + p->entries.len + p->extensions.len);
    put_header(out, p);
    if (bus_is_heartbeat(p->type)) {
        buf_put_bytes(out, p->entries);
        buf_put_bytes(out, p->extensions);
    } else if (p->type == BUS_FAIL) {
        buf_put(out, p->subject, BUS_ID_CHARS);
    } else if (p->type == BUS_UPDATE) {
        put_int(out, p->update.epoch, 8);
        buf_put(out, p->subject, BUS_ID_CHARS);
        buf_put(out, &p->update.slots, sizeof p->update.slots);
    } else if (p->type == BUS_PUBLISH || p->type == BUS_PUBLISH_SHARD) {
        put_int(out, p->channel.len, 4);
        put_int(out, p->message.len, 4);
        buf_put_bytes(out, p->channel);
        buf_put_bytes(out, p->message);
    }
    store_int(out->ptr + start + strlen(BUS_SIGNATURE), out->len - start, 4);
}
