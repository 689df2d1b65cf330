//! `bucketsctl profile`: which functions use the CPU of a node.

use super::progress::show_progress;
use super::seconds;
use super::table::Table;
use super::{CtlError, Output, ServerArgs, node};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_admin_api::{FunctionTime, PROFILE_SECONDS, PROFILE_SECONDS_MAX, ThreadTime};
use buckets_tools_node::verdict::Exit;
use serde::Serialize;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// Maximum number of threads that the text output lists.
const THREADS_MAX: usize = 8;

#[derive(Debug, clap::Args)]
pub(super) struct ProfileArgs {
    /// The node, as shown by `bucketsctl node list`; the port is optional [default: the node that --endpoint names]
    #[arg(value_name = "HOST[:PORT]")]
    node: Option<String>,
    /// How long to sample the node
    #[arg(long, value_name = "SECONDS", default_value_t = PROFILE_SECONDS, value_parser = seconds::up_to::<PROFILE_SECONDS_MAX>)]
    seconds: u64,
    /// Number of functions to list
    #[arg(long, value_name = "N", default_value_t = 20)]
    top: usize,
    /// Name of the two output files, without the extensions .svg and .pb [default: buckets-profile-TIME]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    server: ServerArgs,
}

/// The profile as it is printed. It contains the paths of the flame graph and pprof files instead of the
/// content of these files.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Shown<'a> {
    node: &'a str,
    seconds: f64,
    samples: u64,
    lost_samples: u64,
    threads: &'a [ThreadTime],
    functions: &'a [FunctionTime],
    flame_graph: &'a Path,
    pprof: &'a Path,
}

pub(super) fn run(
    ProfileArgs { node, seconds, top, out: path, server }: ProfileArgs,
    out: &mut Output<'_>,
) -> Result<Exit, CtlError> {
    let client = server.connect()?;
    let node =
        node.map(|name| Ok::<_, CtlError>(node::find(&client.info()?, &name)?.name.clone())).transpose()?;
    show_progress(&format!("sampling for {seconds} s"));
    let profile = client.profile(node.as_deref(), seconds)?;
    show_progress("");
    let pprof = STANDARD.decode(&profile.pprof).map_err(|error| CtlError::Answer(error.to_string()))?;
    let path = path.unwrap_or_else(|| {
        format!("buckets-profile-{}", jiff::Timestamp::now().strftime("%F-%H%M%S")).into()
    });
    let flame_graph = write_file(&path, "svg", profile.flame_graph.as_bytes())?;
    let pprof = write_file(&path, "pb", &pprof)?;
    let shown = Shown {
        node: &profile.node,
        seconds: profile.seconds,
        samples: profile.samples,
        lost_samples: profile.lost_samples,
        threads: &profile.threads,
        functions: &profile.functions[..top.min(profile.functions.len())],
        flame_graph: &flame_graph,
        pprof: &pprof,
    };
    out.show(&shown, |out| write_text(out, &shown))
}

/// Writes `content` to `name` plus the extension `ending`, and returns the path. The extension is appended,
/// because the name may itself contain dots.
fn write_file(name: &Path, ending: &str, content: &[u8]) -> Result<PathBuf, CtlError> {
    let mut path = name.as_os_str().to_owned();
    path.push(format!(".{ending}"));
    let path = PathBuf::from(path);
    match std::fs::write(&path, content) {
        Ok(()) => Ok(path),
        Err(error) => Err(CtlError::NotWritten { path, error }),
    }
}

fn write_text(out: &mut dyn Write, shown: &Shown<'_>) -> io::Result<()> {
    let percent = |part: f64| format!("{:.1} %", part * 100.0);
    // Uses `fold`, because `sum` of an empty list of floats would be -0.
    let used = shown.threads.iter().fold(0.0, |used, thread| used + thread.cpu);
    let node = if shown.node.is_empty() { "the node" } else { shown.node };
    let busiest: Vec<String> = shown
        .threads
        .iter()
        .take(THREADS_MAX)
        .map(|ThreadTime { name, cpu }| format!("{name} {}", percent(*cpu)))
        .collect();
    let busiest = if busiest.is_empty() { "it was idle".to_owned() } else { busiest.join(", ") };
    writeln!(out, "{node} used {used:.2} CPUs for {:.0} s: {busiest}", shown.seconds)?;
    if shown.lost_samples > 0 {
        let all = shown.samples + shown.lost_samples;
        writeln!(out, "{} of {all} samples are missing, because the machine was busy", shown.lost_samples)?;
    }
    writeln!(out)?;
    let mut table = Table::new(&[">ITSELF", ">WITH CALLS", "FUNCTION"]);
    for FunctionTime { name, own, total } in shown.functions {
        table.row(vec![percent(*own), percent(*total), name.clone()]);
    }
    table.write(out)?;
    writeln!(out)?;
    writeln!(out, "{}: flame graph, for a browser", shown.flame_graph.display())?;
    writeln!(out, "{}: for `go tool pprof -http=: FILE`", shown.pprof.display())
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_tools_node::fixture::written;

    #[test]
    fn the_busiest_threads_and_functions_are_shown() {
        let function = |name: &str, own, total| FunctionTime { name: name.to_owned(), own, total };
        let shown = Shown {
            node: "n1:9100",
            seconds: 10.0,
            samples: 990,
            lost_samples: 10,
            threads: &[ThreadTime { name: "core-0".to_owned(), cpu: 0.97 }],
            functions: &[function("ec_encode", 0.5, 0.5), function("put", 0.01, 0.75)],
            flame_graph: Path::new("p.svg"),
            pprof: Path::new("p.pb"),
        };
        let expected = "\
n1:9100 used 0.97 CPUs for 10 s: core-0 97.0 %
10 of 1000 samples are missing, because the machine was busy

ITSELF  WITH CALLS  FUNCTION
50.0 %      50.0 %  ec_encode
 1.0 %      75.0 %  put

p.svg: flame graph, for a browser
p.pb: for `go tool pprof -http=: FILE`
";
        assert_eq!(written(|out| write_text(out, &shown)), expected);
        let idle =
            written(|out| write_text(out, &Shown { threads: &[], functions: &[], lost_samples: 0, ..shown }));
        assert!(idle.starts_with("n1:9100 used 0.00 CPUs for 10 s: it was idle\n"), "{idle}");
    }
}
