# shellcheck shell=sh disable=SC2154 # test.sh sets the variables
# Sourced by test.sh: runs simulations with new seeds.

# Runs the simulator's tests again and again with seeds that were not run before. What fails is shown with what replays it, is kept
# in a file, and does not end the sweep.
sweep() {
    goal=100000
    case "${1:-}" in
    '' | *[!0-9]*) ;;
    *)
        goal="$1"
        shift
        ;;
    esac
    failures="$target/sweep-failures.log"
    progress="$target/sweep-progress"
    log="$logs/sweep.log"
    : >>"$failures"
    seeds=0
    seconds=0
    wanted="$goal $*"
    if [ "$(sed -n 2p "$progress" 2>/dev/null)" = "$wanted" ]; then read -r seeds seconds <"$progress"; fi
    say "$((goal - seeds)) new seeds; what fails is added to $failures"
    while [ "$seeds" -lt "$goal" ]; do
        if [ $# -gt 0 ]; then
            run_new_seeds 20 --test all --test server -- "$@"
        else
            # Most of the time is for those in which all features or all kinds of faults meet. The model needs 1,500 seeds to check its marks.
            run_new_seeds 20 --test server -- model::
            run_new_seeds 24 --test all -- faults::
            run_new_seeds 1 --test all -- --skip faults::
            run_new_seeds 10 --test server -- random_changes
        fi
    done
    rm "$progress"
}

# run_new_seeds TIMES ARGUMENT...: runs the tests that the arguments of `cargo test` select with so many times their usual number of seeds.
run_new_seeds() {
    times="$1"
    shift
    start=$(date +%s)
    first=$(od -An -N4 -tu4 /dev/urandom | tr -d ' ')
    BUCKETS_SIM_FIRST_SEED="$first" BUCKETS_SIM_TIMES="$times" nice -n 19 cargo test --profile fuzz --locked --workspace \
        --no-fail-fast "$@" --nocapture --skip real --skip encrypted >"$log" 2>&1
    grep -E "replay with|the smallest plan that still fails|^BUCKETS_SIM_SEED=|runs has reached|didn't exit successfully" "$log" | tee -a "$failures"
    # The last of these lines of each test: "NAME: 100 of 100 seeds, ..."
    ran=$(sed -n 's/^\(.* \)\{0,1\}\([^ ]*\): \([0-9]*\) of [0-9]* seeds, .*/\2 \3/p' "$log" |
        awk '{ last[$1] = $2 } END { for (name in last) sum += last[name]; print sum + 0 }')
    if [ "$ran" -eq 0 ]; then die "no test has run a seed, see $log"; fi
    seeds=$((seeds + ran))
    seconds=$((seconds + $(date +%s) - start + 1))
    printf '%s %s\n%s\n' "$seeds" "$seconds" "$wanted" >"$progress"
    printf '%s  %d of %d seeds, %d in a minute, %d minutes left; %d lines in %s\n' "$(date +%T)" "$seeds" "$goal" \
        "$((seeds * 60 / seconds))" "$((seeds < goal ? (goal - seeds) * seconds / seeds / 60 : 0))" "$(wc -l <"$failures")" "$failures"
}
