/* search_index_internal.h: the layout of an index, for the files of this directory. */
#pragma once

#include "core/base/link.h"
#include "core/search/index/search_bitmap.h"
#include "core/search/index/search_defrag.h"
#include "core/search/index/search_excluded.h"
#include "core/search/index/search_index.h"
#include "core/search/index/search_reader.h"
#include "core/search/index/search_record.h"
#include "core/search/index/search_terms.h"
#include "core/search/index/search_vectors.h"

/* The structures of an index for one field of its schema. */
struct search_index_field {
    struct search_terms *terms;     /* TAG: the field's own dictionary; TEXT: search_index.words */
    struct search_vectors *vectors; /* VECTOR */
    struct search_postings values;  /* NUMERIC, GEO: pairs of a value and a document */
    struct search_postings missing; /* INDEXMISSING: the documents that lack the field */
    uint32_t frequency;             /* TEXT: what one occurrence adds to the frequency of a word */
    uint32_t stem_frequency;        /* TEXT: what one occurrence adds for the stem; 0 with NOSTEM */
    unsigned sort_slot;             /* the slot of a record with the string to sort by; 0: none */
    unsigned digest_slot;           /* TEXT, TAG: the slot with the hash of a long value */
};

/* Tells a matcher which documents have changed since it began. */
struct search_watch {
    struct link link;             /* in search_index.watches */
    uint32_t end;                 /* numbers from here on are ignored */
    struct search_bitmap changed; /* updated, added or removed */
    struct search_bitmap added;   /* numbers that have been given to a new document */
};

struct search_word_counts {
    uint32_t length;        /* the sum of the frequencies of all words */
    uint32_t frequency_max; /* the greatest frequency of a word or a stem */
    uint32_t repeats;       /* as in struct search_summary */
};

/* The state of one pass that counts the words of a document. */
struct search_word_counter {
    uint64_t visit; /* marks the terms that this pass has met; see search_term.visit */
    int change;     /* added to the document count of each distinct word and stem */
    struct search_word_counts counts;
};

/* The update in progress (search_index_update.c). The *draft* is the new record while it is being built. */
struct search_update {
    bool is_running;
    bool has_document; /* the key belongs in the index, and the reader has its values */
    bool have_words_changed;
    bool is_too_large;            /* the draft is over the limit on growth */
    size_t added_bytes;           /* an estimate of what the new terms and vectors of the draft take */
    size_t repeated_bytes;        /* bytes of the draft for repeated words of a field, which add no posting */
    uint32_t number;              /* of the document, once the draft is complete */
    uint64_t hash;                /* of the key */
    struct search_record *old;    /* NULL for an addition */
    struct search_record *record; /* NULL for a removal, and until the draft is complete */
    unsigned stage, field, pass;  /* the position: in STAGES, in the schema, and among a field's passes */
    struct bytes rest;            /* what the pass has yet to read; a NULL pointer before it has begun */
    struct bytes text; /* the rest of the value that is being split; a NULL pointer between values */
    struct search_word_counter counter;
};

struct search_index {
    const struct search_schema *schema;
    uint64_t seed;
    struct search_table documents;          /* the forward records, by key and by number */
    struct search_slot_totals *slot_totals; /* NULL until a query needs them (search_summary.c) */
    uint64_t additions;                     /* counts the documents that have been added */
    struct search_excluded excluded;
    struct search_terms words, stems;
    struct search_stemmer *stemmer;
    struct search_postings due; /* pairs of an expiry time in ms and a document */
    struct link watches;        /* the struct search_watch of each running matcher */
    unsigned due_slot;          /* the last slot of a record; it holds the expiry time like a number */
    uint64_t visit;             /* the latest value that was handed out for search_term.visit */
    uint64_t length;            /* the sum of the lengths of all documents */
    uint64_t posting_count, failures;
    size_t document_bytes, posting_bytes, vector_bytes;
    size_t sort_bytes;    /* part of document_bytes */
    struct buf error_key; /* the key of the last document that could not be indexed */
    struct arena arena;   /* for allocations that never change in size */
    struct search_defrag defrag;
    /* used during an update */
    struct search_update update;
    struct search_reader reader;
    struct buf draft, slot, word;        /* scratch: the new record, its current slot, and a folded word */
    struct bytes *old_slots, *new_slots; /* the slots of the old and the new record */
    struct search_index_field fields[];
};

static inline struct search_record *search_index__record(const struct search_index *index, uint32_t number) {
    return search_table_find(&index->documents, number);
}

/* Finds the record of a key. Returns NULL if the index has no such document. */
struct search_record *search_index__find(const struct search_index *index, struct bytes key, uint64_t hash);

/* Counts the words in a document's slots. */
struct search_word_counts search_index__count_words(struct search_index *index, const struct bytes *slots);

/* Ends an update that is in progress, if there is one. Afterwards the index can only be freed. */
void search_index__abandon_update(struct search_index *index);
