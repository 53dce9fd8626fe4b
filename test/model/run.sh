#!/bin/sh
# Explores each *.pml file: an unmodified model must pass, and every injected bug must be found.
# Prints one line per run and, last, "N passed, M failed".  Needs spin and a C compiler.
# `run.sh long` explores more pipelines, and all injected bugs instead of the first of each model.
set -eu

here=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# explore NAME EXPECT FLAGS...: writes pass or fail to $work/NAME.verdict.  EXPECT is "holds", "found", or "bitstate":
# it holds in a search that stores three bits per state, and so may miss some states.
explore() {
    name=$1
    expect=$2
    shift 2
    dir=$work/$name
    mkdir "$dir"
    cp "$here/$model" "$dir"
    verdict=fail
    level=-O0 # optimising takes longer than a short search
    [ "$expect" = found ] || [ "$tier" != long ] || level=-O1
    storage=-DCOLLAPSE table=-w24
    [ "$tier" = long ] || storage=-DNOCOMP table=-w22 # the states of a short search fit without compression
    [ "$expect" != bitstate ] || storage=-DBITSTATE table=-w29
    detail=
    if (cd "$dir" && spin -a "$@" "$model" && "${CC:-cc}" -w "$level" -DMEMLIM="${MODEL_MEGABYTES:-4000}" -DSAFETY "$storage" -o pan pan.c) >"$dir/build" 2>&1; then
        (cd "$dir" && ./pan -E -m100000 "$table") >"$dir/out" 2>&1 || true
        detail=$(awk '/errors: /{e=$NF} /states, stored/{s=$1} /elapsed/{t=$4} END{print "errors " e ", " s " states, " t " s"}' "$dir/out")
        if [ "$expect" != found ] && grep -q 'errors: 0' "$dir/out" && ! grep -q 'Search not completed' "$dir/out" &&
            ! grep -Eq 'max search depth too small|out of memory' "$dir/out"; then
            verdict=pass
        elif [ "$expect" = found ] && grep -q 'errors: 1' "$dir/out" && grep -q 'assertion violated' "$dir/out"; then
            verdict=pass
        fi
    else
        detail=$(tail -3 "$dir/build")
    fi
    echo "$verdict" >"$work/$name.verdict"
    echo "$verdict  $name ($expect): $detail"
    rm -rf "$dir"
}

running=0
tier=${1:-}
jobs=${MODEL_JOBS:-6} # a batch waits for its slowest search
[ "$tier" != long ] || jobs=${MODEL_JOBS:-2} # these take gigabytes
bug_model=
start() {
    if [ "$2" = found ]; then
        [ "$tier" = long ] || [ "$bug_model" != "$model" ] || return 0
        bug_model=$model
    fi
    explore "$@" &
    running=$((running + 1))
    if [ "$running" -ge "$jobs" ]; then
        wait
        running=0
    fi
}

# The shards that commands 0 to 5 access, one digit each: 1 and 2 are one shard, 3 is both, 0 is no command.
commands() {
    echo "$1" | sed 's/\(.\)\(.\)\(.\)\(.\)\(.\)\(.\)/-DM0=\1 -DM1=\2 -DM2=\3 -DM3=\4 -DM4=\5 -DM5=\6/'
}

model=inbox.pml
while read -r name expect shards flags; do
    [ "$expect" = holds ] || flags="$flags -D$name"
    start "$name" "$expect" $(commands "$shards") $flags
done <<END
pipelines holds 122130
multicasts holds 300030
reuse holds 100033
sleeps holds 200030 -DSLEEPS
wakes holds 000032 -DSLEEPS -DWAKES
keys holds 102030 -DKEYS
KEY_WITHOUT_CLOCK found 210030 -DKEYS
KEY_CLOCK_READ_LATE found 210030 -DKEYS
NUMBER_BEFORE_PUSH found 300030
READY_BEFORE_PUSH found 300030
READY_IS_OPEN found 300030
DRAW_NO_CAS found 300030
NO_SECOND_TAKE found 300030
NO_SECOND_READ found 300030
PAST_WATERMARK found 300033
STALE_NUMBER found 122130
LOCAL_OVERTAKES found 211200
REAP_LATE found 122130
NO_SENDER_REFERENCE found 100033
NO_RECEIVER_REFERENCE found 100033
NO_CLOCK_RECHECK found 200030 -DSLEEPS
NO_STAMP_RECHECK found 200030 -DSLEEPS
CLOCK_READ_LATE found 200030 -DSLEEPS
NO_INBOX_RECHECK found 200030 -DSLEEPS
VISITOR_NO_RECHECK found 200030 -DSLEEPS
SLEEPER_NO_RECHECK found 200030 -DSLEEPS
NO_OWNER_WAKE found 200030 -DSLEEPS
BATON_NO_CAS found 200030 -DSLEEPS
NO_CLEAR_WAKING found 000032 -DSLEEPS
END

