//! Combines the flags, MinIO's variables and the configuration file, in this order of precedence. As an
//! exception, MINIO_VOLUMES overrides the folders on the command line. No file is written.

use super::args::ServerArgs;
use super::environment::{Environment, FILE_VARIABLE};
use super::error::ServerError;
use super::formerly_ignored::FormerlyIgnored;
use super::layout::Layout;
use super::variables::bitnami;
use super::{certificates, cluster_domain, unused_variables, variables};
use crate::config::{ConfigFile, HttpsConfig, LogFormat, NodeConfig, is_domain};
use crate::keys::credentials::{ACCESS_KEY_VARIABLE, Credentials, SECRET_KEY_VARIABLE};
use crate::keys::https::CertificateFiles;
use crate::keys::tls::TlsSection;
use buckets_s3_core::server::Compatibility;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// The settings of `bucketsd server` that are not yet part of its [`NodeConfig`].
#[derive(Debug)]
pub struct Server {
    /// Root's keys, if they come from MinIO's variables.
    pub(crate) root: Option<Credentials>,
    pub(crate) is_quiet: bool,
    pub(super) layout: Layout,
    pub(super) formerly_ignored: FormerlyIgnored,
    /// Whether MINIO_API_CORS_ALLOW_ORIGIN is set.
    pub(super) names_origins: bool,
    /// A cluster file to use instead of the one in the folders.
    pub(super) cluster: Option<PathBuf>,
    pub(super) node: Option<String>,
    pub(super) tls: TlsSection,
    /// The CA folder and the certificate files that outgoing connections trust.
    pub(super) trusted: Vec<PathBuf>,
    /// Warnings to log later, because logging is not initialized yet while the settings are parsed.
    pub(super) warnings: Vec<String>,
    /// Descriptions of the lines in the environment file that a shell would read differently.
    pub(super) unclear_lines: Vec<String>,
}

impl Server {
    /// Builds the settings from flags, variables and the configuration file. The returned configuration has
    /// no disks until [`Server::prepare`] runs. `names` lists all environment variables of the process.
    pub(crate) fn configure(
        arguments: Vec<OsString>,
        environment: &Environment<'_>,
        names: &[String],
    ) -> Result<(Server, NodeConfig), ServerError> {
        let environment = environment.with_presets(Path::new("/"))?;
        Server::parse(arguments, &environment, names).map_err(|error| {
            // Report an ambiguous line of the environment file instead, because it is the likely cause. The
            // original error could also quote a secret that follows the value on that line.
            match environment.unclear_lines().first() {
                Some(line) if !matches!(&error, ServerError::Usage(usage) if !usage.use_stderr()) => {
                    ServerError::setting(FILE_VARIABLE, line)
                }
                _ => error,
            }
        })
    }

    fn parse(
        arguments: Vec<OsString>,
        environment: &Environment<'_>,
        names: &[String],
    ) -> Result<(Server, NodeConfig), ServerError> {
        let mut args = ServerArgs::from_arguments(environment.words("MINIO_OPTS")?, arguments)?;
        let mut warnings = args.ignored.warnings.clone();
        bitnami::add_flags(&mut args, environment)?;
        if args.anonymous {
            warnings.push(
                "--anonymous is ignored: logs never contain secret keys, but may name buckets and hosts"
                    .to_owned(),
            );
        }
        let file = args.node.load_file()?;
        let mut file = args.node.clone().merge(settings_of(&args, file, environment, &mut warnings)?)?;
        let patterns = patterns(&args, &file, environment, &mut warnings)?;
        let cluster = file.cluster.take();
        let node = file.node.take();
        let tls = std::mem::take(&mut file.tls);
        let mut config = args.node.complete(file, (Vec::new(), None), |name| environment.of_process(name))?;
        config.is_server = true;
        let mut layout = Layout::parse(&patterns, config.listen.port(), args.node_port_offset, environment)?;
        cluster_domain::keep_stored(&mut layout);
        let has_own_keys = [ACCESS_KEY_VARIABLE, SECRET_KEY_VARIABLE]
            .iter()
            .any(|name| environment.of_process(name).is_some_and(|key| !key.is_empty()));
        let root = environment.root()?;
        if has_own_keys && root.is_some() {
            warnings.push(format!(
                "MinIO's variables for root's keys are ignored, because {ACCESS_KEY_VARIABLE} is set"
            ));
        }
        let root = if has_own_keys { None } else { root };
        let mut server = Server {
            root,
            is_quiet: args.quiet,
            layout,
            formerly_ignored: FormerlyIgnored::default(),
            names_origins: environment.list(variables::ORIGINS).is_some(),
            cluster,
            node,
            tls,
            trusted: Vec::new(),
            warnings,
            unclear_lines: environment.unclear_lines(),
        };
        server.use_certificates(&args, environment, &mut config)?;
        if let Some(folder) = certificates_folder(&args, environment) {
            server.trusted = certificates::trusted(&folder)?;
        }
        bitnami::check(environment, &server.layout, &config)?;
        variables::apply(environment, names, &args, &mut config, &mut server.warnings)?;
        server.formerly_ignored = FormerlyIgnored::find(environment, names, args.confirm_variables);
        server.warnings.extend(unused_variables::warnings(environment, names));
        Ok((server, config))
    }

