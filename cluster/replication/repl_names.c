/* repl_names.c: applies repl-command-names.
 *
 * A replica that cannot read FLUSHALL or FLUSHDB gets a full sync in its place. After any other such command it is
 * refused, so that clients cannot cause one full sync after another. That ends when the primary's setting, role or
 * own link changes, or once the stream has had no such command for one to two times repl-timeout. A slot migration
 * to Redis fails at such a command, and needs SET, RESTORE and FUNCTION under their original names.
 *
 *   I1  Basalt writes no original name for another command. A server with exchanged names has no primary.
 *   I2  A replica applies a new name of a Basalt primary only if their digests are equal. So each new name in its own
 *       backlog means what its own lines say, also over a chain and after a promotion.
 *
 * Redis propagates the name that the client used, and a primary cannot see a replica's rename-command lines. So until
 * repl-command-names states them, a renamed command counts as one that stock replicas lack. Basalt nodes compare
 * only a digest of their new names, which may be secret.
 *
 * Names are *exchanged* if one command has the original name of another, which then means one command from Redis and
 * the other from Basalt. Tools and BACKUP still get the stream of such a server, with the original names. Unapplied
 * writes and slot migrations to Basalt have no offsets to keep, and always use the original names. A restart with
 * another digest drops the backlog.
 *
 * A stock replica skips a command that it has under another name, and still acknowledges it. If only that replica has
 * the line, its unexpected_error_replies is the only sign. Data from a Redis with exchanged names can move only in
 * files.
 *
 * Only the stream of a stock primary is read as this node's own rename-command lines say.
 *
 * A Basalt replica of a stock primary needs that primary's lines, and so do its own Basalt replicas. Tools get the
 * names that are in the stream. An exchange matters only if one of the two commands can be in the stream: a write,
 * or one such as PING, SELECT or PUBLISH.
 *
 * The refusal of a replica ends by itself, because one write must not end replication for good. */
#include "cluster/replication/repl_names.h"

#include "core/base/keyhash.h"
#include "core/command/command_id.h"
#include "core/config/sections/replication.h"

#include <ctype.h>

static struct bytes original_name(const struct command *command) {
    return bytes_of(command->fullname, strcspn(command->fullname, "|"));
}

static bool is_in_stream(const struct command *command) {
    return (command->flags & CMD_WRITE) || command_has(command, TRAIT_FROM_PRIMARY);
}

/* The sum does not depend on the order of the lines, nor on that of the command table. */
uint32_t repl_names_digest(const struct engine *engine) {
    uint64_t sum = 0;
    for (int id = COMMAND_NONE + 1; id < COMMAND_COUNT && engine->names != NULL; id++) {
        const struct command *command = command_get((enum command_id)id);
        struct bytes name = command_names_current(engine->names, command);
        if (!is_in_stream(command) || name.len == 0 || bytes_equal_nocase(name, original_name(command)))
            continue;
        uint64_t hash = keyhash_hash(bytes_cstr(command->fullname), 0);
        for (size_t i = 0; i < name.len; i++)
            hash = keyhash_hash(bytes_of(&(char){(char)tolower((unsigned char)name.ptr[i])}, 1), hash);
        sum += hash;
    }
    return sum != 0 ? (uint32_t)sum | 1 : 0;
}

struct bytes repl_names_choose(const struct engine *engine, const struct command *command,
                               struct bytes original) {
    if (config_replication(engine->config)->repl_command_names != REPL_NAMES_RENAMED)
        return original;
    struct bytes current = command_names_current(engine->names, command);
    bool is_new = current.len != 0 && command_names_find_either(NULL, false, 1, &current) == NULL; /* I1 */
    return is_new ? current : original;
}

bool repl_names_is_known(const struct engine *engine, const struct command *command, struct bytes name) {
    enum repl_command_names setting = config_replication(engine->config)->repl_command_names;
    return (setting == REPL_NAMES_RENAMED || bytes_equal_nocase(name, original_name(command))) &&
           (setting == REPL_NAMES_ORIGINAL ||
            bytes_equal_nocase(name, command_names_current(engine->names, command)));
}

