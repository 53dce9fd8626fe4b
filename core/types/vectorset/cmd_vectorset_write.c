/* cmd_vectorset_write.c: VADD, VREM and VSETATTR, which are propagated verbatim.
 *
 * A write changes the element and emits its effect at once. Choosing the edges, which may take long, is a task that
 * keeps the key locked and replies at its end. A node's level is a hash of its name, so the same commands build the
 * same graph on a replica and from the AOF.
 *
 * As in Redis 8.8.0, a write with valid arguments counts as a change for WATCH even if it changes nothing.
 *
 * The task cannot be cancelled, and with an M in the thousands, detaching an element is one long step. An update keeps
 * the attribute, and CAS changes nothing. While a task has a key locked, what waits for it can delay other clients of
 * the shard: FLUSHALL, SWAPDB, a snapshot, a script with undeclared keys, a label query, CLIENT PAUSE and a change of
 * users or of the cluster delay all. With an AOF or replicas, another write to the key delays those that write.
 *
 * A connection's later commands wait until its VADD, VREM, VSETATTR or VSIM has run, but not for the AOF or for
 * replicas. VSETATTR does not validate its text, and an empty text removes the attribute.
 *
 * A long write locks its key on a replica too, where a write that waits for a locked key delays the replication. A
 * snapshot waits only for a VADD, a VREM or a search with NOTHREAD, which locks its key from the start; it passes other
 * searches. In Redis, a long VADD or VREM blocks the whole server. Redis does not propagate a VADD that updates an
 * element, so its replicas miss that until their next full sync. */
#include "core/base/digest/crc64.h"
#include "core/handlers/cmd_memory.h"
#include "core/types/vectorset/cmd_vectorset.h"

#include "core/types/vectorset/errors.def"

enum { DEGREE_DEFAULT = 16, BUILD_BREADTH_DEFAULT = 200 };

struct update_task {
    struct exec_task task;
    struct hnsw_update update;
    bool result;
};

static bool update_step([[maybe_unused]] struct engine *engine, struct exec_task *task, struct resp_out *out,
                        struct budget *budget) {
    struct update_task *t = CONTAINER_OF(task, struct update_task, task);
    bool is_done = hnsw_update_step(&t->update, budget);
    if (is_done)
        resp_bool(out, t->result);
    return is_done;
}

static void update_free(struct exec_task *task) {
    struct update_task *t = CONTAINER_OF(task, struct update_task, task);
    hnsw_update_deinit(&t->update);
    mem_free(t);
}

static struct update_task *update_new(bool result) {
    struct update_task *t = mem_zalloc(sizeof *t);
    t->task = (struct exec_task){.step = update_step, .free = update_free, .keeps_key = true};
    t->result = result;
    return t;
}

/* ---- VADD ---- */

struct add_args {
    struct cmd_vectorset_input input;
    enum vector_kind kind;
    int64_t degree;
    int64_t breadth;
    const struct bytes *attribute; /* NULL: an existing element keeps its attribute */
};

static const char *const kind_words[VECTOR_KIND_COUNT] = {
    [VECTOR_FLOATS] = "noquant",
    [VECTOR_INT8] = "q8",
    [VECTOR_SIGNS] = "bin",
};

/* Parses the option at argv[*at], and moves to its last argument. */
static bool parse_add_option(struct exec *x, int *at, struct add_args *args) {
    struct bytes word = x->argv[*at];
    bool has_value = *at + 1 < x->argc;
    for (enum vector_kind kind = 0; kind < VECTOR_KIND_COUNT; kind++) {
        if (bytes_is_word(word, kind_words[kind])) {
            args->kind = kind;
            return true;
        }
    }
    if (has_value && bytes_is_word(word, "ef"))
        return cmd_vectorset_parse_int(x, ++*at, 1, CMD_VECTORSET_BREADTH_MAX, REPLY_ERR_VECTORSET_EF,
                                       &args->breadth);
    if (has_value && bytes_is_word(word, "m"))
        return cmd_vectorset_parse_int(x, ++*at, HNSW_DEGREE_MIN, HNSW_DEGREE_MAX, REPLY_ERR_VECTORSET_M,
                                       &args->degree);
    if (has_value && bytes_is_word(word, "setattr")) {
        args->attribute = &x->argv[++*at];
        return true;
    }
    if (bytes_is_word(word, "cas")) /* in Redis, CAS moves the search to a thread; it is ignored here */
        return true;
    resp_err(x->out, REPLY_ERR_VECTORSET_ADD_OPTION);
    return false;
}

