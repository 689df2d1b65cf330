//! The flags that specify a backup target, the code that opens the backup, and the progress display of the
//! commands that use a backup.
//!
//! What must hold: secrets are read from files or environment variables, because other users of the machine
//! can see a command line.

use super::{check_new_passphrase, files, other};
use crate::ctl::progress::{pace, seconds_left, show_progress};
use crate::ctl::target::variable;
use crate::ctl::{CtlError, ServerArgs, read_text};
use buckets_backup::{Access, BucketTarget, Figures, Progress, Repository, Target};
use buckets_client::{AdminClient, Credentials};
use buckets_text::HttpUrl;
use buckets_tools_node::text::escape;
use buckets_tools_node::text::size::ByteSize;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

const STORE: &str = "For a target in an S3 store";
const SHOW_EVERY: Duration = Duration::from_millis(250);

#[derive(Debug, clap::Args)]
pub(super) struct TargetArgs {
    /// A folder, or https://HOST/BUCKET[/FOLDER] for any S3 store
    #[arg(required = true)]
    target: Option<PathBuf>,
    /// The file with the passphrase of the backup (- for standard input)
    #[arg(long, value_name = "FILE", required = true)]
    passphrase_file: Option<PathBuf>,
    #[command(flatten)]
    store: StoreArgs,
}

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct StoreArgs {
    /// The access key for the store [default: the variable AWS_ACCESS_KEY_ID]
    #[arg(long, value_name = "ID", requires = "remote_secret_file", help_heading = STORE)]
    remote_access_key: Option<String>,
    /// File with the secret key for the store [default: the variable AWS_SECRET_ACCESS_KEY]
    #[arg(long, value_name = "FILE", requires = "remote_access_key", help_heading = STORE)]
    remote_secret_file: Option<PathBuf>,
    /// The region of the store
    /// [default: the region that the store names, AWS_DEFAULT_REGION, AWS_REGION, or us-east-1]
    #[arg(long, value_name = "NAME", help_heading = STORE)]
    remote_region: Option<String>,
    /// PEM file with the CA of the store [default: the CAs that this machine trusts]
    #[arg(long, value_name = "FILE", help_heading = STORE)]
    remote_ca: Option<PathBuf>,
}

impl TargetArgs {
    /// Returns the client for the deployment that is being backed up or restored.
    pub(super) fn connect_to_deployment(&self, server: ServerArgs) -> Result<AdminClient, CtlError> {
        let target = self.target.as_deref().map(Path::to_string_lossy).unwrap_or_default();
        match Url::parse(&target) {
            Ok(Some(store)) if self.store.remote_access_key.is_none() => {
                server.connect_beside_store(&store.endpoint)
            }
            _ => server.connect(),
        }
    }

    /// Returns the target and its flags as they are written in a shell, for a command that a message advises.
    pub(super) fn in_shell(&self) -> String {
        let target = self.target.as_deref().map(|target| match target.to_string_lossy() {
            url if matches!(Url::parse(&url), Ok(Some(_))) => url.into_owned(),
            _ => absolute(target),
        });
        let passphrase =
            ["--passphrase-file".to_owned()].into_iter().chain(self.passphrase_file.as_deref().map(absolute));
        let words = target.into_iter().chain(passphrase).chain(self.store.words());
        Vec::from_iter(words.map(|word| escape::shell_word(&word))).join(" ")
    }

    /// Opens the backup and runs `work` on it, while showing the progress.
    pub(super) fn with_backup<T>(
        &self,
        access: Access,
        work: impl FnOnce(&Repository) -> Result<T, CtlError>,
    ) -> Result<T, CtlError> {
        let (Some(target), Some(passphrase_file)) = (&self.target, &self.passphrase_file) else {
            unreachable!("clap requires both unless there is a subcommand, which has its own")
        };
        let (target, passphrase) = self.store.read(target, passphrase_file, access)?;
        let progress = Progress::default();
        showing(&progress, || work(&Repository::open(target, &passphrase, access, &progress)?))
    }
}

impl StoreArgs {
    /// Returns the backup target, including its keys, and the passphrase read from `passphrase_file`.
    pub(in crate::ctl) fn read(
        &self,
        target: &Path,
        passphrase_file: &Path,
        access: Access,
    ) -> Result<(Target, String), CtlError> {
        if self.remote_secret_file.as_deref() == Some(passphrase_file) {
            return other("the passphrase and the secret key must come from different files");
        }
        let passphrase = files::read_passphrase(passphrase_file)?;
        if access == Access::Create {
            check_new_passphrase(&passphrase)?;
        }
        Ok((self.target(target)?, passphrase))
    }

    /// Returns the `--remote-*` flags that the user has given, with their values, as command-line arguments.
    pub(in crate::ctl) fn words(&self) -> Vec<String> {
        let flags = [
            ("--remote-access-key", self.remote_access_key.clone()),
            ("--remote-secret-file", self.remote_secret_file.as_deref().map(absolute)),
            ("--remote-region", self.remote_region.clone()),
            ("--remote-ca", self.remote_ca.as_deref().map(absolute)),
        ];
        flags.into_iter().filter_map(|(flag, value)| Some([flag.to_owned(), value?])).flatten().collect()
    }

