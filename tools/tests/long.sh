# shellcheck shell=sh disable=SC2154 # test.sh sets the variables
# Sourced by test.sh: runs the groups of long tests, and remembers how each has ended for which tree.

GROUPS_FILE=tools/tests/long_groups.txt

group_names() { awk '/^[a-z]/ { print $1 }' "$GROUPS_FILE"; }

check_group_names() {
    for group; do
        group_names | grep -qxF -- "$group" || die "there is no group '$group'; choose from: $(group_names | xargs)"
    done
}

# require_tools_of_groups [GROUP...]: checks the tools that only some groups use. Without a name, it checks those of all groups.
require_tools_of_groups() {
    chosen="${*:-$(group_names)}"
    for wanted in $chosen; do
        case "$wanted" in
        remotes | services | minio | others) require Go ;;
        integrations | sftp | iceberg | packages) require Java Maven ;;
        esac
    done
}

# files_of PATTERN: the files that the groups with these names list.
files_of() { awk -v names="^($1)\$" '$1 ~ names { for (at = 3; at <= NF; at++) print "tools/tests/e2e/test_" $at ".py" }' "$GROUPS_FILE"; }

# result_of GROUP: "passed" or "FAILED", with the time and the counts; nothing if it has not run for this tree.
result_of() { sed -n "s/^$tree //p" "$target/long-groups/$1" 2>/dev/null; }

run_long_tests() {
    e2e_files="$1"
    run_e2e_tests "long and not alone"
    run_timed_e2e_tests "long and alone"
}

# shellcheck disable=SC2030 # in a subshell, because each group has its own folder of reports
run_group() (
    group="$1"
    logs="$logs/$group"
    mkdir -p "$logs" "$target/long-groups"
    : >"$logs/failed"
    echo 0 >"$logs/passed"
    start=$(date +%s)
    say "the group $group"
    needs=$(awk -v name="$group" '$1 == name { print $2 }' "$GROUPS_FILE")
    if [ "$needs" != - ]; then check "the installation for the group $group" "install_$needs"; fi
    case "$group" in
    epoll) run_e2e_tests_with_epoll ;;
    simulator)
        export BUCKETS_SIM_PART=1
        run_rust_tests
        report_rust_tests
        ;;
    others) run_long_tests "$e2e_files $(files_of '[a-z].*' | sed 's/^/--ignore=/')" ;;
    *) run_long_tests "$(files_of "$group")" ;;
    esac
    if python3 tools/tests/results.py "$logs" >"$logs/summary"; then result=passed; else result=FAILED; fi
    printf '%s %s %3d min  %s\n' "$tree" "$result" "$((($(date +%s) - start + 59) / 60))" "$(tail -n 1 "$logs/summary")" \
        >"$target/long-groups/$group"
)

# run_long_groups [GROUP...]: a group that is named runs even if it has passed.
# shellcheck disable=SC2031 # the table is not a report of one group
run_long_groups() {
    make_room
    chosen="${*:-$(group_names)}"
    for wanted in $chosen; do
        case "$# $(result_of "$wanted")" in
        "0 passed"*) ;;
        *) run_group "$wanted" ;;
        esac
    done
    for known in $(group_names); do
        printf '%-15s %s\n' "$known" "$(result_of "$known" | grep . || echo "not run for this tree")"
    done >"$logs/groups"
}
