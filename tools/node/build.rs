//! Chooses the files of the web console, which is embedded in the program: see `src/daemon/console.rs`.
//!
//! What must hold:
//! - An optimized build contains a console that was built from the same sources, or the build fails. Only
//!   `BUCKETS_WITHOUT_CONSOLE=1` omits the console.
//! - A debug build never runs npm. It reads `console/dist` when a file is requested.
//! - Nothing is written outside of `OUT_DIR`.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::{env, fs, io};

const OPT_OUT: &str = "BUCKETS_WITHOUT_CONSOLE";
const CONSOLE: &str = "../console";
/// The output folder of `npm run build` in a checkout.
const PREBUILT: &str = "../console/dist";
/// The inputs of the console's build, relative to [`CONSOLE`].
const SOURCES: [&str; 6] =
    ["index.html", "package.json", "package-lock.json", "src", "tsconfig.json", "vite.config.ts"];

fn main() -> ExitCode {
    let Err(error) = declare_files() else { return ExitCode::SUCCESS };
    eprintln!("The web console cannot be built: {error}");
    eprintln!("It needs Node.js 26 or later with npm (https://nodejs.org), and access to the npm registry.");
    eprintln!("To build the programs without the console, set {OPT_OUT}=1.");
    ExitCode::FAILURE
}

/// Generates the declaration of the embedded console files. It must be generated, because `rust_embed`
/// accepts only a literal as its folder.
fn declare_files() -> io::Result<()> {
    let out = PathBuf::from(env::var("OUT_DIR").map_err(io::Error::other)?);
    let folder = choose_folder(&out)?;
    let declaration = format!(
        "#[derive(Debug, RustEmbed)] #[folder = {folder:?}] #[allow_missing = true] pub(crate) struct Files;"
    );
    fs::write(out.join("console_files.rs"), declaration)
}

fn choose_folder(out: &Path) -> io::Result<PathBuf> {
    println!("cargo::rerun-if-env-changed={OPT_OUT}");
    if env::var(OPT_OUT).is_ok_and(|value| value == "1") {
        return Ok(out.join("no-console"));
    }
    if is_debug_build() {
        // Watch only a path that exists, because a missing path would make Cargo recompile this crate in
        // every build.
        println!("cargo::rerun-if-changed={}", if Path::new(PREBUILT).exists() { PREBUILT } else { CONSOLE });
        return Ok(PREBUILT.into());
    }
    let mut sources = Vec::new();
    for name in SOURCES {
        println!("cargo::rerun-if-changed={CONSOLE}/{name}");
        list_files(Path::new(CONSOLE).join(name), &mut sources)?;
    }
    if is_prebuilt_from(&sources) {
        println!("cargo::rerun-if-changed={PREBUILT}");
        return Ok(PREBUILT.into());
    }
    build_copy(&sources, out)
}

fn is_debug_build() -> bool {
    env::var("PROFILE").is_ok_and(|profile| profile == "debug")
        || env::var_os("CARGO_CFG_DEBUG_ASSERTIONS").is_some()
}

fn list_files(path: PathBuf, files: &mut Vec<PathBuf>) -> io::Result<()> {
    if path.is_dir() {
        return fs::read_dir(path)?.try_for_each(|entry| list_files(entry?.path(), files));
    }
    files.push(path);
    Ok(())
}

fn is_prebuilt_from(sources: &[PathBuf]) -> bool {
    let modified = |path: &Path| fs::metadata(path)?.modified();
    let Ok(built) = modified(&Path::new(PREBUILT).join("index.html")) else { return false };
    sources.iter().all(|source| modified(source).is_ok_and(|changed| changed <= built))
}

/// Builds a copy of the sources below `out`, and returns the folder of the result.
fn build_copy(sources: &[PathBuf], out: &Path) -> io::Result<PathBuf> {
    let copy = out.join("console");
    if copy.exists() {
        fs::remove_dir_all(&copy)?;
    }
    for source in sources {
        let destination = copy.join(source.strip_prefix(CONSOLE).map_err(io::Error::other)?);
        fs::create_dir_all(destination.parent().unwrap_or(out))?;
        fs::copy(source, destination)?;
    }
    // `--include=dev` is needed because, with NODE_ENV=production, npm would not install the bundler.
    npm(&copy, &["ci", "--include=dev", "--no-audit", "--no-fund", "--loglevel=error"])?;
    npm(&copy, &["run", "build"])?;
    fs::remove_dir_all(copy.join("node_modules"))?;
    let built = copy.join("dist");
    if !built.join("index.html").exists() {
        return Err(io::Error::other("`npm run build` wrote no index.html"));
    }
    Ok(built)
}

fn npm(folder: &Path, arguments: &[&str]) -> io::Result<()> {
    // Redirect npm's output to standard error, because Cargo reads instructions from standard output.
    match Command::new("npm").args(arguments).current_dir(folder).stdout(io::stderr()).status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(io::Error::other(format!("`npm {}` failed ({status})", arguments.join(" ")))),
        Err(error) => Err(io::Error::other(format!("npm cannot be started: {error}"))),
    }
}
