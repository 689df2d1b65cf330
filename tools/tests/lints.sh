# shellcheck shell=sh disable=SC2154 # test.sh sets the variables
# Sourced by test.sh: the lints. Their findings are always shown, and fail only with the versions of lint_versions.txt.

# Called after a finding. Fails if the compiler is that of CI, which Clippy and rustfmt come with.
excuse_other_rust() {
    named=$(sed -n 's/^rustc==//p' tools/tests/lint_versions.txt)
    used=$(rustc --version)
    case "$used" in "rustc $named."*) return 1 ;; esac
    say "this is no failure, because CI lints with Rust $named, and this is $used"
}

# Nothing is left to build, but Cargo repeats the warnings of the build.
lint_rust() { ! CARGO_TERM_COLOR=never build_tests 2>&1 | grep -A 20 '^warning' || excuse_other_rust; }

lint_format() { cargo fmt --all --check || excuse_other_rust; }

lint_scripts() { "$venv/bin/python" tools/tests/lint.py; }
