//! `bucketsctl tls`: certificates for trials.

use super::{CtlError, Output};
use buckets_tools_node::cluster;
use buckets_tools_node::text::age::unix_ms;
use buckets_tools_node::text::escape::shell_path;
use buckets_tools_node::verdict::Exit;
use rcgen::{CertificateParams, DnType, KeyPair};
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(Debug, clap::Subcommand)]
pub(super) enum TlsCommand {
    /// Create a self-signed certificate for HTTPS, for tests; clients must be configured to trust it
    SelfSigned(SelfSignedArgs),
}

#[derive(Debug, clap::Args)]
pub(super) struct SelfSignedArgs {
    /// Host names and addresses of the node; with --domains also '*.s3.example.com'
    #[arg(value_name = "NAME", default_values_t = ["localhost".to_owned(), "127.0.0.1".to_owned(), "::1".to_owned()])]
    names: Vec<String>,
    /// Where to write certificate.pem and key.pem; existing files are never overwritten
    #[arg(long, value_name = "DIR", default_value = ".")]
    out: PathBuf,
    /// Days until it expires
    #[arg(long, value_name = "N", default_value_t = 365, value_parser = clap::value_parser!(u16).range(1..=3650))]
    days: u16,
}

#[derive(Serialize)]
struct SelfSigned<'a> {
    certificate: &'a Path,
    key: &'a Path,
    names: &'a [String],
    days: u16,
}

pub(super) fn run(command: TlsCommand, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let TlsCommand::SelfSigned(args) = command;
    let failed = |error: rcgen::Error| {
        CtlError::Other(format!(
            "no certificate can be created: {error}; name hosts and addresses, such as s3.example.com and 10.0.0.1"
        ))
    };
    let mut params = CertificateParams::new(args.names.clone()).map_err(failed)?;
    params.distinguished_name.push(DnType::CommonName, "Buckets, self-signed");
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(unix_ms());
    // Backdate the certificate by an hour, because the clocks of clients may be behind.
    params.not_before = now - Duration::from_hours(1);
    params.not_after = now + Duration::from_hours(24 * u64::from(args.days));
    let key = KeyPair::generate().map_err(failed)?;
    let certificate = params.self_signed(&key).map_err(failed)?;
    let certificate_path = args.out.join("certificate.pem");
    let key_path = args.out.join("key.pem");
    std::fs::create_dir_all(&args.out)
        .map_err(|error| CtlError::NotWritten { path: args.out.clone(), error })?;
    cluster::write_new(&key_path, &key.serialize_pem())
        .map_err(|error| CtlError::NotWritten { path: key_path.clone(), error })?;
    if let Err(error) = cluster::write_new(&certificate_path, &certificate.pem()) {
        // Remove the new key, which could be mistaken for the key of an existing certificate. A failure to
        // remove it is ignored, so that the first error is reported.
        let _ = std::fs::remove_file(&key_path);
        return Err(CtlError::NotWritten { path: certificate_path, error });
    }
    let result =
        SelfSigned { certificate: &certificate_path, key: &key_path, names: &args.names, days: args.days };
    out.show(&result, |out| {
        let certificate = certificate_path.display();
        let key = key_path.display();
        writeln!(out, "{certificate} and {key}: for {}, {} days", args.names.join(", "), args.days)?;
        let certificate = shell_path(&certificate_path);
        let key = shell_path(&key_path);
        writeln!(
            out,
            "next: bucketsd ... --https-listen :9443 --https-certificate {certificate} --https-key {key}"
        )?;
        writeln!(out, "clients: AWS_CA_BUNDLE={certificate}, or curl --cacert {certificate}")
    })
}
