/* group_sim.c: the whole life of replicated groups, with real server processes.
 *
 * A run deploys groups under Sentinel or as a cluster, and plays a few rounds while clients write. Each round runs an
 * operator's step (group/steps.c), overlapped with faults (group/faults.c). When these have ended:
 *
 *   1. Every key must accept writes within WRITABLE_S, and the groups must become whole. The only excuse is that two
 *      members of a group have lost their data, and one of them cannot answer as that member. The run then ends.
 *   2. The nodes of a group must reach equal data.
 *   3. That data must have every acknowledged write, unless two members have lost their data, and no write twice.
 *
 * That is the guide's promise for min-replicas-to-ack. A quarter of the runs are without it, and check the other two
 * promises. A step keeps the writes that it keeps in Redis, and no file of the operator is rewritten. After a fault
 * only the round's own writes may be lost, even if it empties a primary. The same goes for a round that turns the
 * setting off or on.
 *
 * All the while, group/terms.c checks who acknowledges writes, and whom the epochs name.
 *
 * See seeds.h for usage.
 *
 * SIM_STEPS, SIM_FAULTS, SIM_LAYOUTS and SIM_PERSISTENCE select rows of the tables by names, separated by commas.
 * SIM_FAULTS=none gives rounds without faults, and SIM_ACKS=yes or no only runs with or without min-replicas-to-ack.
 * Memory addresses affect some runs, so try a seed several times.
 *
 * The simulated operator has only commands, INFO, files and signals. A system call that group/system_calls.c does not
 * wrap reaches the real machine. Not simulated: TLS, host names, clocks of different speeds, a changed `dir`, and Redis
 * or Valkey nodes. Leaks are not found, because a killed process frees nothing.
 *
 * A seed costs as much as ten or more of the other simulators, so sentinel_sim and cluster_sim try far more
 * elections. */
#include "test/sim/group/moment.h"
#include "test/sim/group/round.h"
#include "test/sim/group/terms.h"
#include "test/sim/harness/seeds.h"

#include <stdio.h>
#include <stdlib.h>

enum { ROUNDS = 4, WRITABLE_S = 30, WHOLE_S = 60, CONVERGED_S = 10, DRAWS_MAX = 1000 };

static const struct layout {
    const char *name;
    unsigned traits;
} layouts[] = {
    {"sentinel", TRAIT_SENTINEL},
    {"sentinel-with-two-groups", TRAIT_SENTINEL | TRAIT_TWO_GROUPS},
    {"cluster", TRAIT_CLUSTER | TRAIT_TWO_GROUPS | TRAIT_THIRD_VOTER},
    {"cluster-of-two", TRAIT_CLUSTER | TRAIT_TWO_GROUPS},
};

static const struct persistence {
    const char *name;
    unsigned traits;
    const char *lines;
} persistences[] = {
    {"always", TRAIT_FILES | TRAIT_AOF | TRAIT_FSYNC_ALWAYS, "save \"\"\nappendonly yes\nappendfsync always"},
    {"everysec", TRAIT_FILES | TRAIT_AOF, "save \"\"\nappendonly yes\nappendfsync everysec"},
    {"snapshots", TRAIT_FILES, "save 3600 1"},
    {"none", 0, "save \"\""},
};

/* ---- choosing rows ---- */

/* True if the environment variable is not set, or has the name in its list, which commas separate. */
static bool is_selected(const char *variable, const char *name) {
    char list[256], item[64];
    if (getenv(variable) == NULL)
        return true;
    snprintf(list, sizeof list, ",%s,", getenv(variable));
    snprintf(item, sizeof item, ",%s,", name);
    return strstr(list, item) != NULL;
}

static bool applies(enum when when, bool has_faults) {
    return when == ALWAYS || (when == WITH_FAULTS && has_faults);
}

/* Returns the first row if the selection has none that fits. */
static const struct step *choose_step(void) {
    unsigned count = 0;
    while (steps[count].name != NULL)
        count++;
    for (unsigned i = 0; i < DRAWS_MAX; i++) {
        const struct step *step = &steps[random_below(count)];
        if (deployment_has(step->needs | (step->without_acks == NEEDS_ACKS ? TRAIT_ACKS : 0)) &&
            is_selected("SIM_STEPS", step->name))
            return step;
    }
    return &steps[0];
}

