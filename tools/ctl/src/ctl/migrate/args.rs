//! The command line of `bucketsctl migrate`, and the source that it names.

use super::from_disks::UnknownMinio;
use super::source::Source;
use super::{ANSWER_TIMEOUT, from_disks};
use crate::ctl::output::Consent;
use crate::ctl::{CtlError, ServerArgs, bucket_name};
use buckets_client::{AdminClient, AdminClientError};
use buckets_s3_core::protocol::s3::names::is_bucket_name;
use buckets_text::HttpUrl;
use buckets_tools_node::keys::credentials::{self, CredentialsError};
use std::path::{Path, PathBuf};

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct MigrateArgs {
    #[command(flatten)]
    pub(super) task: TaskArgs,
    #[command(flatten)]
    pub(super) server: ServerArgs,
}

#[derive(Debug, Default, clap::Args)]
#[command(group(clap::ArgGroup::new("decisive").args(["finish", "live", "from_disks"]).multiple(true)))]
pub(super) struct TaskArgs {
    /// URL of the server that has the objects, such as http://minio:9000
    #[arg(value_name = "SOURCE", required_unless_present = "from_disks", requires = "source_credentials")]
    pub(super) source: Option<String>,
    /// File with the keys for the source, in two lines: `access_key = "..."` and `secret_key = "..."`.
    /// Temporary keys need a third line, `session_token = "..."`
    #[arg(long, value_name = "FILE")]
    pub(super) source_credentials: Option<PathBuf>,
    /// Instead of a server, read the drives of a MinIO that is stopped, such as '/mnt/disk{1...16}'. Name the
    /// drives of all its pools. With --into, read a folder of plain files
    #[arg(long, value_name = "PATTERN", num_args = 1.., conflicts_with_all = ["source", "source_credentials", "live", "mirror", "paused", "delete"])]
    pub(super) from_disks: Vec<String>,
    /// Copy the plain files in the folder of --from-disks into this bucket, which is created if it is missing.
    /// With --bucket, copy that bucket of MinIO's drives under this name
    #[arg(long, value_name = "BUCKET", requires = "from_disks", conflicts_with_all = ["source", "users", "free_source"])]
    pub(super) into: Option<String>,
    /// File with MinIO's static key for the encrypted data on its drives, as NAME:KEY [default:
    /// MINIO_KMS_SECRET_KEY]
    #[arg(long, value_name = "FILE", conflicts_with = "source")]
    pub(super) source_kms_key: Option<PathBuf>,
    /// Remove each object from MinIO's drives after all its versions have been copied and read back, to make
    /// room for the copies on the same disks
    #[arg(long, conflicts_with = "source")]
    pub(super) free_source: bool,
    /// Read the drives although a MinIO with unknown folders runs on this machine. If that MinIO does use the
    /// drives, its writes are missed
    #[arg(long, conflicts_with_all = ["source", "free_source"])]
    pub(super) source_is_stopped: bool,
    #[command(flatten)]
    pub(super) consent: Consent,
    /// Region with which requests to the source are signed at first; the source may then report a different
    /// region for each bucket
    #[arg(long, value_name = "NAME", default_value = "us-east-1")]
    pub(super) source_region: String,
    /// A bucket to copy; may be repeated [default: all]
    #[arg(long, value_name = "BUCKET", value_delimiter = ',', value_parser = bucket_name)]
    pub(super) bucket: Vec<String>,
    /// Also copy the users, groups, policies and access keys of MinIO. The keys keep their secrets
    #[arg(long)]
    pub(super) users: bool,
    /// Delete copies of objects that were deleted at the source
    #[arg(long)]
    pub(super) delete: bool,
    /// Also delete the copies that --delete keeps and reports because the source may have lost their
    /// originals. They may be the only copies
    #[arg(long, requires = "delete", conflicts_with = "from_disks")]
    pub(super) delete_unrecorded: bool,
    /// Also destroy the copies of old versions that the source no longer has. They may be the only copies
    #[arg(long, requires = "delete")]
    pub(super) delete_versions: bool,
    /// Let applications use this deployment at once: it reads objects that are not copied yet from the
    /// source, and a job copies everything in the background
    #[arg(long)]
    pub(super) live: bool,
    /// A further URL of the source, such as another of its nodes, which this deployment uses when SOURCE fails;
    /// may be repeated
    #[arg(long, value_name = "URL", value_delimiter = ',', requires = "live")]
    pub(super) source_address: Vec<String>,
    /// Also write the changes of applications to the source until --finish, so that the applications can
    /// switch back to the source
    #[arg(long, requires = "live")]
    pub(super) mirror: bool,
    /// Keep the copy job paused, so that applications may write to the source until they are switched to this
    /// deployment. Then run the command again without this flag
    #[arg(long, requires = "live", conflicts_with = "finish")]
    pub(super) paused: bool,
    /// For the last run, when no application writes to the source any more: copies the rest, and fails unless
    /// both sides then agree. Buckets also get their quotas, lifecycle rules, default retention, notifications,
    /// replication rules and access logs, unless problems were reported. In a live migration, the command
    /// waits for the copy job, compares both sides, and then ends the migration
    #[arg(long)]
    pub(super) finish: bool,
    /// With --finish, read the bodies whose ETags are no hashes from both sides, and compare their bytes
    #[arg(long, requires = "finish")]
    pub(super) read_twice: bool,
    /// Finish, or begin with --live, even if problems were reported, for example with objects that you do not
    /// need. With --from-disks, also continue if a whole set or pool is missing
    #[arg(long, requires = "decisive")]
    pub(super) ignore_problems: bool,
    /// Do not search for the keys that MinIO does not list, such as a/b beside an object a. They are neither
    /// copied nor reported. The search needs MinIO's right admin:InspectData
    #[arg(long, conflicts_with = "from_disks")]
    pub(super) lose_unlisted_keys: bool,
    /// Also copy the bodies that do not match their ETags although nothing shows that these ETags are false. Such
    /// a body may be damaged at the source
    #[arg(long, conflicts_with = "from_disks")]
    pub(super) accept_etag_mismatch: bool,
    /// Begin or finish a live migration although multipart uploads are open at the source. Their clients get
    /// NoSuchUpload from this deployment, and have to upload again
    #[arg(long, conflicts_with = "from_disks")]
    pub(super) break_open_uploads: bool,
    /// Migrate buckets again whose migration was finished, as after a rehearsal. Objects that were deleted here
    /// come back
    #[arg(long)]
    pub(super) reopen: bool,
    /// Migrate buckets from this source although they came from another store, or although the source is not
    /// known to be the same store. Its objects replace the copies that have the same keys
    #[arg(long)]
    pub(super) replace_source: bool,
    /// Change nothing, only say what would be done. The objects that would be copied are read, to find any
    /// that cannot be copied
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Objects that are copied at the same time
    #[arg(long, value_name = "N", default_value_t = 32, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub(super) parallel: u16,
}

