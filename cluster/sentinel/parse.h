/* parse.h: validates and splits text from peers, clients and the configuration file. */
#pragma once

#include "cluster/sentinel/state.h"

/* True for 1 to len_max bytes that can stand in a hello, an event and INFO: no comma, space or control character. */
bool sentinel_is_token(struct bytes text, size_t len_max);

/* Writes its result only on success. An id is a token of at most SENTINEL_ID_CHARS. */
bool sentinel_parse_id(struct bytes text, char *id_out);

/* Removes one RESP2 value of this type from the front of a well-formed reply and returns its content. Of an array,
 * only the header is removed. False for another type or a null string. */
bool sentinel_parse_resp(struct bytes *reply, char type, struct bytes *content_out);
