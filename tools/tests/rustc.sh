#!/bin/sh
# The compiler of test.sh. Tests, and the code of their crate with them, are compiled by Clippy's, so that lints need no build of their own.
# They are not optimised; what they test mostly lies in other crates. That saves more time than they then take longer.
# These other crates are compiled by rustc itself: Clippy's compiler leaves code to LLVM as it was written, which takes it longer.
# No lint stops the build, because a later compiler has new ones. test.sh reads the warnings afterwards.
for argument; do
    case "$argument" in
    --test | build_script_build) exec clippy-driver "$@" -C opt-level=0 --cap-lints=warn ;;
    esac
done
exec "$@" --cap-lints=warn