/* Returns NULL if the selection has no row that fits. */
static const struct fault *choose_fault(void) {
    unsigned count = 0;
    while (faults[count].name != NULL)
        count++;
    for (unsigned i = 0; i < DRAWS_MAX; i++) {
        const struct fault *fault = &faults[random_below(count)];
        if (deployment_has(fault->needs) && is_selected("SIM_FAULTS", fault->name))
            return fault;
    }
    return NULL;
}

/* Mostly returns a primary, because few of the other faults have an effect. */
static struct node *choose_victim(const struct round *round) {
    const struct group *group = random_one_in(2) ? round->group : round->other;
    if (!random_one_in(3))
        return group->primary;
    if (deployment.sentinel_count != 0 && random_one_in(3))
        return deployment.sentinels[random_below(deployment.sentinel_count)];
    return group_pick_replica(group);
}

/* ---- a round ---- */

struct planned_fault {
    const struct fault *fault;
    struct node *victim;
    int64_t delay_ms, ms;
};

static struct planned_fault plan_fault(const struct round *round, struct node *victim) {
    struct planned_fault plan = {.fault = choose_fault()};
    plan.victim = victim != NULL ? victim : choose_victim(round);
    plan.ms = random_one_in(2) ? 60 + random_below(1500) : 2000 + random_below(4000);
    return plan;
}

static void *run_fault(void *ctx) {
    const struct planned_fault *plan = ctx;
    const struct node *victim = plan->victim;
    if (plan->delay_ms != 0)
        thread_sleep_ms(plan->delay_ms);
    deployment_tell("  fault %s: %d%s, %lld ms", plan->fault->name, victim->machine->port,
                    victim->group != NULL && victim == victim->group->primary ? " (primary)" : "",
                    (long long)plan->ms);
    plan->fault->run(plan->victim, plan->ms);
    simulation_log("the fault %s of %d has ended", plan->fault->name, victim->machine->port);
    return NULL;
}

/* A second fault mostly begins while the first lasts. */
static void *run_faults(void *ctx) {
    struct round *round = ctx;
    struct moment moment = moment_await(&round->is_awaiting_faults);
    struct planned_fault first = plan_fault(round, moment.first);
    struct planned_fault second = plan_fault(round, random_one_in(4) ? NULL : moment.second);
    second.delay_ms = random_scale(1, random_one_in(4) ? 2 * first.ms : first.ms);
    round->has_had_fault = true;
    writers_hurry(round->tag);
    const struct thread *other = round->has_two_faults ? thread_start(run_fault, &second) : NULL;
    (void)run_fault(&first);
    if (other != NULL)
        thread_join(other);
    return NULL;
}

void round_give_up_guarantee(void) {
    writers_expect_loss();
    terms_allow_force(true);
}

void round_toggle_acks(struct round *round) {
    round->has_toggled_acks = true;
    terms_allow_force(true);
    if (round->faults != NULL)
        writers_expect_recent_loss();
}

void round_linger(void) {
    thread_sleep_ms(random_scale(50, 4000));
}

void round_await_faults(struct round *round) {
    round->is_awaiting_faults = true;
    simulation_log("the operator waits for the faults to end");
    if (round->faults != NULL)
        thread_join(round->faults);
}

bool round_may_stay_down(const struct round *round) {
    return (deployment_has(TRAIT_ACKS) || round->has_toggled_acks) &&
           (round->may_stay_down || deployment_count_losses(true) > 1);
}

/* Without acks, a primary that returns with a part of its data replaces that of its replicas, as in Redis. So does an
 * empty one, if a second disturbance has hit its replicas or sentinels. */
static bool may_lose_old_writes(const struct round *round, const struct step *step) {
    int disturbances = (step != &steps[0]) + (round->faults != NULL) + round->has_two_faults;
    if ((deployment_has(TRAIT_ACKS) && !round->has_toggled_acks) || deployment_count_losses(false) != 1)
        return deployment_count_losses(false) > 1;
    return disturbances > 1 || (deployment_has(TRAIT_FILES) && deployment_count_losses(true) == 0);
}

