#!/bin/sh
# Runs every check there is: formatting, lints, unit and simulator tests, and the binaries with real S3 clients.
#
#   ./test.sh              everything, once
#   ./test.sh rust         only the checks in Rust
#   ./test.sh e2e          only the end-to-end suite
#   ./test.sh epoll        the end-to-end suite with io_uring forbidden
#   ./test.sh long         that, and end-to-end tests that take long and repeat much of what the others show
#   ./test.sh sweep [SEEDS] [TEST]
#                          the simulator's tests (or those with TEST in their name: faults::) with 100,000 new seeds, at low priority;
#                          goes on where it was interrupted
#
# Needs Rust and, for packages that are missing, root or sudo. Python packages are pinned and live in target/e2e-venv;
# nothing outside this folder is written but the distribution's own packages, and the disks of the end-to-end suite, which are
# folders in memory where 18 GiB of it are free. Ends with one line: N passed, N failed.
#
# Everything is built once, and the tests by Clippy's compiler: lints of their own would have to read all crates a second time. The
# end-to-end tests mostly wait, so the tests in Rust are built and run beside them, at low priority.
set -u
cd "$(dirname "$0")"
. tools/build-packages.sh

stage="${1:-all}"
case "$stage" in
all | rust | e2e | epoll | long | sweep) ;;
*) die "usage: ./test.sh [all|rust|e2e|epoll|long|sweep [SEEDS] [TEST]]" ;;
esac
if [ $# -gt 0 ]; then shift; fi

target="${CARGO_TARGET_DIR:-target}"
logs="$target/test-logs"
venv="$target/e2e-venv"
rm -rf "$logs"
mkdir -p "$logs"
passed=0
filter=
: >"$logs/failed"
began=$(date +%s)

# check NAME COMMAND...: one more that passed or failed.
check() {
    name="$1"
    shift
    say "$name"
    if "$@"; then
        passed=$((passed + 1))
    else
        echo "$name" >>"$logs/failed"
    fi
}

finish() {
    echo "$passed" >"$logs/passed"
    printf '\ntook %d s\n' "$(($(date +%s) - began))"
    python3 tools/tests/results.py "$logs"
    exit $?
}

free_mib() { df -Pm "$1" | awk 'NR == 2 { print $4 }'; }

# The end-to-end suite makes many thousands of flushes and needs up to 13 GiB. Its disks are folders in memory where there is
# enough of it: that takes half the time.
make_room() {
    if [ -n "${BUCKETS_E2E_DATA:-}" ]; then return 0; fi
    available=$(awk '$1 == "MemAvailable:" { print int($2 / 1024) }' /proc/meminfo)
    if [ "$available" -lt 18000 ] || [ "$(free_mib /dev/shm)" -lt 16000 ]; then return 0; fi
    probe=$(mktemp -d /dev/shm/buckets-e2e-XXXXXX) || return 0
    # Files in memory take O_DIRECT from Linux 6.6 on.
    if dd if=/dev/zero of="$probe/direct" bs=4096 count=1 oflag=direct 2>/dev/null; then
        rm "$probe/direct"
        BUCKETS_E2E_DATA="$probe"
        export BUCKETS_E2E_DATA
        trap 'rm -rf "$BUCKETS_E2E_DATA"' EXIT
        say "the disks of the tests are folders in memory"
    else
        rm -rf "$probe"
    fi
}

# ---- Rust ----

# The programs that the end-to-end suite runs, built as the tests in Rust need them, too. The tests that come along bring them.
build_programs() { cargo test --locked --workspace --test bucketsctl --test bucketsbench --no-run; }

build_tests() { "$@" cargo test --locked --workspace --tests --no-run; }

# Nothing is left to build, but Cargo repeats the warnings of the build.
lint() { ! CARGO_TERM_COLOR=never build_tests 2>&1 | grep -A 20 '^warning'; }

# Simulations take half of their usual seeds, and all that ever found something; new ones are what `./test.sh sweep` is for.
run_rust_tests() {
    BUCKETS_SIM_PART=2 "$@" cargo test --locked --workspace --tests --no-fail-fast >"$logs/cargo-test.log" 2>&1
    echo $? >"$logs/cargo-test.status"
}

# Beside the end-to-end tests, which mostly wait.
build_and_run_rust_tests() {
    build_tests nice -n 19 >"$logs/build.log" 2>&1
    run_rust_tests nice -n 19
}

# Shows what the tests in Rust said. Where none of them failed or died, Cargo itself did.
report_rust_tests() {
    cat "$logs/cargo-test.log"
    if [ "$(cat "$logs/cargo-test.status")" != 0 ] && ! grep -qE "^test .* FAILED\$|didn't exit successfully" "$logs/cargo-test.log"; then
        echo "cargo test, see $logs/cargo-test.log" >>"$logs/failed"
    fi
}

# ---- Web console ----

# bucketsd finds the files when they are needed: a debug build does not contain them.
build_and_check_console() {
    mkdir -p tools/console/dist
    build_console && (cd tools/console && npm run --silent check)
}

# ---- End to end ----

# Message brokers for events, Prometheus for alerts, an LDAP directory, load balancers. Unpacked only: the installed packages would
# start services.
unpack() {
    folder="$target/$1"
    shift
    if [ -d "$folder/usr" ]; then return 0; fi
    mkdir -p "$folder"
    (cd "$folder" && apt-get download -qq "$@" && for package in ./*.deb; do dpkg -x "$package" . && rm "$package"; done) ||
        say "there is no $1: its tests are left out"
}

# Its makers publish the broker as Java libraries.
install_kafka() {
    if [ -d "$target/kafka/libraries" ]; then return 0; fi
    mkdir -p "$target/kafka"
    if command -v mvn >/dev/null 2>&1 &&
        mvn --quiet --batch-mode --file tools/tests/e2e/kafka.xml dependency:copy-dependencies \
            -DoutputDirectory="$(realpath "$target/kafka")/unfinished"; then
        mv "$target/kafka/unfinished" "$target/kafka/libraries"
    else
        say "Maven cannot install Kafka: its tests are left out"
    fi
}

# Helm, Docker Compose, actionlint and mdBook check the deployment files and the documentation, MinIO and SeaweedFS have objects to migrate, and Vault keeps
# keys. Garage is in the comparison of servers. Debian has none of them, or old ones.
install_from_conda_forge() {
    if [ -x "$target/conda-forge/bin/garage" ] && [ -x "$target/conda-forge/bin/actionlint" ]; then return 0; fi
    if command -v micromamba >/dev/null 2>&1 &&
        micromamba create --quiet --yes --root-prefix "$target/micromamba" --prefix "$target/conda-forge" --override-channels \
            --channel conda-forge kubernetes-helm docker-compose actionlint mdbook minio-server minio-client seaweedfs garage vault; then
        rm -rf "$target/micromamba"
    else
        say "micromamba cannot install Helm, Docker Compose, actionlint, mdBook, MinIO, SeaweedFS, Garage and Vault: their tests are left out"
    fi
}

# What a folder of the end-to-end suite names.
install_from_npm() {
    mkdir -p "$target/$1"
    cp tools/tests/e2e/"$1"/* "$target/$1"
    if cmp -s "$target/$1/package-lock.json" "$target/$1/installed.json"; then return 0; fi
    (cd "$target/$1" && npm ci --no-audit --no-fund --loglevel=error && cp package-lock.json installed.json)
}

# They stand in for Azure and Google. The second one takes minutes to build.
install_clouds() {
    install_from_npm azurite || return 1
    if [ -x "$target/fake-gcs/fake-gcs-server" ]; then return 0; fi
    if ! command -v go >/dev/null 2>&1; then
        say "there is no Go to build fake-gcs-server: its tests are left out"
        return 0
    fi
    built="$(realpath "$target")/fake-gcs"
    GOBIN="$built" GOPATH="$built/sources" GOCACHE="$built/sources/cache" go install -modcacherw github.com/fsouza/fake-gcs-server@v1.56.1 &&
        rm -rf "$built/sources"
}

install_clients() {
    install_packages python3-venv rclone curl iproute2 libfaketime openssl shellcheck
    # The first one needs less CPU time, but not every distribution has it.
    (install_packages chromium-headless-shell) || install_packages chromium
    unpack nats nats-server
    unpack rabbitmq rabbitmq-server erlang-asn1 erlang-base erlang-crypto erlang-eldap erlang-inets erlang-mnesia erlang-os-mon \
        erlang-parsetools erlang-public-key erlang-runtime-tools erlang-ssl erlang-syntax-tools erlang-tools erlang-xmerl
    install_kafka
    unpack prometheus prometheus
    unpack slapd slapd libltdl7 libwrap0
    unpack haproxy haproxy liblua5.3-0 libopentracing-c-wrapper0 libopentracing1
    unpack nginx nginx
    install_from_conda_forge
    install_from_npm openid || return 1
    if cmp -s tools/tests/e2e/requirements.txt "$venv/installed.txt"; then return 0; fi
    rm -rf "$venv"
    # The distribution's Python is built with profile-guided optimization. One that was built by hand mostly is not, and takes a third longer.
    PATH="/usr/bin:$PATH" python3 -m venv "$venv" &&
        "$venv/bin/python" -m pip install --quiet --no-compile --disable-pip-version-check -r tools/tests/e2e/requirements.txt &&
        cp tools/tests/e2e/requirements.txt "$venv/installed.txt"
}

# What builds the packages of both architectures, and runs the image. Before the tests: only one installation runs at a time.
install_release_tools() (
    . deploy/architectures.sh
    install_packages buildah podman runc netavark aardvark-dns iptables
    install_cross_tools amd64
    install_cross_tools arm64
)

lint_scripts() { "$venv/bin/python" tools/tests/lint.py; }

# Those with this marker, side by side.
run_e2e_tests() {
    # io_uring pins memory; the soft limit is small on many machines.
    ulimit -l unlimited 2>/dev/null || ulimit -l "$(ulimit -H -l)" 2>/dev/null || true
    make_room
    say "end-to-end tests"
    run_pytest e2e -m "$1" -n 4 --dist loadfile --no-loadscope-reorder
}

# Those that measure times: beside nothing else.
run_timed_e2e_tests() {
    say "end-to-end tests that measure times"
    run_pytest e2e-alone -m "$1"
}

# The usual ones under a seccomp filter, so that each node finds io_uring forbidden.
run_e2e_tests_with_epoll() {
    filter=tools/tests/without_io_uring.py
    run_e2e_tests "not alone and not long"
    run_timed_e2e_tests "alone and not long"
    filter=
}

run_pytest() {
    name="$1${filter:+-epoll}"
    shift
    # Container images often forbid Python to keep what it has compiled. Then each start of a client compiles all of it again.
    PYTHONDONTWRITEBYTECODE='' PYTHONPYCACHEPREFIX="$(realpath "$target")/pycache" ${filter:+"$filter"} "$venv/bin/python" -m pytest \
        tools/tests/e2e "$@" --junit-xml="$logs/$name.xml"
    if [ $? -gt 1 ]; then echo "pytest ended early" >>"$logs/failed"; fi
}

# ---- New seeds ----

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
            run_new_seeds 10 --test all --test server -- "$@"
        else
            # About half of the time is for those in which all kinds of faults meet.
            run_new_seeds 24 --test all -- faults::
            run_new_seeds 1 --test all -- --skip faults::
            run_new_seeds 10 --test server -- sites::random random_changes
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
    grep -E "replay with|the smallest plan that still fails|^BUCKETS_SIM_SEED=|didn't exit successfully" "$log" | tee -a "$failures"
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

# shellcheck disable=SC2086 # one word per package
install_packages $BUILD_PACKAGES python3
if [ "$stage" != rust ] && [ "$stage" != sweep ]; then
    # Not beside other packages: only one installation runs at a time.
    command -v npm >/dev/null 2>&1 || install_packages nodejs npm
fi
find_cargo
# Builds of this script are its own: what `cargo test` built stays as it is. Without what would make the next build partial, and in one
# piece for each crate, a build from nothing takes two thirds of the time.
export CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_CODEGEN_UNITS=1
# The compiler's allocator, jemalloc, asks for huge pages, which spares it most page faults.
export MALLOC_CONF=thp:always,metadata_thp:always
for component in fmt clippy; do
    if ! cargo "$component" --version >/dev/null 2>&1; then
        say "adding $component to the Rust toolchain"
        if [ "$component" = fmt ]; then component=rustfmt; fi
        rustup component add "$component" || die "cargo has no $component, and rustup could not add it"
    fi
done

say "building"
if [ "$stage" = sweep ]; then
    # It runs for hours: a build that takes longer and is several times as fast pays.
    cargo test --locked --workspace --profile fuzz --test all --test server --no-run || die "the build failed"
    sweep "$@"
    exit
fi
export RUSTC_WORKSPACE_WRAPPER="$PWD/tools/tests/rustc.sh"
fail_build() {
    echo "the build" >>"$logs/failed"
    finish
}
case "$stage" in
rust)
    build_tests || fail_build
    check "cargo fmt --check" cargo fmt --all --check
    check "the lints of cargo clippy" lint
    say "cargo test"
    run_rust_tests
    report_rust_tests
    ;;
e2e)
    check "the web console" build_and_check_console
    build_programs || fail_build
    check "the installation of the S3 clients" install_clients
    check "ruff, mypy and shellcheck" lint_scripts
    run_e2e_tests "not alone and not long"
    run_timed_e2e_tests "alone and not long"
    ;;
long)
    check "the web console" build_and_check_console
    build_programs || fail_build
    check "the installation of the S3 clients" install_clients
    check "the installation of Azurite and fake-gcs-server" install_clouds
    check "the installation of the tools for releases" install_release_tools
    run_e2e_tests "long and not alone"
    run_timed_e2e_tests "long and alone"
    run_e2e_tests_with_epoll
    ;;
epoll)
    check "the web console" build_and_check_console
    build_programs || fail_build
    check "the installation of the S3 clients" install_clients
    run_e2e_tests_with_epoll
    ;;
all)
    install_clients >"$logs/install.log" 2>&1 &
    installation=$!
    build_and_check_console >"$logs/console.log" 2>&1 &
    console=$!
    # The next run must not meet an installation that goes on.
    build_programs || { wait "$installation"; fail_build; }
    check "cargo fmt --check" cargo fmt --all --check
    check "the installation of the S3 clients, see $logs/install.log" wait "$installation"
    check "the web console, see $logs/console.log" wait "$console"
    check "ruff, mypy and shellcheck" lint_scripts
    build_and_run_rust_tests &
    run_e2e_tests "not alone and not long"
    say "tests in Rust"
    wait
    build_tests || fail_build
    check "the lints of cargo clippy" lint
    report_rust_tests
    run_timed_e2e_tests "alone and not long"
    ;;
esac
finish
