/* Fuzz target: cmsgpack.unpack, struct.unpack and cjson.decode. The first byte selects the library; for struct, the
 * second is the format length. Decoded cmsgpack and cjson values are re-encoded to exercise the encoders. */
#include "core/base/mem.h"
#include "core/script/lib.h"
#include "core/script/lua_numbers.h"

#include <stdint.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { FUZZ_MEMORY_MAX = 64 * 1024 * 1024 };

static void *fuzz_allocate(void *ctx, void *block, size_t old_bytes, size_t bytes) {
    size_t *used = ctx;
    if (!block)
        old_bytes = 0; /* for a new block, Lua passes a type tag here */
    if (bytes > old_bytes && *used + (bytes - old_bytes) > FUZZ_MEMORY_MAX)
        return NULL;
    *used += bytes - old_bytes;
    if (bytes)
        return mem_realloc(block, bytes);
    mem_free(block);
    return NULL;
}

/* Calls function `name` of the library at index 1 with the `count` values on top. */
static int fuzz_call(lua_State *L, const char *name, int count) {
    lua_getfield(L, 1, name);
    lua_insert(L, -1 - count);
    return lua_pcall(L, count, 1, 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static const struct {
        lua_CFunction open;
        const char *read;
        const char *write;
    } libs[] = {
        {lib_cmsgpack_open, "unpack", "pack"},
        {lib_struct_open, "unpack", NULL},
        {lib_cjson_open, "decode", "encode"},
    };
    if (size < 2)
        return 0;
    size_t which = data[0] % COUNT_OF(libs);
    const char *text = (const char *)data + 1;
    size--;
    size_t used = 0;
    lua_State *L = lua_newstate(fuzz_allocate, &used);
    lua_numbers_check(L);
    libs[which].open(L);
    if (libs[which].write) {
        lua_pushlstring(L, text, size);
        if (fuzz_call(L, libs[which].read, 1) == 0)
            fuzz_call(L, libs[which].write, 1);
    } else {
        size_t format = (uint8_t)text[0] < size ? (uint8_t)text[0] : size - 1;
        lua_pushlstring(L, text + 1, format);
        lua_pushlstring(L, text + 1 + format, size - 1 - format);
        fuzz_call(L, libs[which].read, 2);
    }
    lua_close(L);
    must(used == 0);
    return 0;
}
