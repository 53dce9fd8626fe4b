/* err.c: error messages, and the mapping from errno. */
#include "core/base/err.h"

#include <errno.h>
#include <string.h>

static const struct {
    int errno_value;
    const char *text, *remedy, *both;
} err_rows[ERR_COUNT] = {
#define ERR_ROW(name, errno_value, text, remedy)                                                             \
    [ERR_##name] = {(errno_value), (text), (remedy), text remedy},
#include "core/base/err.def"
#undef ERR_ROW
};

const char *err_text(enum err e) {
    must((unsigned)e < ERR_COUNT);
    return err_rows[e].text;
}

const char *err_explain(enum err e) {
    must((unsigned)e < ERR_COUNT);
    return err_rows[e].both;
}

const char *err_explain_errno(int errno_value) {
    enum err e = err_from_errno(errno_value);
    bool has_remedy = err_rows[e].errno_value == errno_value && err_rows[e].remedy[0] != '\0';
    return has_remedy ? err_rows[e].both : strerror(errno_value);
}

enum err err_from_errno(int errno_value) {
    switch (errno_value) {
    case EINTR: return ERR_AGAIN;
    case EPIPE: return ERR_CLOSED;
    case ENOSYS: return ERR_UNSUPPORTED;
    }
    for (unsigned e = 0; e < ERR_COUNT; e++)
        if (err_rows[e].errno_value == errno_value)
            return (enum err)e;
    return ERR_IO;
}

int err_to_errno(enum err e) {
    must(e != ERR_OK && (unsigned)e < ERR_COUNT);
    return err_rows[e].errno_value != 0 ? err_rows[e].errno_value : EIO;
}
