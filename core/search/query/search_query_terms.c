/* search_query_terms.c: words, phrases, tags and their patterns.
 *
 * For each term, the parser first substitutes a parameter, then removes escapes, and then converts to lower case. So
 * the value of a parameter may hold escapes too. A suffix (*ing), an infix (*oas*) and w'...' become glob patterns.
 *
 * As in Redis, ? in a pattern is one character of a word but one byte of a tag, and a fuzzy word sometimes forgives one
 * more mistake at its end: %form% finds "fomr". Unlike in Redis:
 *
 *   - A $ separates the words of a phrase, as it does in a document.
 *   - A pattern or fuzzy word never stands for a stem, and stems do not match in NOSTEM fields.
 *   - A tag of several words keeps its case in a CASESENSITIVE field. In w'...', a backslash makes a star literal.
 *   - An infix works on a field without WITHSUFFIXTRIE although another field has it. */
#include "core/search/query/search_parser.h"

enum { EDITS_MAX = 3 };

void query__add_text_field(struct search_text_fields *set, const struct search_field *field) {
    if (field != NULL && field->kind == SEARCH_TEXT && !(field->flags & SEARCH_NOINDEX))
        set->bits[field->text_number / 64] |= UINT64_C(1) << field->text_number % 64;
}

static bool is_any_in_scope(const struct search_parser *p, const struct search_text_fields *set) {
    uint64_t common = 0;
    for (size_t i = 0; i < COUNT_OF(set->bits); i++)
        common |= set->bits[i] & p->scope.bits[i];
    return common != 0;
}

static void fail_empty(struct search_parser *p) {
    query__fail(
        p, "SEARCH_SYNTAX Use `INDEXEMPTY` in field creation in order to index and query for empty strings");
}

static struct bytes fold(struct search_parser *p, struct bytes text, bool keeps_case) {
    return keeps_case ? text : search_text_fold(text, &p->folded);
}

/* ---- patterns ---- */

static bool is_at_pattern(const struct search_parser *p) {
    return query__is_at(p, TOKEN_AFFIX) || query__is_at(p, TOKEN_WILDCARD);
}

static struct bytes to_glob(const struct search_token *token, struct bytes text, struct buf *glob) {
    glob->len = 0;
    if (token->has_star_before)
        buf_put_char(glob, '*');
    for (size_t at = 0; at < text.len; at++) {
        bool is_escaped = search_lexer_is_escape(text, at);
        at += is_escaped;
        char c = text.ptr[at];
        bool is_literal = is_escaped || token->kind != TOKEN_WILDCARD;
        if (c == '[' || c == '\\' || (is_literal && (c == '*' || c == '?')))
            buf_put_char(glob, '\\');
        buf_put_char(glob, c);
    }
    if (token->has_star_after)
        buf_put_char(glob, '*');
    return buf_bytes(glob);
}

/* Consumes a pattern into a WORD or TAG clause. */
static struct clause *parse_pattern(struct search_parser *p, struct clause *clause, bool keeps_case) {
    struct search_token token = query__take(p);
    struct bytes value = query__resolve(p, &token), text = query__unescape(p, value);
    if (text.len < (token.kind == TOKEN_AFFIX ? p->options->affix_bytes_min : 1))
        clause->node.kind = SEARCH_NODE_NONE;
    clause->node.term.pattern = SEARCH_PREFIX;
    if (token.kind == TOKEN_WILDCARD || token.has_star_before) {
        clause->node.term.pattern = SEARCH_GLOB;
        query__check_limit(p, text.len, SEARCH_QUERY_PATTERN_BYTES_MAX, "bytes in a pattern");
        text = to_glob(&token, value, &p->unescaped);
    }
    clause->node.term.text = arena_copy(p->arena, fold(p, text, keeps_case));
    return clause;
}

/* ---- words ---- */

static bool is_stop_word(const struct search_parser *p, struct bytes word) {
    return !p->options->keeps_stop_words && search_stop_words_has(p->schema->stop_words, word);
}

static struct clause *new_word(struct search_parser *p, struct bytes word) {
    struct clause *clause =
        query__new(p, is_any_in_scope(p, &p->scope) ? SEARCH_NODE_WORD : SEARCH_NODE_NONE);
    clause->node.term.text = arena_copy(p->arena, word);
    clause->node.term.fields = p->scope;
    if (p->schema->flags & SEARCH_NOFIELDS) /* Redis then does not know which field a word is in */
        memset(&clause->node.term.fields, 0xff, sizeof clause->node.term.fields);
    return clause;
}

