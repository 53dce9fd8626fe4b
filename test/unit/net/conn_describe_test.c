/* CLIENT LIST formatting and client type names. */
#include "net/conn_describe.h"

#include <criterion/criterion.h>

Test(conn_describe, client_type_names_are_case_insensitive) {
    static const struct {
        const char *name;
        bool is_known;
        enum config_client_class client_class;
    } rows[] = {
        {"normal", true, CONFIG_CLASS_NORMAL},   {"NORMAL", true, CONFIG_CLASS_NORMAL},
        {"replica", true, CONFIG_CLASS_REPLICA}, {"Slave", true, CONFIG_CLASS_REPLICA},
        {"pubsub", true, CONFIG_CLASS_PUBSUB},   {"master", false, CONFIG_CLASS_NORMAL},
        {"", false, CONFIG_CLASS_NORMAL},        {"normal ", false, CONFIG_CLASS_NORMAL},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        enum config_client_class client_class = CONFIG_CLASS_COUNT;
        cr_assert_eq(conn_class_from_name(bytes_cstr(rows[i].name), &client_class), rows[i].is_known, "%s",
                     rows[i].name);
        cr_assert_eq(client_class, rows[i].client_class);
    }
}

static bool line_has(const struct conn *conn, const char *text) {
    struct buf line;
    buf_init(&line);
    conn_describe(conn, INT_MAX, &line);
    buf_put_char(&line, ' ');
    bool has = memmem(line.ptr, line.len, text, strlen(text)) != NULL;
    buf_deinit(&line);
    return has;
}

Test(conn_describe, flags_are_letters_in_redis_order_and_n_when_there_are_none) {
    struct conn_host host = {.now_ms = 61500, .index = 3};
    struct acl_user user = {.name = "anna"};
    struct conn conn = {.host = &host,
                        .id = 7,
                        .user = &user,
                        .activity.last_command = "client|list",
                        .activity.created_ms = 1500,
                        .activity.last_ms = 60000};
    cr_assert(line_has(&conn, "id=7 addr= "));
    cr_assert(line_has(&conn, " name= age=60 idle=1 flags=N db=0 "));
    cr_assert(line_has(&conn, " cmd=client|list user=anna "));
    cr_assert(line_has(&conn, " lib-name= lib-ver= io-thread=3 "));
    conn.is_monitor = true;
    conn.is_unix = true;
    conn.options.is_no_evict = true;
    conn.options.is_no_touch = true;
    conn.close_after_reply = true;
    cr_assert(line_has(&conn, " flags=OcUeT "));
    conn = (struct conn){.host = &host,
                         .activity.last_command = "get",
                         .client_class = CONFIG_CLASS_PUBSUB,
                         .close_asap = true};
    cr_assert(line_has(&conn, " flags=PA "));
}

static struct conn_features all_features([[maybe_unused]] const struct conn *conn) {
    return (struct conn_features){.is_in_multi = true,
                                  .is_tracking = true,
                                  .is_redirect_broken = true,
                                  .is_broadcast = true,
                                  .channels = 1,
                                  .patterns = 2,
                                  .shard_channels = 3,
                                  .queued_commands = 4,
                                  .watched_keys = 5,
                                  .redirect = 6};
}

Test(conn_describe, the_host_reports_transactions_subscriptions_and_tracking) {
    struct conn_host host = {0};
    struct conn conn = {.host = &host, .activity.last_command = "get"};
    cr_assert(line_has(&conn, " flags=N db=0 sub=0 psub=0 ssub=0 multi=-1 watch=0 "));
    cr_assert(line_has(&conn, " redir=-1 "));
    host.get_features = all_features;
    cr_assert(line_has(&conn, " flags=xtRB db=0 sub=1 psub=2 ssub=3 multi=4 watch=5 "));
    cr_assert(line_has(&conn, " redir=6 "));
}