/* Returns false if the groups stay down, which the guide allows. */
static bool check_recovery(bool may_stay_down) {
    int64_t since_ms = simulation_now_ms();
    bool is_met;
    POLL(is_met, WRITABLE_S, writers_have_written(since_ms));
    if (is_met)
        POLL(is_met, WHOLE_S, deployment_is_whole());
    if (!is_met && !may_stay_down)
        deployment_fail("no recovery: %s", deployment.problem);
    if (!is_met) {
        deployment_tell("the guide allows this outage: %s", deployment.problem);
        return false;
    }
    writers_pause();
    POLL(is_met, CONVERGED_S, deployment_is_whole() && deployment_has_converged() && writers_check());
    if (!is_met && !may_stay_down)
        deployment_fail("no convergence: %s", deployment.problem);
    writers_resume();
    deployment.is_configuring = false;
    terms_allow_force(!deployment_has(TRAIT_ACKS));
    for (unsigned i = 0; i < deployment.node_count; i++)
        deployment.nodes[i].is_amnesic = deployment.nodes[i].has_lost_data = false;
    for (unsigned i = 0; i < GROUPS_MAX; i++)
        deployment.groups[i].has_had_visitor = false;
    return is_met;
}

static struct round plan_round(void) {
    struct round round = {.tag = random_below(TAGS)};
    round.group = writers_find_group(round.tag);
    round.other = &deployment.groups[(round.group - deployment.groups + 1) % deployment.group_count];
    for (unsigned tag = 0; tag < TAGS; tag++)
        round.tags |= (unsigned)(writers_find_group(tag) == round.group) << tag;
    return round;
}

static bool play_round(void) {
    const struct step *step = choose_step();
    struct round round = plan_round();
    deployment_tell("step %s: group %s, primary %d", step->name, round.group->name,
                    round.group->primary->machine->port);
    moment_forget_words();
    writers_hurry(round.tag);
    thread_sleep_ms(random_scale(50, 400));
    bool has_faults = choose_fault() != NULL && (step == &steps[0] || !random_one_in(6));
    round.may_stay_down = has_faults && step->gives_up != NEVER;
    if (applies(step->gives_up, has_faults))
        round_give_up_guarantee();
    if (!deployment_has(TRAIT_ACKS) && (has_faults || step->without_acks == KEEPS_OLD))
        writers_expect_recent_loss();
    round.has_two_faults = has_faults && !random_one_in(3);
    if (has_faults)
        round.faults = thread_start(run_faults, &round);
    step->run(&round);
    round_await_faults(&round);
    EACH_NODE(node) {
        if (!node->machine->is_running)
            deployment_fail("%d has exited with status %d", node->machine->port, node->machine->exit_status);
    }
    if (may_lose_old_writes(&round, step))
        writers_expect_loss();
    thread_sleep_ms(POLL_MS);
    return check_recovery(round_may_stay_down(&round));
}

static void *operate([[maybe_unused]] void *ctx) {
    const struct layout *layout;
    const struct persistence *persistence;
    unsigned draws = 0, traits;
    do {
        must(draws++ < DRAWS_MAX);
        layout = &layouts[random_below(COUNT_OF(layouts))];
        persistence = &persistences[random_below(COUNT_OF(persistences))];
        traits = !random_one_in(4)                                       ? TRAIT_ACKS
                 : (layout->traits & TRAIT_SENTINEL) && random_one_in(2) ? TRAIT_GENERATED
                                                                         : 0;
    } while (!is_selected("SIM_ACKS", traits & TRAIT_ACKS ? "yes" : "no") ||
             !is_selected("SIM_LAYOUTS", layout->name) || !is_selected("SIM_PERSISTENCE", persistence->name));
    deployment_tell("layout %s, persistence %s%s%s", layout->name, persistence->name,
                    traits & TRAIT_ACKS ? "" : ", no acks",
                    traits & TRAIT_GENERATED ? ", generated files" : "");
    terms_allow_force(!(traits & TRAIT_ACKS));
    deployment_start(traits | layout->traits | persistence->traits, persistence->lines);
    writers_start();
    bool is_up = check_recovery(false);
    for (unsigned i = 0; i < ROUNDS && is_up; i++)
        is_up = play_round();
    return NULL;
}

static void on_send(unsigned from_host, unsigned to_host, struct bytes data) {
    moment_on_send(from_host, to_host, data);
    terms_on_send(from_host, data);
}

static bool group_one(uint64_t seed) {
    deployment.seed = seed;
    simulation_run(seed, operate, on_send);
    return !deployment.has_failed;
}

int main(int argc, char **argv) {
    return seeds_main(argc, argv,
                      &(struct seeds_options){.one = group_one, .count = 20, .per_child = 1, .leaks = true});
}
