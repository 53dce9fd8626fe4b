/* cmd_docs.c: builds the COMMAND DOCS reply.
 *
 * A recursive descent parser reads the command's syntax string (grammar: command_docs.def) and writes the argument
 * tree as it goes. The strings are constants, so a syntax error is a bug and asserts; a unit test parses them all. */
#include "core/handlers/server/cmd_docs.h"

#include "core/command/command_docs.h"
#include "core/exec/modules.h"

struct reader {
    const char *at;
};

/* One parsed argument. */
struct argument {
    struct bytes name;
    struct bytes display; /* the name that hints show */
    struct bytes type;
    struct bytes token;
    const char *inner; /* start of the nested arguments after '(', or NULL */
    int key_spec;      /* -1: no key */
    bool is_optional;
    bool is_multiple;
    bool has_multiple_token;
};

static bool is_word_char(char c) {
    return c != '\0' && strchr(" |()[]=@.", c) == NULL;
}

/* A colon introduces a type only if the type is known, so "ip:port" is a plain name. */
static bool is_type(struct bytes word) {
    static const char *const types[] = {"string", "integer", "double", "key", "pattern", "unix-time"};
    for (size_t i = 0; i < COUNT_OF(types); i++) {
        if (bytes_equal(word, bytes_cstr(types[i])))
            return true;
    }
    return false;
}

static struct bytes read_word(struct reader *r) {
    const char *start = r->at;
    while (is_word_char(*r->at))
        r->at++;
    if (r->at == start && *r->at == '=') /* a literal "=", as in MAXLEN = 5 */
        r->at++;
    must(r->at != start);
    return bytes_of(start, (size_t)(r->at - start));
}

static bool is_token(struct bytes word) {
    bool has_upper = false;
    for (size_t i = 0; i < word.len; i++) {
        char c = word.ptr[i];
        if (c >= 'a' && c <= 'z')
            return false;
        has_upper = has_upper || (c >= 'A' && c <= 'Z');
    }
    return has_upper;
}

/* True if the level that begins at `text` is a choice: (a|b), not (a b). */
static bool is_choice(const char *text) {
    int depth = 0;
    for (const char *p = text; *p != '\0' && (depth > 0 || *p != ')'); p++) {
        depth += *p == '(' || *p == '[' ? 1 : *p == ')' || *p == ']' ? -1 : 0;
        if (depth == 0 && *p == '|')
            return true;
    }
    return false;
}

static void read_name_and_type(struct argument *a, struct bytes word) {
    const char *colon = memrchr(word.ptr, ':', word.len);
    a->name = word;
    a->type = bytes_equal(word, BYTES_LIT("key"))       ? BYTES_LIT("key")
              : bytes_equal(word, BYTES_LIT("pattern")) ? BYTES_LIT("pattern")
                                                        : BYTES_LIT("string");
    if (colon == NULL)
        return;
    struct bytes type = bytes_of(colon + 1, word.len - (size_t)(colon + 1 - word.ptr));
    if (is_type(type)) {
        a->name = bytes_of(word.ptr, (size_t)(colon - word.ptr));
        a->type = type;
    }
}

/* Splits "name/display". */
static void read_display(struct argument *a) {
    const char *slash = memchr(a->name.ptr, '/', a->name.len);
    a->display = a->name;
    if (slash == NULL)
        return;
    a->name.len = (size_t)(slash - a->name.ptr);
    a->display = bytes_of(slash + 1, a->display.len - a->name.len - 1);
}

/* Skips a group whose '(' was just read. */
static void skip_group(struct reader *r) {
    for (int depth = 1; depth > 0; r->at++) {
        must(*r->at != '\0');
        depth += *r->at == '(' ? 1 : *r->at == ')' ? -1 : 0;
    }
}

static struct argument read_argument(struct reader *r) {
    struct argument a = {.key_spec = -1};
    a.is_optional = *r->at == '[';
    r->at += a.is_optional ? 1 : 0;
    struct bytes word = read_word(r);
    if (is_token(word) && *r->at == ' ') {
        a.token = word;
        r->at++;
        word = read_word(r);
    }
    read_name_and_type(&a, word);
    read_display(&a);
    if (is_token(word)) {
        a.token = word;
        a.type = BYTES_LIT("pure-token");
    }
    if (*r->at == '=') {
        r->at++;
        if (*r->at == '(') {
            a.inner = ++r->at;
            a.type = is_choice(a.inner) ? BYTES_LIT("oneof") : BYTES_LIT("block");
            skip_group(r);
        } else {
            a.token = read_word(r);
            if (bytes_equal(a.token, BYTES_LIT("''")))
                a.token.len = 0;
            a.type = BYTES_LIT("pure-token");
        }
    }
    if (bytes_equal(a.type, BYTES_LIT("key")))
        a.key_spec = 0;
    if (*r->at == '@') {
        a.key_spec = r->at[1] - '0';
        r->at += 2;
    }
    if (strncmp(r->at, "...", 3) == 0) {
        a.is_multiple = true;
        r->at += 3;
        a.has_multiple_token = *r->at == '+';
        r->at += a.has_multiple_token ? 1 : 0;
    }
    if (a.is_optional) {
        must(*r->at == ']');
        r->at++;
    }
    return a;
}