static bool parse_options(struct exec *x, struct add_args *args) {
    if (args->input.end == x->argc) {
        cmd_reply_arity(x);
        return false;
    }
    for (int at = args->input.end + 1; at < x->argc; at++)
        if (!parse_add_option(x, &at, args))
            return false;
    return true;
}

/* Every VADD must repeat the settings with which the set was created. */
static bool check_settings(struct exec *x, const struct vectorset *set, const struct add_args *args) {
    const struct cmd_vectorset_input *input = &args->input;
    uint32_t dimension = input->reduced != 0 ? input->reduced : input->count;
    if (args->kind != set->graph.space.kind)
        resp_err(x->out, REPLY_ERR_VECTORSET_KIND_MISMATCH);
    else if (args->degree != set->graph.degree)
        resp_err(x->out, REPLY_ERR_VECTORSET_M_MISMATCH);
    else if (input->reduced != 0 && set->projection == NULL && input->count == set->graph.space.dimension)
        resp_err(x->out, REPLY_ERR_VECTORSET_NO_PROJECTION);
    else if (dimension != set->graph.space.dimension || (input->reduced != 0) != (set->projection != NULL))
        cmd_vectorset_reply_dimension(x, set, input->count);
    else if (set->projection != NULL && input->count != set->input_dimension)
        cmd_vectorset_reply_input_dimension(x, set, input->count);
    else
        return true;
    return false;
}

/* Gives an empty set, or replies with an error. */
static struct vectorset *new_set(struct exec *x, const struct add_args *args) {
    const struct cmd_vectorset_input *input = &args->input;
    if ((uint64_t)input->count * input->reduced > VECTORSET_CLIENT_PROJECTION_MAX && !exec_is_replay(x)) {
        resp_err(x->out, REPLY_ERR_VECTORSET_PROJECTION_SIZE);
        return NULL;
    }
    if (!cmd_require(x, cmd_memory_claim(x, (uint64_t)input->count * input->reduced * sizeof(float), 0),
                     REPLY_ERR_OOM))
        return NULL;
    struct flat *projection =
        input->reduced != 0 ? vectorset_try_new_projection(input->count, input->reduced) : NULL;
    if (input->reduced != 0 && projection == NULL) {
        cmd_reply_no_memory(x);
        return NULL;
    }
    return vectorset_new(vector_space_of(args->kind, input->reduced != 0 ? input->reduced : input->count),
                         (uint32_t)args->degree, projection);
}

/* Adds or updates the element, and gives the task that chooses its edges. On failure it changes nothing, replies with
 * an error and returns NULL. */
static struct update_task *put_element(struct exec *x, struct vectorset *set, const struct add_args *args) {
    struct bytes name = x->argv[args->input.end];
    struct vector *vector = cmd_vectorset_new_vector(x, set, &args->input);
    if (vector == NULL)
        return NULL;
    struct vectorset_element *old = vectorset_find(set, name), *element = NULL;
    struct flat *attribute = NULL;
    if (args->attribute == NULL || vectorset_try_new_attribute(*args->attribute, &attribute))
        element =
            old != NULL
                ? old
                : vectorset_add(set, name, vector,
                                hnsw_choose_level(&set->graph, crc64_feed(0, name.ptr, name.len)), NULL);
    if (element == NULL) {
        mem_free(vector);
        mem_free(attribute);
        cmd_reply_no_memory(x);
        return NULL;
    }
    if (args->attribute != NULL)
        vectorset_put_attribute(set, element, attribute);
    set->insertions++;
    set->version = old == NULL ? set->version : 0;
    struct update_task *t = update_new(old == NULL);
    if (old == NULL)
        hnsw_update_connect(&t->update, &set->graph, element->id, (size_t)args->breadth);
    else
        hnsw_update_move(&t->update, &set->graph, element->id, vector, (size_t)args->breadth);
    return t;
}