    fn use_certificates(
        &mut self,
        args: &ServerArgs,
        environment: &Environment<'_>,
        config: &mut NodeConfig,
    ) -> Result<(), ServerError> {
        match (certificates_of(args, environment)?, &args.certs_dir) {
            (Some((folder, _)), _) if config.https.is_some() => {
                let what = format!(
                    "with the certificates in {}, --address serves HTTPS; remove one of them",
                    folder.display()
                );
                return Err(ServerError::setting("https_listen", what));
            }
            (Some((folder, files)), _) => {
                if self.layout.is_https {
                    self.tls = certificates::between_nodes(&folder, &files[0], self.tls.clone());
                }
                config.https = Some(HttpsConfig { listen: config.listen, files });
                config.serves_http = false;
            }
            (None, _) if self.layout.is_https && self.tls == TlsSection::default() => {
                let what = "URLs with https need a folder with public.crt and private.key";
                return Err(ServerError::setting("--certs-dir", what));
            }
            // An empty folder only causes a warning, because MinIO's Helm chart passes `--certs-dir` even
            // without TLS.
            (None, Some(folder)) => {
                certificates::check_no_misnamed_key(folder)?;
                self.warnings.push(format!(
                    "--certs-dir: {} has no public.crt, so clients use plain HTTP",
                    folder.display()
                ));
            }
            (None, None) => {}
        }
        Ok(())
    }
}

/// Returns the configuration file's settings, overridden by MinIO's flags and variables.
fn settings_of(
    args: &ServerArgs,
    mut file: ConfigFile,
    environment: &Environment<'_>,
    warnings: &mut Vec<String>,
) -> Result<ConfigFile, ServerError> {
    if file.gateway {
        return Err(ServerError::setting("gateway", "it cannot be used with `server`; remove one of them"));
    }
    file.listen = args.address.clone().or(environment.get("MINIO_ADDRESS")).or(file.listen);
    file.console_listen =
        args.console_address.clone().or(environment.get("MINIO_CONSOLE_ADDRESS")).or(file.console_listen);
    file.console = environment.switch("MINIO_BROWSER")?.or(file.console);
    file.region = environment.region().or(file.region);
    if let Some(domains) = environment.list("MINIO_DOMAIN") {
        // MinIO also starts with URLs and IP addresses in this variable, although they never match a host. So
        // such entries only cause a warning.
        if !domains.iter().all(|domain| is_domain(domain)) {
            warnings
                .push("MINIO_DOMAIN is ignored where it is no host name, such as s3.example.com".to_owned());
        }
        file.domains = domains.into_iter().filter(|domain| is_domain(domain)).collect();
    }
    file.compatibility.get_or_insert(Compatibility::Minio);
    if args.json {
        file.log.format = Some(LogFormat::Json);
    }
    if args.quiet {
        file.log.level = Some("warn".to_owned());
    }
    Ok(file)
}

/// Returns the folder patterns. As in MinIO, MINIO_VOLUMES overrides the command line, because the default
/// command of a container image also names a folder.
fn patterns(
    args: &ServerArgs,
    file: &ConfigFile,
    environment: &Environment<'_>,
    warnings: &mut Vec<String>,
) -> Result<Vec<String>, ServerError> {
    let base = file.disks_named_in.as_deref().and_then(Path::parent).unwrap_or(Path::new(""));
    let configured = |disk: &String| {
        if disk.contains("://") { disk.clone() } else { base.join(disk).display().to_string() }
    };
    let given = if args.folders.is_empty() {
        file.disks.iter().map(configured).collect()
    } else {
        args.folders.clone()
    };
    let volumes = environment.words("MINIO_VOLUMES")?;
    if volumes.is_empty() {
        return Ok(given);
    }
    if !given.is_empty() && given != volumes {
        warnings.push(format!("{} is not used, because MINIO_VOLUMES is set", given.join(" ")));
    }
    Ok(volumes)
}

fn certificates_folder(args: &ServerArgs, environment: &Environment<'_>) -> Option<PathBuf> {
    let named = args.certs_dir.clone().or_else(|| Some(args.config_dir.as_ref()?.join("certs")));
    let default =
        || Some(Path::new(&environment.get("HOME")?).join(".minio/certs")).filter(|folder| folder.is_dir());
    named.or_else(default)
}

/// Returns the certificates folder and the certificates in it, or `None` if there is no such folder or it
/// contains no certificate.
fn certificates_of(
    args: &ServerArgs,
    environment: &Environment<'_>,
) -> Result<Option<(PathBuf, Vec<CertificateFiles>)>, ServerError> {
    let Some(folder) = certificates_folder(args, environment) else { return Ok(None) };
    let files = certificates::find(&folder)?;
    Ok((!files.is_empty()).then_some((folder, files)))
}

/// The keys, address and region with which a command reaches a local node that was started with the same
/// environment variables.
pub struct LocalAccess {
    pub root: Credentials,
    pub listen: Option<String>,
    pub region: Option<String>,
}

/// Derives the access to the local node from MinIO's variables. Returns `None` if the variables do not
/// specify root's keys.
pub fn local_access(environment: &Environment<'_>) -> Result<Option<LocalAccess>, ServerError> {
    let Some(root) = environment.root()? else { return Ok(None) };
    let args = ServerArgs::from_arguments(environment.words("MINIO_OPTS")?, Vec::new())?;
    let listen = args.address.or(args.node.listen).or(environment.get("MINIO_ADDRESS"));
    Ok(Some(LocalAccess { root, listen, region: args.node.region.or(environment.region()) }))
}