if [ "$tier" = long ]; then
    for shards in 211230 301212 301230; do # their states do not fit in memory
        start "pipelines_$shards" bitstate $(commands $shards)
    done
    for shards in 121212 122112 212112 302112; do
        start "pipelines_$shards" holds $(commands $shards)
    done
    start multicasts_in_lanes holds $(commands 300030) -DLANES
    start pipeline_beside_lanes holds $(commands 210030) -DLANES
    start lanes_asleep holds $(commands 200030) -DLANES -DSLEEPS
    start keys_in_a_pipeline holds $(commands 210030) -DKEYS
    start two_multicasts_asleep holds $(commands 300030) -DSLEEPS
    start two_senders_wake holds $(commands 200030) -DSLEEPS -DWAKES
fi

model=lanes.pml
start lanes holds
for name in LANE_DURING_TAKE LANE_OVERTAKES TAKING_READ_FIRST LANES_FIRST; do
    start $name found -D$name
done
[ "$tier" != long ] || start longer_lanes holds -DEACH=3

# In streams.pml a digit is a set of three shards.
model=streams.pml
start streams holds $(commands 316470)
for name in REPLY_BEFORE_SEND SEND_PAST_RESERVATION NO_COMMIT_GROUP NO_GROUP_CHAIN NO_CUT KEEP_AFTER_DROP; do
    start $name found -D$name $(commands 316470)
done
if [ "$tier" = long ]; then
    for shards in 365120 172530 563710; do
        start "streams_$shards" holds $(commands $shards)
    done
fi

model=loans.pml
if [ "$tier" = long ]; then
    start loans holds
else
    start loans holds -DALTERNATE_ORDERS
fi
for name in NO_WOUND NO_RECALL CHECK_EARLY KEEP_UNUSED YOUNGEST_FIRST; do
    start $name found -D$name
done

model=election.pml
start one_election holds -DTERMS=2 -DPROGRESS
for name in FETCH_UNPROVEN FETCH_UNREPORTED LATE_FETCH BEST_OF_SOME NO_FETCH NO_BEST_DATA NO_SELF_ELECTION PRIMARY_ABSTAINS SYNC_ENDS_CLAIM; do
    start $name found -D$name -DTERMS=2 -DPROGRESS
done
start setting_falls holds -DTERMS=2 -DWRITES=1 -DPROGRESS -DSETTING=2 -DCHANGES=1
if [ "$tier" = long ]; then
    for name in LOWER_UNTOLD TRUST_NEW_TERM; do
        start $name found -D$name -DTERMS=2 -DWRITES=1 -DPROGRESS -DSETTING=2 -DCHANGES=1
    done
    start setting_rises_and_falls holds -DTERMS=2 -DWRITES=1 -DPROGRESS -DSETTING=1 -DCHANGES=2
    start two_elections holds
    start crashes holds -DCRASHES -DTERMS=2 -DPROGRESS
    start crashes_and_losses holds -DCRASHES -DLOSSES -DTERMS=2 -DWRITES=1 -DPROGRESS
    for name in ACK_UNSAVED COUNT_UNSAVED LEAD_AFTER_CRASH RESUME_AFTER_CRASH; do
        start $name found -D$name -DCRASHES -DTERMS=2
    done
    start member_leaves holds -DTERMS=2 -DCHANGES=2
    start member_joins holds -DTERMS=2 -DCHANGES=2 -DMEMBERS=3
    for name in NO_FENCE SMALL_QUORUM IGNORE_OFFSET FOLLOW_ANY CLAIM_AFTER_LOSS VOLATILE_PROMISE; do
        start $name found -D$name -DTERMS=2
    done
    for name in COUNT_STRANGERS CHANGE_UNTOLD; do
        start $name found -D$name -DTERMS=2 -DCHANGES=2 -DMEMBERS=3
    done
    for name in IGNORE_TERM ADOPT_EARLY; do
        start $name found -D$name
    done
fi

wait

passed=$(cat "$work"/*.verdict | grep -c pass || true)
failed=$(cat "$work"/*.verdict | grep -c fail || true)
echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ] && [ "$passed" -gt 0 ]