static void add(struct exec *x, const struct add_args *args) {
    struct key_view kv;
    struct vectorset *set;
    bool exists = key_open_write(x, x->argv[1], &kv);
    bool is_valid = cmd_vectorset_get(&kv, &set) &&
                    (exists ? check_settings(x, set, args) : (set = new_set(x, args)) != NULL);
    struct update_task *t = is_valid ? put_element(x, set, args) : NULL;
    if (t == NULL) {
        if (!exists && is_valid)
            vectorset_free(set);
        effect_signal_modified(&kv);
        return;
    }
    if (exists)
        key_swap(&kv, kv.entry);
    else
        key_put(&kv, entry_new_object(kv.key, VALUE_VECTORSET, 0, set));
    effect_put_verbatim(&kv);
    exec_run_task(x, &t->task, CMD_VECTORSET_FIRST_STEPS);
}

/* VADD key [REDUCE dim] (FP32 blob | VALUES count value...) element [CAS] [NOQUANT | BIN | Q8] [EF breadth]
 *      [SETATTR attribute] [M degree]
 * Replies whether the element is new. */
void cmd_vadd(struct exec *x) {
    struct add_args args = {.kind = VECTOR_INT8, .degree = DEGREE_DEFAULT, .breadth = BUILD_BREADTH_DEFAULT};
    if (cmd_vectorset_parse_input(x, true, &args.input) && parse_options(x, &args))
        add(x, &args);
    mem_free(args.input.components);
}

/* ---- VREM and VSETATTR ---- */

/* Returns the element that argv[2] names. If there is none, returns NULL after replying with WRONGTYPE or with the
 * boolean false. */
static struct vectorset_element *open_element_to_write(struct exec *x, struct key_view *kv_out,
                                                       struct vectorset **set_out) {
    (void)key_open_write(x, x->argv[1], kv_out);
    bool is_valid = cmd_vectorset_get(kv_out, set_out);
    struct vectorset_element *element = *set_out != NULL ? vectorset_find(*set_out, x->argv[2]) : NULL;
    if (element == NULL)
        effect_signal_modified(kv_out);
    if (element == NULL && is_valid)
        resp_bool(x->out, false);
    return element;
}

/* VREM key element. The key is deleted with its last element. */
void cmd_vrem(struct exec *x) {
    struct key_view kv;
    struct vectorset *set;
    struct vectorset_element *element = open_element_to_write(x, &kv, &set);
    if (element == NULL)
        return;
    if (set->graph.count == 1) {
        (void)key_delete(&kv);
        effect_put_verbatim(&kv);
        resp_bool(x->out, true);
        return;
    }
    struct update_task *t = update_new(true);
    vectorset_remove(set, element, &t->update);
    set->version = 0;
    key_swap(&kv, kv.entry);
    effect_put_verbatim(&kv);
    exec_run_task(x, &t->task, CMD_VECTORSET_FIRST_STEPS);
}

/* VSETATTR key element attribute */
void cmd_vsetattr(struct exec *x) {
    struct key_view kv;
    struct vectorset *set;
    struct flat *attribute;
    struct vectorset_element *element = open_element_to_write(x, &kv, &set);
    if (element == NULL)
        return;
    if (!vectorset_try_new_attribute(x->argv[3], &attribute)) {
        cmd_reply_no_memory(x);
        return;
    }
    vectorset_put_attribute(set, element, attribute);
    set->version = 0;
    key_swap(&kv, kv.entry);
    effect_put_verbatim(&kv);
    resp_bool(x->out, true);
}
