/* round.h: the tables of operator steps and faults. A *round* runs one step, overlapped with up to two faults. */
#pragma once

#include "test/sim/group/writers.h"

struct round {
    unsigned tag;                /* the hash tag that gets most writes, and whose slot a migration moves */
    struct group *group;         /* the group that has this tag */
    unsigned tags;               /* one bit for each tag that this group has at the start */
    struct group *other;         /* the other group, or the same if there is only one */
    const struct thread *faults; /* runs them; NULL if the round has none */
    bool has_had_fault, has_two_faults;
    bool is_awaiting_faults; /* the step does nothing more until they have ended */
    bool has_toggled_acks;   /* the step has turned min-replicas-to-ack off, or on in a run without it */
    bool may_stay_down;      /* the guide does not promise that the groups recover without help */
};

/* Returns when the faults have ended. */
void round_await_faults(struct round *round);

/* True if the round has may_stay_down, or two members of a group have lost their data and not all can answer. */
bool round_may_stay_down(const struct round *round);

/* From now until the end of the round, writes may be lost and nodes be promoted without a proof. */
void round_give_up_guarantee(void);

/* In this round, the group has min-replicas-to-ack only for a part of the time. It must keep what Redis keeps. */
void round_toggle_acks(struct round *round);

/* Waits for as long as an operator might between two commands. */
void round_linger(void);

enum when { NEVER, WITH_FAULTS, ALWAYS };

/* Which acknowledged writes Redis keeps in a step without faults: all, or those from before the round. */
enum without_acks { NEEDS_ACKS, KEEPS_ALL, KEEPS_OLD };

struct step {
    const char *name;
    void (*run)(struct round *round);
    unsigned needs;     /* enum trait */
    enum when gives_up; /* the guide says that the step gives up the guarantee */
    enum without_acks without_acks;
};

struct fault {
    const char *name;
    /* Returns when the fault has ended, after about `ms`. */
    void (*run)(struct node *victim, int64_t ms);
    unsigned needs; /* enum trait */
};

/* Each ends with a row without a name. */
extern const struct step steps[];
extern const struct fault faults[];
