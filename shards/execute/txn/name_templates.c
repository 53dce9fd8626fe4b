/* name_templates.c: guesses every way in which one input could give a name, and lets the next call decide. */
#include "shards/execute/txn/name_templates.h"

/* The bits of the inputs. KEYS begins at 0. The empty text is last, so that a constant name is the last guess. */
enum { INPUT_FIRST_ARG = 15, INPUT_EMPTY = 63 };

static uint64_t input_lowest(uint64_t bits) {
    return bits & -bits;
}

/* Finds the input for the lowest of the bits. Returns false if the call lacks it. */
static bool input_find(const struct name_inputs *inputs, uint64_t bits, struct bytes *text_out) {
    unsigned i = (unsigned)__builtin_ctzll(bits);
    if (i == INPUT_EMPTY)
        *text_out = BYTES_LIT("");
    else if (i < INPUT_FIRST_ARG && i < inputs->key_count)
        *text_out = inputs->words[i];
    else if (i >= INPUT_FIRST_ARG && i - INPUT_FIRST_ARG < inputs->arg_count)
        *text_out = inputs->words[inputs->key_count + i - INPUT_FIRST_ARG];
    else
        return false;
    return text_out->len <= NAME_TEMPLATES_INPUT_BYTES;
}

/* True if the name has the template's prefix and suffix. */
static bool template_fits(const struct name_template *t, struct bytes name) {
    return name.len >= (size_t)t->prefix_len + t->suffix_len &&
           bytes_equal_short(bytes_of(t->text + t->prefix_len, t->suffix_len),
                             bytes_of(name.ptr + name.len - t->suffix_len, t->suffix_len)) &&
           bytes_equal_short(bytes_of(t->text, t->prefix_len), bytes_of(name.ptr, t->prefix_len));
}

/* Of several guesses that give the same name, only the first is kept. */
enum name_match name_templates_match(struct name_templates *all, const struct name_inputs *inputs,
                                     struct bytes name) {
    enum name_match match = NAME_UNKNOWN;
    for (size_t i = 0; i < all->count; i++) {
        struct name_template *t = &all->items[i];
        if (!template_fits(t, name))
            continue;
        struct bytes text,
            middle = bytes_of(name.ptr + t->prefix_len, name.len - t->prefix_len - t->suffix_len);
        for (uint64_t bits = match == NAME_UNKNOWN ? t->inputs : t->confirmed; bits != 0; bits &= bits - 1) {
            if (!input_find(inputs, bits, &text) || !bytes_equal_short(text, middle))
                continue;
            t->matched |= input_lowest(bits);
            match = match == NAME_PREDICTED || (t->confirmed & input_lowest(bits)) ? NAME_PREDICTED
                                                                                   : NAME_GUESSED;
        }
    }
    return match;
}

/* An input that the call lacks stays as it is, because the number of arguments may vary. */
void name_templates_end_call(struct name_templates *all, const struct name_inputs *inputs) {
    size_t kept = 0;
    for (size_t i = 0; i < all->count; i++) {
        struct name_template *t = &all->items[i];
        struct bytes text;
        for (uint64_t bits = t->inputs & ~t->matched; bits != 0; bits &= bits - 1)
            if (input_find(inputs, bits, &text))
                t->inputs &= ~input_lowest(bits);
        t->confirmed = (t->confirmed | t->matched) & t->inputs;
        t->matched = 0;
        if (t->inputs != 0)
            all->items[kept++] = *t;
    }
    all->count = kept;
}

/* Returns the template for the text around `middle`, which is a part of the name. Adds it if it is new. Returns NULL if
 * there is no room. */
static struct name_template *template_get(struct name_templates *all, struct bytes name,
                                          struct bytes middle) {
    size_t prefix_len = (size_t)(middle.ptr - name.ptr), suffix_len = name.len - prefix_len - middle.len;
    for (size_t i = 0; i < all->count; i++) {
        struct name_template *t = &all->items[i];
        if (t->prefix_len == prefix_len && t->suffix_len == suffix_len && template_fits(t, name))
            return t;
    }
    if (all->count == NAME_TEMPLATES_MAX || prefix_len + suffix_len > NAME_TEMPLATES_TEXT_BYTES)
        return NULL;
    struct name_template *t = DYNARRAY_EXTEND(all, 1);
    *t = (struct name_template){.prefix_len = (uint8_t)prefix_len, .suffix_len = (uint8_t)suffix_len};
    memcpy(t->text, name.ptr, prefix_len);
    memcpy(t->text + prefix_len, middle.ptr + middle.len, suffix_len);
    return t;
}

void name_templates_guess(struct name_templates *all, const struct name_inputs *inputs, struct bytes name) {
    if (name.len > NAME_TEMPLATES_TEXT_BYTES + NAME_TEMPLATES_INPUT_BYTES)
        return;
    for (uint64_t bit = 1; bit != 0; bit <<= 1) {
        struct bytes text;
        if (!input_find(inputs, bit, &text) || (text.len == 0 && bit >> INPUT_EMPTY == 0))
            continue;
        text.ptr = memmem(name.ptr, name.len, text.ptr, text.len);
        struct name_template *t = text.ptr != NULL ? template_get(all, name, text) : NULL;
        if (t != NULL)
            t->inputs |= bit;
    }
}

void name_templates_predict(const struct name_templates *all, const struct name_inputs *inputs,
                            void (*on_name)(void *ctx, struct bytes name), void *ctx) {
    char name[NAME_TEMPLATES_TEXT_BYTES + NAME_TEMPLATES_INPUT_BYTES];
    for (size_t i = 0; i < all->count; i++) {
        const struct name_template *t = &all->items[i];
        for (uint64_t bits = t->confirmed; bits != 0; bits &= bits - 1) {
            struct bytes text;
            if (!input_find(inputs, bits, &text))
                continue;
            char *end = bytes_copy_short(name, bytes_of(t->text, t->prefix_len));
            end = bytes_copy_short(end, text);
            end = bytes_copy_short(end, bytes_of(t->text + t->prefix_len, t->suffix_len));
            on_name(ctx, bytes_of(name, (size_t)(end - name)));
        }
    }
}