bool repl_names_can_relay(const struct engine *engine, const struct conn_request *request) {
    const struct command *command = request->command;
    if (command == NULL || !command_arity_ok(command, request->argc) || command->group == GROUP_SEARCH)
        return true;
    bool is_needed = command->id == COMMAND_SELECT ? !bytes_is_word(request->argv[1], "0")
                                                   : (command->flags & (CMD_WRITE | CMD_MAY_REPLICATE)) != 0;
    return !is_needed || repl_names_is_known(engine, command, request->argv[0]);
}

static unsigned conflict_bit(const struct engine *engine, enum repl_names_peer replica) {
    unsigned setting = config_replication(engine->config)->repl_command_names;
    return 1U << (setting * REPL_NAMES_PEER_COUNT + replica);
}

unsigned repl_names_find_conflicts(const struct engine *engine, const struct conn_request *request,
                                   bool is_known) {
    const struct command *command = request->command;
    if (command == NULL || command->id == COMMAND_FLUSHALL || command->id == COMMAND_FLUSHDB)
        return 0;
    unsigned conflicts = is_known ? 0 : conflict_bit(engine, REPL_NAMES_PEER_STOCK);
    if (command != repl_names_find(engine, REPL_NAMES_PEER_OTHER, request->argc, request->argv))
        conflicts |= conflict_bit(engine, REPL_NAMES_PEER_OTHER);
    return conflicts;
}

static bool has_two_meanings(const struct command_names *names, struct bytes name) {
    return name.len != 0 && command_names_find_either(names, true, 1, &name) !=
                                command_names_find_either(names, false, 1, &name);
}

bool repl_names_are_exchanged(const struct engine *engine) {
    for (int id = COMMAND_NONE + 1; id < COMMAND_COUNT && engine->names != NULL; id++) {
        const struct command *command = command_get((enum command_id)id);
        if (is_in_stream(command) &&
            (has_two_meanings(engine->names, original_name(command)) ||
             has_two_meanings(engine->names, command_names_current(engine->names, command))))
            return true;
    }
    return false;
}

const char *repl_names_find_refusal(const struct engine *engine, unsigned conflicts,
                                    enum repl_names_peer replica) {
    static const char *const refusals[REPL_NAMES_PEER_COUNT] = {
        [REPL_NAMES_PEER_OTHER] =
            "NOMASTERLINK Can't SYNC: the stream has renamed commands; give the replica "
            "its primary's rename-command lines",
        [REPL_NAMES_PEER_STOCK] = "NOMASTERLINK Can't SYNC: the replica may not know a renamed or disabled "
                                  "command of the stream; set repl-command-names on its primary; if both "
                                  "disable the command, give it a secret name instead",
    };
    return conflicts & conflict_bit(engine, replica) ? refusals[replica] : NULL;
}

const struct command *repl_names_find(const struct engine *engine, enum repl_names_peer writer, int argc,
                                      const struct bytes *argv) {
    return command_names_find_either(writer == REPL_NAMES_PEER_OTHER ? NULL : engine->names, /* I2 */
                                     writer == REPL_NAMES_PEER_STOCK, argc, argv);
}

struct bytes repl_names_translate(const struct engine *engine, enum repl_names_peer writer, int argc,
                                  const struct bytes *argv) {
    const struct command *command = repl_names_find(engine, writer, argc, argv);
    return command == repl_names_find(engine, REPL_NAMES_PEER_OTHER, argc, argv) ? argv[0]
                                                                                 : original_name(command);
}

void repl_names_resolve(const struct engine *engine, enum repl_names_peer writer,
                        struct conn_request *request) {
    const struct command *command = repl_names_find(engine, writer, request->argc, request->argv);
    if (command == request->command)
        return;
    request->command = command;
    request->is_simple = request->has_hash = false;
}
