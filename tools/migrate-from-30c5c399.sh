#!/bin/bash
# Copies the objects from disks of commit 30c5c399, which later versions cannot read, to a new deployment.
#
# Builds that commit, starts it on the old disks, copies, compares, and stops it. The old node only serves this machine, with keys that
# nobody else has, so that no application changes what is compared. Nothing is deleted on either side.
set -euo pipefail

COMMIT=30c5c399
repository=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=/dev/null
. "$repository/tools/build-packages.sh"

usage() {
    cat <<END
usage: $0 --endpoint URL [OPTIONS] -- OLD_ARGUMENTS
       $0 --serve [OPTIONS] -- OLD_ARGUMENTS

OLD_ARGUMENTS are those that the old bucketsd had: --disks PATTERN, --config FILE, or --cluster FILE.

1. Set up the new deployment. If the old one is large, copy most objects while it still serves, with "bucketsctl migrate" but without
   --finish. Then stop the applications, and run that once more with --delete.
2. Stop the old bucketsd on all nodes.
3. Run this script in a clone of the repository, as the owner of the old disks. It needs Rust, and the new root keys in
   BUCKETS_ROOT_ACCESS_KEY and BUCKETS_ROOT_SECRET_KEY. In a cluster, run it with --serve on all nodes but one, and then with
   --endpoint on that one. If it does not end with "done", run it again.
4. Create the users that it names, because the old version does not tell their secret keys. Then point the applications to the new
   deployment.

Objects get a new Last-Modified, and unfinished uploads are not copied. Flags, settings, metrics, routes and --json fields still work,
with two differences: "bucketsctl user add" needs --policy readwrite to give access to all buckets, and "bucketsctl user list --json"
prints a list instead of {"users": [...]}, which GET /buckets/admin/v1/users still returns.

  --endpoint URL      the new deployment; its root keys are found as by bucketsctl
  --credentials FILE  a file with these keys
  --ca FILE           the CA of its certificate
  --region NAME       its region
  --serve             copy nothing, only run the old node until Ctrl-C
  --port PORT         where the old node listens, at 127.0.0.1 [default: 9990]
  --bucketsctl FILE   the new bucketsctl [default: the one in PATH]
  --debug             build the old commit without optimization: quicker to build, slower to copy
END
}

destination=() endpoint="" serves=false port=9990 bucketsctl=bucketsctl profile=release
while [ $# -gt 0 ] && [ "$1" != -- ]; do
    case "$1" in
    --endpoint | --credentials | --ca | --region | --port | --bucketsctl)
        [ $# -gt 1 ] || die "$1 needs a value"
        case "$1" in
        --endpoint) endpoint=$2 ;;
        --port) port=$2 ;;
        --bucketsctl) bucketsctl=$2 ;;
        *) destination+=("$1" "$2") ;;
        esac
        shift
        ;;
    --serve) serves=true ;;
    --debug) profile=debug ;;
    -h | --help) usage && exit ;;
    *) die "unknown option $1; the arguments of the old bucketsd follow after --" ;;
    esac
    shift
done
if [ $# -lt 2 ] || { $serves && [ -n "$endpoint" ]; } || { ! $serves && [ -z "$endpoint" ]; }; then
    usage >&2
    exit 2
fi
shift
destination+=(--endpoint "$endpoint")

old_arguments=()
while [ $# -gt 0 ]; do
    case "$1" in
    # This script sets them.
    --listen | --region) if [ $# -gt 1 ]; then shift; fi ;;
    --listen=* | --region=*) ;;
    *) old_arguments+=("$1") ;;
    esac
    shift
done

built=$(realpath -m "${CARGO_TARGET_DIR:-$repository/target}/$COMMIT")
old=$built/$profile
source_url=http://127.0.0.1:$port
node=""

build() {
    if [ -x "$old/bucketsd" ] && [ -x "$old/bucketsctl" ]; then return; fi
    git -C "$repository" cat-file -e "$COMMIT^{commit}" 2>/dev/null ||
        die "$repository lacks commit $COMMIT: use a clone with the whole history (git fetch --unshallow)"
    require Rust
    # shellcheck disable=SC2086 # one word per package
    install_packages $BUILD_PACKAGES
    say "building commit $COMMIT in $built"
    mkdir -p "$built/source"
    git -C "$repository" archive "$COMMIT" | tar -x -C "$built/source"
    (cd "$built/source" && CARGO_TARGET_DIR=$built cargo build --locked --package buckets-tools --bins --profile "${profile/debug/dev}") ||
        die "the build of commit $COMMIT failed"
}

stop() {
    if [ -n "$node" ] && kill "$node" 2>/dev/null; then wait "$node" || true; fi
    rm -rf "$work"
}

start() {
    secret_key=$(od -An -N20 -tx1 /dev/urandom | tr -d ' \n')
    (umask 077 && printf 'access_key = "migration"\nsecret_key = "%s"\n' "$secret_key" >"$work/keys.toml")
    if curl --silent --noproxy '*' --max-time 5 --output /dev/null "$source_url/health"; then
        die "another server listens at $source_url; choose a free port with --port"
    fi
    BUCKETS_ROOT_ACCESS_KEY=migration BUCKETS_ROOT_SECRET_KEY=$secret_key \
        "$old/bucketsd" "${old_arguments[@]}" --listen "127.0.0.1:$port" --region us-east-1 >"$work/log" 2>&1 &
    node=$!
    say "starting commit $COMMIT; a node of a cluster waits for the others"
    until curl --silent --fail --noproxy '*' --max-time 5 --output /dev/null "$source_url/ready"; do
        kill -0 "$node" 2>/dev/null || ended
        sleep 0.5
    done
}

ended() {
    tail -n 20 "$work/log" >&2
    die "the old bucketsd has ended"
}

migrate() { "$bucketsctl" migrate "$source_url" --source-credentials "$work/keys.toml" "${destination[@]}" --json "$@"; }

# number NAME JSON
number() { sed -n "s/.*\"$1\": *\([0-9]*\).*/\1/p" <<<"$2"; }

# The old version does not tell their secrets.
name_users() {
    users=$(BUCKETS_ROOT_ACCESS_KEY=migration BUCKETS_ROOT_SECRET_KEY=$secret_key "$old/bucketsctl" user list --endpoint "$source_url" --json |
        sed -n 's/.*"accessKey": *"\(.*\)".*/\1/p')
    if [ -z "$users" ]; then return; fi
    echo "users are not copied; create them with the secret keys that their applications have:"
    while read -r user; do
        printf '  bucketsctl user add %q --policy readwrite --secret-stdin\n' "$user"
    done <<<"$users"
}

command -v curl >/dev/null 2>&1 || install_packages curl
if ! $serves; then
    command -v "$bucketsctl" >/dev/null 2>&1 || die "there is no $bucketsctl; name the new one with --bucketsctl"
    # Before a build that takes long.
    "$bucketsctl" bucket list "${destination[@]}" >/dev/null || die "the new deployment cannot be used"
fi
build
work=$(mktemp -d)
trap stop EXIT
trap 'exit 1' INT TERM HUP
start
if $serves; then
    say "serving; press Ctrl-C when the node with --endpoint has finished"
    wait "$node" || true
    ended
fi

say "copying"
copied=$(migrate --finish) || die "not everything was copied, see the messages; run this again to copy the rest"
say "comparing"
compared=$(migrate --dry-run) || die "the two sides differ, see the messages"
[ "$(number versions "$compared")" = 0 ] || die "$(number versions "$compared") objects are missing or differ; run this again"
echo "done: $(number versions "$copied") objects were copied, and the new deployment has all objects of the old one"
name_users