static void reply_arguments(struct exec *x, const char *syntax);

static void reply_pair(struct exec *x, const char *name, struct bytes value) {
    resp_bulk_cstr(x->out, name);
    resp_bulk(x->out, value);
}

static void reply_name(struct exec *x, const char *field, struct bytes name) {
    char lower[64];
    must(name.len <= sizeof(lower));
    bool is_from_token = is_token(name);
    for (size_t i = 0; i < name.len; i++) {
        char c = name.ptr[i];
        lower[i] = (char)(is_from_token && c >= 'A' && c <= 'Z' ? c + 32 : c);
    }
    reply_pair(x, field, bytes_of(lower, name.len));
}

static void reply_argument(struct exec *x, const struct argument *a) {
    size_t mark = resp_defer(x->out);
    size_t pairs = 2;
    reply_name(x, "name", a->name);
    reply_pair(x, "type", a->type);
    if (a->inner == NULL) {
        reply_name(x, "display_text", a->display);
        pairs++;
    }
    if (a->key_spec >= 0) {
        resp_bulk_cstr(x->out, "key_spec_index");
        resp_int(x->out, a->key_spec);
        pairs++;
    }
    if (a->token.ptr != NULL) {
        reply_pair(x, "token", a->token);
        pairs++;
    }
    if (a->is_optional || a->is_multiple) {
        resp_bulk_cstr(x->out, "flags");
        resp_set(x->out, (size_t)a->is_optional + a->is_multiple + a->has_multiple_token);
        if (a->is_optional)
            RESP_SIMPLE_LIT(x->out, "optional");
        if (a->is_multiple)
            RESP_SIMPLE_LIT(x->out, "multiple");
        if (a->has_multiple_token)
            RESP_SIMPLE_LIT(x->out, "multiple_token");
        pairs++;
    }
    if (a->inner != NULL) {
        resp_bulk_cstr(x->out, "arguments");
        reply_arguments(x, a->inner);
        pairs++;
    }
    resp_defer_map(x->out, mark, pairs);
}

/* Writes the arguments of one nesting level, up to ')' or the end of the string. */
static void reply_arguments(struct exec *x, const char *syntax) {
    struct reader r = {syntax};
    size_t mark = resp_defer(x->out);
    size_t count = 0;
    while (*r.at != '\0' && *r.at != ')') {
        struct argument a = read_argument(&r);
        reply_argument(x, &a);
        count++;
        if (*r.at == ' ' || *r.at == '|')
            r.at++;
    }
    resp_defer_array(x->out, mark, count);
}

static size_t reply_doc_flags(struct exec *x, const struct command_docs *docs) {
    if (docs->deprecated_since == NULL && !docs->is_system)
        return 0;
    resp_bulk_cstr(x->out, "doc_flags");
    resp_set(x->out, 1);
    resp_simple(x->out, docs->is_system ? BYTES_LIT("syscmd") : BYTES_LIT("deprecated"));
    if (docs->is_system)
        return 1;
    reply_pair(x, "deprecated_since", bytes_cstr(docs->deprecated_since));
    reply_pair(x, "replaced_by", bytes_cstr(docs->replaced_by));
    return 3;
}

/* Writes a command's map entries, except "subcommands", and returns their number. */
static size_t reply_doc_fields(struct exec *x, const struct command *c) {
    const struct command_docs *docs = command_docs_get(c);
    reply_pair(x, "summary", bytes_cstr(c->summary));
    reply_pair(x, "since", bytes_cstr(c->since));
    reply_pair(x, "group", bytes_cstr(command_group_name((enum command_group)c->group)));
    reply_pair(x, "complexity", bytes_cstr(c->complexity));
    const struct data_type_module *module = modules_find_by_command(c);
    if (module != NULL)
        reply_pair(x, "module", bytes_cstr(module->name));
    size_t pairs = (module != NULL ? 5 : 4) + reply_doc_flags(x, docs);
    if (docs->syntax[0] != '\0') {
        resp_bulk_cstr(x->out, "arguments");
        reply_arguments(x, docs->syntax);
        pairs++;
    }
    return pairs;
}

static void reply_one(struct exec *x, const struct command *c) {
    resp_bulk_cstr(x->out, c->fullname);
    size_t mark = resp_defer(x->out);
    size_t pairs = reply_doc_fields(x, c);
    resp_defer_map(x->out, mark, pairs);
}

void cmd_docs_reply(struct exec *x, const struct command *c) {
    resp_bulk_cstr(x->out, c->fullname);
    size_t mark = resp_defer(x->out);
    size_t pairs = reply_doc_fields(x, c);
    size_t subs_mark = 0;
    size_t subs = 0;
    const struct command *sub = NULL;
    while ((sub = command_sub_next(c, sub)) != NULL) {
        if (sub->flags & CMD_INTERNAL)
            continue;
        if (subs++ == 0) {
            resp_bulk_cstr(x->out, "subcommands");
            subs_mark = resp_defer(x->out);
        }
        reply_one(x, sub);
    }
    if (subs > 0) {
        resp_defer_map(x->out, subs_mark, subs);
        pairs++;
    }
    resp_defer_map(x->out, mark, pairs);
}