static struct clause *parse_word(struct search_parser *p, bool is_quoted) {
    bool is_parameter = query__is_at(p, TOKEN_PARAMETER);
    bool is_number = query__is_at(p, TOKEN_NUMBER);
    struct bytes value = query__value(p), word = fold(p, query__unescape(p, value), false);
    if (is_parameter)
        is_number = num_parse_double(value, &(double){0}) || bytes_is_word(value, "nan");
    /* Only dialect 1 looks for other forms of a number, such as "1990s" in French. */
    bool is_exact = is_quoted || p->options->is_verbatim || (is_number && p->lexer.dialect != 1);
    if (!is_parameter && is_stop_word(p, word))
        return NULL;
    struct clause *clause = new_word(p, word);
    if (word.len == 0 && !is_any_in_scope(p, &p->empty_fields)) {
        clause->node.kind = SEARCH_NODE_NONE;
        if (p->is_in_field)
            fail_empty(p);
    }
    if (word.len != 0 && !is_exact && is_any_in_scope(p, &p->stemmed_fields))
        clause->node.term.pattern = SEARCH_STEMMED;
    return clause;
}

static bool is_at_indexed_word(struct search_parser *p) {
    return query__is_at(p, TOKEN_WORD) && !is_stop_word(p, fold(p, p->lexer.token.text, false));
}

/* Parses adjacent words, which in dialect 1 bind more tightly than any operator. The sequence ends at a stop word,
 * and at a number that is not its first or second word. */
static struct clause *parse_adjacent_words(struct search_parser *p) {
    struct clause *words = parse_word(p, false);
    if (words != NULL && query__is_at(p, TOKEN_NUMBER))
        words = query__join(p, SEARCH_NODE_AND, words, parse_word(p, false));
    while (words != NULL && is_at_indexed_word(p))
        words = query__join(p, SEARCH_NODE_AND, words, parse_word(p, false));
    return words;
}

/* Parses a phrase in quotes. Stop words are left out, because they take no position in a document either. */
static struct clause *parse_phrase(struct search_parser *p) {
    struct clause *words = NULL;
    if (query__accept(p, '"')) {
        do
            words = query__join(p, SEARCH_NODE_AND, words, parse_word(p, true));
        while (query__is_at_value(p));
        query__expect(p, '"');
    } else {
        struct bytes rest = query__value(p), word;
        while (!p->has_failed && (word = search_text_next_word(&rest, &p->folded)).len != 0)
            if (!is_stop_word(p, word))
                words = query__join(p, SEARCH_NODE_AND, words, new_word(p, word));
    }
    if (words == NULL)
        return query__new(p, SEARCH_NODE_NONE);
    if (words->node.kind == SEARCH_NODE_AND) {
        words->node.phrase.slop = 0;
        words->node.phrase.is_in_order = true;
        words->is_closed = words->is_quoted = true;
    }
    return words;
}

static struct clause *parse_fuzzy(struct search_parser *p) {
    unsigned edits = 0;
    while (edits < EDITS_MAX && query__accept(p, '%'))
        edits++;
    struct bytes word = fold(p, query__unescape(p, query__value(p)), false);
    query__check_limit(p, word.len, SEARCH_QUERY_PATTERN_BYTES_MAX, "bytes in a pattern");
    struct clause *clause = new_word(p, word);
    clause->node.term.pattern = SEARCH_FUZZY;
    clause->node.term.edits = edits;
    clause->node.term.finds_empty = p->lexer.dialect != 1 && word.len <= edits;
    for (; edits > 0; edits--)
        query__expect(p, '%');
    return clause;
}

struct clause *query__text(struct search_parser *p) {
    if (query__is_at(p, '%'))
        return parse_fuzzy(p);
    if (is_at_pattern(p))
        return parse_pattern(p, new_word(p, BYTES_NONE), false);
    if (query__is_at(p, '"') || (query__is_at(p, TOKEN_QUOTED) && p->lexer.token.text.len != 0))
        return parse_phrase(p);
    return p->lexer.dialect == 1 ? parse_adjacent_words(p) : parse_word(p, false);
}

/* ---- tags ---- */

/* Parses one tag. Several words, as in {new york}, form one tag with single spaces between them. */
static struct clause *parse_tag(struct search_parser *p, const struct search_field *field) {
    struct clause *clause = query__leaf(p, SEARCH_NODE_TAG, field);
    unsigned flags = field != NULL ? field->flags : 0;
    if (is_at_pattern(p))
        return parse_pattern(p, clause, flags & SEARCH_CASESENSITIVE);
    bool is_parameter = query__is_at(p, TOKEN_PARAMETER);
    struct bytes tag = query__unescape(p, query__value(p));
    while (query__is_at_value(p)) {
        buf_put_char(&p->unescaped, ' ');
        tag = query__append_unescaped(p, query__value(p));
    }
    if (tag.len == 0 && !is_parameter && !(flags & SEARCH_INDEXEMPTY))
        fail_empty(p);
    clause->node.term.text = arena_copy(p->arena, fold(p, tag, flags & SEARCH_CASESENSITIVE));
    return clause;
}

struct clause *query__tags(struct search_parser *p, const struct search_token *name) {
    const struct search_field *field = query__field(p, name, SEARCH_TAG);
    struct clause *tags = NULL;
    do
        tags = query__join(p, SEARCH_NODE_OR, tags, parse_tag(p, field));
    while (query__accept(p, '|'));
    query__expect(p, '}');
    return tags;
}
