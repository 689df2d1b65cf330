//! `bucketsctl node admit`: lets a running node format its empty disks as the replacements of lost ones.

use super::super::change::CHECK_TIMEOUT;
use super::super::{CtlError, Output, ServerArgs};
use super::find;
use buckets_admin_api::{ADMIT_PATH, NODE_PARAMETER};
use buckets_tools_node::verdict::Exit;
use serde::Serialize;

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct AdmitArgs {
    /// The node, as shown by `bucketsctl node list`; the port is optional
    #[arg(value_name = "HOST[:PORT]")]
    name: String,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Serialize)]
struct Admitted<'a> {
    node: &'a str,
}

pub(super) fn admit(args: AdmitArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let client = args.server.connect()?.with_answer_timeout(CHECK_TIMEOUT);
    let info = client.info()?;
    let node = find(&info, &args.name)?.name.as_str();
    client.send("POST", ADMIT_PATH, &[(NODE_PARAMETER, node)], b"")?;
    out.show(&Admitted { node }, |out| {
        writeln!(
            out,
            "{node} formats its empty disks now; to watch the rebuild: bucketsctl disk list --watch"
        )
    })
}
