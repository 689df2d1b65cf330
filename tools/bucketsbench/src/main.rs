//! Measures S3 servers; see the library.

fn main() -> std::process::ExitCode {
    bucketsbench::main()
}
