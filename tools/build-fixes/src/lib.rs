//! Sets variables for the build scripts of glommio and isal-sys, whose newest releases do not build everywhere.
//!
//! `.cargo/config.toml` is the usual place for variables, but `cargo install --git` ignores that file. It does honour `[patch]`. Both
//! build scripts link `cc`, which links `shlex`. So this crate takes the place of `shlex`, and sets the variables before their `main`.
//!
//! What must hold:
//! - The build scripts of other crates see no change, and the programs of Buckets do not contain this crate.
//! - What the user has put into a variable stays in it.
#![expect(unsafe_code, reason = "only a constructor runs before the `main` of another crate")]

use std::env;

pub use original::Shlex;

/// A word that is appended to a variable for the build script of one package.
struct Fix {
    package: &'static str,
    variable: &'static str,
    word: &'static str,
}

const FIXES: [Fix; 2] = [
    // liburing's `configure` looks for `struct open_how` with _GNU_SOURCE, and glommio compiles liburing without it. From glibc 2.43 on,
    // `configure` finds the struct and the compiler does not. With this flag they agree, and liburing defines the struct itself.
    Fix { package: "glommio", variable: "LDFLAGS", word: "-U_GNU_SOURCE" },
    // libtool cannot install into a path with a space. `make` runs in OUT_DIR/isa-l, so this is OUT_DIR/lib by another name.
    Fix { package: "isal-sys", variable: "MAKEFLAGS", word: "libdir=/proc/self/cwd/../lib" },
];

// SAFETY: the C library calls each function in this section once, before `main`.
#[unsafe(link_section = ".init_array")]
#[used]
static BEFORE_MAIN: extern "C" fn() = set_variables;

extern "C" fn set_variables() {
    let package = env::var("CARGO_PKG_NAME").unwrap_or_default();
    for fix in FIXES.iter().filter(|fix| fix.package == package) {
        let mut value = env::var_os(fix.variable).unwrap_or_default();
        value.push(" ");
        value.push(fix.word);
        // SAFETY: the process has only one thread before `main`.
        unsafe { env::set_var(fix.variable, value) };
    }
}
