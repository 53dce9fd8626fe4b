/* search_index_internal.h: the layout of an index, for the files of this directory. */
#pragma once

#include "core/base/link.h"
#include "core/search/index/search_bitmap.h"
#include "core/search/index/search_defrag.h"
#include "core/search/index/search_index.h"
#include "core/search/index/search_reader.h"
#include "core/search/index/search_record.h"
#include "core/search/index/search_terms.h"
#include "core/search/index/search_vectors.h"

struct search_index_field {
    struct search_terms *terms;     /* TAG: its own; TEXT: the index's words */
    struct search_vectors *vectors; /* VECTOR */
    struct search_postings values;  /* NUMERIC, GEO */
    struct search_postings missing; /* INDEXMISSING */
    uint32_t frequency;             /* TEXT: what one occurrence counts for a word */
    uint32_t stem_frequency;        /* and for its stem; 0 with NOSTEM */
    unsigned sort_slot;             /* holds the string to sort by; 0: none */
    unsigned digest_slot;           /* TEXT, TAG: holds the hash of a long value */
};

/* Tells a matcher what has happened since it began. */
struct search_watch {
    struct link link;
    uint32_t end;                 /* numbers from here on are ignored */
    struct search_bitmap changed; /* updated, added or removed */
    struct search_bitmap added;
};

struct search_word_counts {
    uint32_t length;
    uint32_t frequency_max; /* of a word or a stem */
};

struct search_word_counter {
    uint64_t visit;
    int change; /* added to the document count of each distinct word and stem */
    struct search_word_counts counts;
};

/* The update in progress (search_index_update.c). */
struct search_update {
    bool is_running;
    bool has_document; /* the key belongs in the index, and the reader has its values */
    bool have_words_changed;
    bool is_too_large;     /* the draft is over the limit on growth */
    size_t added_bytes;    /* an estimate of what the new terms and vectors of the draft take */
    size_t repeated_bytes; /* of the draft: words that their field has had before, and that add no posting */
    uint32_t number;       /* of the document, once the draft is complete */
    uint64_t hash;         /* of the key */
    struct search_record *old;    /* NULL for an addition */
    struct search_record *record; /* NULL for a removal, and until the draft is complete */
    unsigned stage, field, pass;
    struct bytes rest; /* what the pass has yet to read; a NULL pointer before it has begun */
    struct bytes text; /* the rest of the value that is being split; a NULL pointer between values */
    struct search_word_counter counter;
};

struct search_index {
    const struct search_schema *schema;
    uint64_t seed;
    struct search_table documents;
    struct search_terms words, stems;
    struct search_stemmer *stemmer;
    struct search_postings due; /* times and documents */
    struct link watches;
    unsigned due_slot; /* the last; it holds the time as a NUMERIC slot would */
    uint64_t visit;    /* for search_term.visit */
    uint64_t length;   /* of all documents */
    uint64_t posting_count, failures;
    size_t document_bytes, posting_bytes, vector_bytes;
    size_t sort_bytes; /* part of document_bytes */
    struct buf error_key;
    struct arena arena; /* what never changes in size */
    struct search_defrag defrag;
    /* used during an update */
    struct search_update update;
    struct search_reader reader;
    struct buf draft, slot, word;
    struct bytes *old_slots, *new_slots;
    struct search_index_field fields[];
};

static inline struct search_record *search_index__record(const struct search_index *index, uint32_t number) {
    return search_table_find(&index->documents, number);
}

/* NULL if the key has no document. */
struct search_record *search_index__find(const struct search_index *index, struct bytes key, uint64_t hash);

/* Counts the words in a document's slots. */
struct search_word_counts search_index__count_words(struct search_index *index, const struct bytes *slots);

/* Ends an update that is in progress, if there is one. Afterwards the index can only be freed. */
void search_index__abandon_update(struct search_index *index);
