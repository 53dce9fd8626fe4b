/* Defragmentation and memory accounting of each row of core/types/types.def, with its sample (test/types/samples). */
#include "test/unit/core/handlers/cmd_harness.h"

#include "core/base/heap.h"
#include "core/keyspace/keyspace_defrag.h"

enum { SIZE = 400 };

static const char *const samples[] = {
#define TYPE(id, prefix, ...)        "test/types/samples/" #prefix ".txt",
#define MODULE_TYPE(id, prefix, ...) "test/types/samples/" #prefix ".txt",
#include "core/types/types.def"
};

static void run_line(struct harness *h, const char *pattern, unsigned round) {
    struct buf line = {0};
    struct buf reply = {0};
    for (const char *c = pattern; *c != '\0'; c++) {
        if (*c != '%' || strchr("ksnct", c[1]) == NULL)
            buf_put_char(&line, *c);
        else if (*++c == 'k')
            buf_put_char(&line, 'k');
        else if (*c == 't')
            buf_printf(&line, "t%0*u", (int)(round % 5 * 40), round);
        else
            buf_printf(&line, "%u", *c == 's' ? SIZE : *c == 'c' ? round + 1 : 1 + round * 7 % (SIZE - 1));
    }
    harness_feed(&h->engine, &h->db, 2, buf_bytes(&line), &reply, NULL);
    cr_assert_neq(reply.ptr[0], '-', "%s", pattern);
    buf_deinit(&line);
    buf_deinit(&reply);
}

static void run_section(struct harness *h, const char *path, const char *section, unsigned rounds) {
    char line[1000];
    FILE *file = fopen(path, "r");
    cr_assert_not_null(file, "%s is missing", path);
    for (unsigned round = 0; round < rounds; round++, rewind(file))
        while (fgets(line, sizeof line, file) != NULL)
            if (strncmp(line, section, strlen(section)) == 0)
                run_line(h, line + strlen(section), round);
    (void)fclose(file);
}

static void check_type(const char *path) {
    struct heap *heaps[] = {heap_new(), heap_new()};
    struct harness h;
    mem_use_heap(heaps[0]);
    harness_init(&h);
    h.engine.effects_on = false;
    h.engine.ops.on_event = NULL;
    run_section(&h, path, "create", 1);
    run_section(&h, path, "fill", SIZE);
    run_section(&h, path, "change", 20);
    struct keyspace *ks = h.engine.dbs[0];
    size_t before = heap_stats(heaps[0]).allocated;
    mem_use_heap(heaps[1]);
    struct keyspace_defrag pass = {0};
    while (!keyspace_defrag_step(
        ks, &pass, &(struct mem_defrag){.mode = MEM_DEFRAG_ALL, .budget = BUDGET_FIXED(BUDGET_BLOCK_WORK)}))
        continue;
    heap_collect(heaps[0]);
    if (before != 0) /* ASan builds bypass the heaps */
        cr_expect_eq(before - heap_stats(heaps[0]).allocated, keyspace_bytes(ks), "%s", path);
    keyspace_check(ks);
    run_section(&h, path, "change", 20);
    run_line(&h, "UNLINK %k\n", 0);
    cr_expect_eq(keyspace_bytes(ks), 0, "%s", path);
    harness_deinit(&h);
    mem_use_heap(NULL);
    for (size_t i = 0; i < COUNT_OF(heaps); i++) {
        heap_collect(heaps[i]);
        cr_expect_eq(heap_stats(heaps[i]).allocated, 0, "%s", path);
        heap_delete(heaps[i]);
    }
}

Test(all_types, defragmentation_moves_exactly_the_accounted_bytes_and_all_are_freed) {
    for (size_t i = 0; i < COUNT_OF(samples); i++)
        check_type(samples[i]);
}