    fn target(&self, target: &Path) -> Result<Target, CtlError> {
        let text = target.to_string_lossy();
        let Some(Url { endpoint, bucket, folder }) = Url::parse(&text).or_else(other)? else {
            return Ok(Target::Folder(target.to_owned()));
        };
        let variable = |name| variable(name).filter(|value| !value.is_empty());
        let (credentials, token) = match (&self.remote_access_key, &self.remote_secret_file) {
            (Some(access_key), Some(file)) => {
                let secret =
                    read_text(file).or_else(|error| other(format!("{}: {error}", file.display())))?;
                (Credentials { access_key: access_key.clone(), secret_key: secret.trim().to_owned() }, None)
            }
            _ => match (variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY")) {
                (Some(access_key), Some(secret_key)) => {
                    (Credentials { access_key, secret_key }, variable("AWS_SESSION_TOKEN"))
                }
                _ => {
                    return other(
                        "the target needs keys: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or add --remote-access-key and \
                         --remote-secret-file",
                    );
                }
            },
        };
        let region = self.remote_region.clone().or_else(|| variable("AWS_DEFAULT_REGION"));
        let region = region.or_else(|| variable("AWS_REGION"));
        let region = region.as_deref().unwrap_or("us-east-1");
        let client = AdminClient::with_ca_of_flag(
            &endpoint,
            credentials,
            region,
            self.remote_ca.as_deref(),
            "--remote-ca",
        )?;
        let client = client.with_session_token(token).following_redirects(self.remote_ca.as_deref());
        let client = Box::leak(Box::new(client));
        Ok(Target::Bucket(Box::new(BucketTarget::new(client, bucket, folder))))
    }
}

/// Makes a path absolute, for use in a command that may run in another directory. `-`, which means standard
/// input, is left unchanged.
pub(in crate::ctl) fn absolute(path: &Path) -> String {
    match std::path::absolute(path) {
        Ok(absolute) if path != Path::new("-") => absolute.display().to_string(),
        _ => path.display().to_string(),
    }
}

#[derive(Debug, PartialEq, Eq)]
struct Url<'a> {
    endpoint: String,
    bucket: &'a str,
    folder: &'a str,
}

impl Url<'_> {
    /// Parses the URL of a target in an S3 store. Returns `None` if `text` is a local folder. Restic's `s3:`
    /// prefix is accepted too.
    fn parse(text: &str) -> Result<Option<Url<'_>>, &'static str> {
        const FORM: &str =
            "write the target as a folder, or as https://HOST/BUCKET or https://HOST/BUCKET/FOLDER";
        let (scheme, rest) = match text.strip_prefix("s3:").unwrap_or(text).split_once("://") {
            Some((scheme @ ("http" | "https"), rest)) => (scheme, rest),
            Some(_) => return Err(FORM),
            None => match text.strip_prefix("s3:") {
                Some(rest) => ("https", rest),
                None => return Ok(None),
            },
        };
        let (host, path) = rest.split_once('/').ok_or(FORM)?;
        if host.contains('@') {
            return Err(
                "other users can see the keys in a command line; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead",
            );
        }
        let (bucket, folder) = path.split_once('/').unwrap_or((path, ""));
        let endpoint = format!("{scheme}://{host}");
        let url = HttpUrl::parse(&endpoint).ok_or(FORM)?;
        if bucket.is_empty() {
            return Err(FORM);
        }
        Ok(Some(Url {
            endpoint: if url.is_https { endpoint } else { format!("http://{}", url.address()) },
            bucket,
            folder: folder.trim_matches('/'),
        }))
    }
}

/// Clears the progress line and writes a message to standard error.
pub(super) fn tell(sentence: &str) {
    show_progress("");
    escape::tell(format_args!("bucketsctl: {}", escape::line(sentence)));
}

pub(in crate::ctl) fn showing<T>(progress: &Progress, work: impl FnOnce() -> T) -> T {
    std::thread::scope(|scope| {
        let (running, ended) = channel::<()>();
        scope.spawn(move || {
            let mut phase = "";
            let mut began = Instant::now();
            while ended.recv_timeout(SHOW_EVERY) == Err(RecvTimeoutError::Timeout) {
                let figures = progress.figures();
                if figures.phase != phase {
                    (phase, began) = (figures.phase, Instant::now());
                }
                show_progress(&line(&figures, began.elapsed()));
            }
            show_progress("");
        });
        let result = work();
        drop(running);
        result
    })
}

fn line(figures: &Figures, elapsed: Duration) -> String {
    let mut parts = vec![figures.phase.to_owned()];
    if figures.versions > 0 {
        parts.push(format!("{} versions", figures.versions));
    }
    if figures.bytes > 0 {
        let per_second = (figures.bytes as f64 / elapsed.max(SHOW_EVERY).as_secs_f64()) as u64;
        let left = seconds_left(figures.bytes_total.saturating_sub(figures.bytes), per_second);
        parts.push(match figures.bytes_total {
            0 => ByteSize(figures.bytes).to_string(),
            total => format!("{} of {}", ByteSize(figures.bytes), ByteSize(total)),
        });
        parts.push(pace(ByteSize(per_second), left));
    }
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_is_a_folder_or_the_url_of_a_bucket() {
        let url =
            |endpoint: &str, bucket, folder| Ok(Some(Url { endpoint: endpoint.to_owned(), bucket, folder }));
        assert_eq!(Url::parse("/mnt/usb"), Ok(None));
        assert_eq!(Url::parse("http://nas/b/"), url("http://nas:80", "b", ""));
        assert_eq!(Url::parse("s3:http://[::1]:9000/b/x/y/"), url("http://[::1]:9000", "b", "x/y"));
        assert_eq!(Url::parse("s3:s3.example.com/b/x"), url("https://s3.example.com", "b", "x"));
        for bad in ["s3://b/x", "sftp://host/x", "https://host", "https://host/", "https://key:secret@host/b"]
        {
            assert!(Url::parse(bad).is_err(), "{bad}");
        }
    }
}
