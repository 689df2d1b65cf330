//! The variables that the scripts of Bitnami's image turn into MinIO's flags.

use crate::config::NodeConfig;
use crate::minio_cli::args::ServerArgs;
use crate::minio_cli::environment::Environment;
use crate::minio_cli::error::ServerError;
use crate::minio_cli::layout::Layout;

const SCHEME: &str = "MINIO_SCHEME";
const DISTRIBUTED: &str = "MINIO_DISTRIBUTED_MODE_ENABLED";

/// Adds the flags that Bitnami's variables imply. Explicit flags and MinIO's own variables take precedence.
pub(in crate::minio_cli) fn add_flags(
    args: &mut ServerArgs,
    environment: &Environment<'_>,
) -> Result<(), ServerError> {
    if args.address.is_none() && args.node.listen.is_none() && environment.get("MINIO_ADDRESS").is_none() {
        args.address = address(environment, "MINIO_API_PORT_NUMBER")?;
    }
    if args.console_address.is_none() && environment.get("MINIO_CONSOLE_ADDRESS").is_none() {
        args.console_address = address(environment, "MINIO_CONSOLE_PORT_NUMBER")?;
    }
    if args.folders.is_empty() && args.node.disks.is_empty() && args.node.config.is_none() {
        args.folders.extend(environment.text("MINIO_DATA_DIR"));
    }
    if args.certs_dir.is_none() && args.config_dir.is_none() && wants_https(environment)? {
        args.certs_dir = Some("/certs".into());
    }
    Ok(())
}

/// Fails if Bitnami's variables request TLS or distributed mode, but the node would have no TLS or no other
/// nodes.
pub(in crate::minio_cli) fn check(
    environment: &Environment<'_>,
    layout: &Layout,
    config: &NodeConfig,
) -> Result<(), ServerError> {
    if wants_https(environment)? && config.https.is_none() {
        return Err(ServerError::setting(
            SCHEME,
            "https needs public.crt and private.key in /certs or --certs-dir",
        ));
    }
    if environment.switch(DISTRIBUTED)? == Some(true) && layout.nodes().is_empty() {
        let what = "name the folders of all nodes, as in `server 'http://node{1...4}/data'`";
        return Err(ServerError::setting(DISTRIBUTED, what));
    }
    Ok(())
}

fn wants_https(environment: &Environment<'_>) -> Result<bool, ServerError> {
    match environment.text(SCHEME).map(|scheme| scheme.to_ascii_lowercase()).as_deref() {
        None | Some("http") => Ok(false),
        Some("https") => Ok(true),
        Some(_) => Err(ServerError::setting(SCHEME, "it must be http or https")),
    }
}

fn address(environment: &Environment<'_>, name: &str) -> Result<Option<String>, ServerError> {
    let Some(text) = environment.text(name) else { return Ok(None) };
    let port: u16 =
        text.parse().map_err(|_| ServerError::setting(name, "it must be the number of a port"))?;
    Ok(Some(format!(":{port}")))
}
