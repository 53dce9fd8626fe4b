/* address_space.c: trades speed for address space when that is limited.
 *
 * mimalloc reserves 32 MiB for each thread that calls malloc, also from inside another library, and has no setting for
 * that. Its library replaces malloc because it precedes the C library in the search order; preloading the C library
 * reverses the order.
 *
 * Preloading takes a second execution of the program, which does not work if that is set-user-ID or has file
 * capabilities. Under a limit below 256 MiB for each shard, plus 256 MiB, the shards also share one allocator. There
 * is then no active defragmentation, and the allocator_* fields of INFO are 0.
 *
 * The C library's malloc and smaller stacks are used under a limit below 16 GiB. */
#include "core/os/address_space.h"

#include "core/base/buf.h"
#include "core/base/heap.h"
#include "core/base/mem.h"

#include <gnu/lib-names.h>
#include <malloc.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <unistd.h>

#define LOW_LIMIT_BYTES (UINT64_C(16) << 30)
#define PRELOAD_SUFFIX  ":" LIBC_SO

enum {
    BYTES_PER_HEAP = 256 << 20,
    BYTES_PER_ARENA = 1 << 30, /* each further arena of the C library reserves 64 MiB */
    STACK_BYTES = 1 << 20,
    SHARD_STACK_BYTES = 4 << 20, /* Lua nests 200 C calls, each with a buffer of 8 KiB */
};

/* Sets LD_PRELOAD to the first `len` bytes of `kept`, which may be its current value, followed by `suffix`. */
static void set_preload(const char *kept, size_t len, const char *suffix) {
    struct buf value = {0};
    buf_printf(&value, "%.*s%s%c", (int)len, kept, suffix, '\0');
    (void)(value.ptr[0] ? setenv("LD_PRELOAD", value.ptr, 1) : unsetenv("LD_PRELOAD"));
    buf_deinit(&value);
}

/* Executes the program again with the C library in LD_PRELOAD, which makes it provide malloc. The function returns in
 * the new program, if executing is not needed, or if executing fails. In each case LD_PRELOAD has its original value
 * afterwards. */
static void preload_libc(char **argv) {
    const char *preload = getenv("LD_PRELOAD");
    preload = preload ? preload : "";
    size_t len = strlen(preload), suffix_len = strlen(PRELOAD_SUFFIX);
    if (len >= suffix_len && strcmp(preload + len - suffix_len, PRELOAD_SUFFIX) == 0) {
        set_preload(preload, len - suffix_len, "");
        return;
    }
    char allocator[32];
    mem_allocator_name(allocator, sizeof allocator);
    if (strcmp(allocator, "libc") == 0 || getauxval(AT_SECURE)) /* the loader would remove the variable */
        return;
    set_preload(preload, len, PRELOAD_SUFFIX);
    execv((const char *)getauxval(AT_EXECFN), argv);
    preload = getenv("LD_PRELOAD");
    set_preload(preload ? preload : "", len, "");
}

void address_space_prepare(char **argv) {
    uint64_t limit = heap_address_limit_bytes();
    if (limit >= LOW_LIMIT_BYTES)
        return;
    preload_libc(argv);
    (void)mallopt(M_ARENA_MAX, 1 + (int)(limit / BYTES_PER_ARENA));
    pthread_attr_t attributes;
    pthread_attr_init(&attributes);
    pthread_attr_setstacksize(&attributes, STACK_BYTES);
    (void)pthread_setattr_default_np(&attributes);
    pthread_attr_destroy(&attributes);
}

bool address_space_fits_heaps(unsigned shard_count) {
    return heap_address_limit_bytes() / BYTES_PER_HEAP > shard_count;
}

size_t address_space_shard_stack_bytes(void) {
    size_t bytes = SHARD_STACK_BYTES;
    pthread_attr_t defaults;
    pthread_attr_init(&defaults);
    if (heap_address_limit_bytes() >= LOW_LIMIT_BYTES)
        pthread_attr_getstacksize(&defaults, &bytes);
    pthread_attr_destroy(&defaults);
    return bytes;
}

int address_space_create_shard_thread(pthread_t *thread_out, void *(*run)(void *ctx), void *ctx) {
    pthread_attr_t attributes;
    pthread_attr_init(&attributes);
    pthread_attr_setstacksize(&attributes, address_space_shard_stack_bytes());
    int error = pthread_create(thread_out, &attributes, run, ctx);
    pthread_attr_destroy(&attributes);
    return error;
}