impl TaskArgs {
    /// Opens the source. Afterwards, `bucket` has the names that the selected buckets get at the destination.
    pub(super) fn open_source(&mut self, ca: Option<&Path>) -> Result<Source, CtlError> {
        if let Some(bucket) = &self.into {
            if !is_bucket_name(bucket) {
                return Err(CtlError::Other(format!(
                    "{bucket} cannot be the name of a bucket; use 3 to 63 lowercase letters, digits, dots and hyphens"
                )));
            }
            match self.bucket.len() {
                0 if self.source_kms_key.is_some() => {
                    return Err(CtlError::Other("plain files need no --source-kms-key".to_owned()));
                }
                0 => return Ok(Source::Drives(Box::new(from_disks::open_plain(&self.from_disks, bucket)?))),
                1 => {}
                _ => return Err(CtlError::Other("--into takes only one --bucket".to_owned())),
            }
        }
        let (Some(url), Some(file)) = (&self.source, &self.source_credentials) else {
            let mut drives = from_disks::open(&self.from_disks, self.source_kms_key.as_deref())?;
            let unknown = match (self.free_source, self.source_is_stopped) {
                (true, _) => UnknownMinio::RefuseToFree,
                (false, false) => UnknownMinio::RefuseToCopy,
                (false, true) => UnknownMinio::Mention,
            };
            from_disks::check_stopped(&drives, unknown)?;
            if self.free_source || !self.ignore_problems {
                from_disks::check_complete(&drives, self.free_source)?;
            }
            if let (Some(into), [bucket]) = (&self.into, &mut self.bucket[..]) {
                drives = drives
                    .with_bucket_as(bucket, into)
                    .map_err(|error| CtlError::Other(error.to_string()))?;
                into.clone_into(bucket);
            }
            return Ok(Source::Drives(Box::new(drives)));
        };
        self.open_server(url, file, ca)
    }

    /// Opens the server at `url` with the keys in `file`.
    pub(super) fn open_server(&self, url: &str, file: &Path, ca: Option<&Path>) -> Result<Source, CtlError> {
        let (keys, token) = credentials::load_foreign(file).map_err(|error| match error {
            CredentialsError::NotFound { path } => {
                CtlError::Other(format!("{} does not exist", path.display()))
            }
            error => error.into(),
        })?;
        let source = AdminClient::with_ca(url, keys, &self.source_region, ca)?;
        // A path is probably meant as a bucket, and the nodes could not reach a source below a path.
        if HttpUrl::parse_without_path(&source.url()).is_none() {
            return Err(AdminClientError::Endpoint(url.to_owned()).into());
        }
        if self.live && token.is_some() {
            return Err(CtlError::Other(
                "a live migration needs keys that do not expire, without a session_token".to_owned(),
            ));
        }
        let source =
            source.with_session_token(token).following_redirects(ca).with_answer_timeout(ANSWER_TIMEOUT);
        Ok(Source::Server(Box::new(source)))
    }
}
