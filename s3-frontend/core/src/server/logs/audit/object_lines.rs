//! The lines for objects that a request reads or destroys without having their keys in its path, such as the files
//! of a zip file. With these lines, a search of the log for a key finds everybody who has read or destroyed the
//! object.

use super::{Line, access_key_of, auth_of, cut, name_of};
use crate::protocol::date;
use crate::protocol::s3::error::Code;
use crate::protocol::s3::route::Operation;
use crate::server::call::Call;
use crate::server::telemetry::audit_log::{AuditLog, AuditScope};
use buckets_engine::api::VersionId;
use buckets_env::Env;
use buckets_identity::Caller;
use std::net::SocketAddr;
use std::rc::Rc;

/// Adds a line for each object of one request. It can outlive the request's [`Call`], as an archive does.
pub struct ObjectLines {
    log: AuditLog,
    env: Env,
    request_id: String,
    client: Option<SocketAddr>,
    auth: &'static str,
    caller: Option<Rc<Caller>>,
    job: Option<String>,
    part_of: &'static str,
    user_agent: Option<String>,
}

impl ObjectLines {
    /// Returns `None` unless the audit log records reads.
    pub fn of_reads(call: &Call<'_>) -> Option<ObjectLines> {
        call.options.audit.as_ref().filter(|log| log.scope == AuditScope::All).map(|log| Self::new(log, call))
    }

    /// Returns `None` if there is no audit log.
    pub fn of_changes(call: &Call<'_>) -> Option<ObjectLines> {
        call.options.audit.as_ref().map(|log| Self::new(log, call))
    }

    fn new(log: &AuditLog, call: &Call<'_>) -> ObjectLines {
        ObjectLines {
            log: log.clone(),
            env: call.env.clone(),
            request_id: call.context.request_id.to_owned(),
            client: call.context.client,
            auth: auth_of(call.caller.as_deref(), call.signature),
            caller: call.caller.clone(),
            job: call.notes.job.borrow().clone(),
            part_of: name_of(call.operation, call.target),
            user_agent: call.header("user-agent").map(|agent| cut(agent).to_owned()),
        }
    }

    /// Records that an object was opened for reading.
    pub fn add_read(&self, bucket: &str, key: &str, version: Option<VersionId>) {
        self.add(Operation::GetObject, bucket, key, version, None);
    }

    /// Records what was done to an object. `operation` is the request that would do the same to this object alone.
    pub fn add(
        &self,
        operation: Operation,
        bucket: &str,
        key: &str,
        version: Option<VersionId>,
        error: Option<Code>,
    ) {
        let time = date::iso8601_millis(self.env.unix_millis());
        let version = version.map(|version| version.to_string());
        let caller = self.caller.as_deref();
        let job = self.job.as_deref();
        let line = Line {
            time: time.as_str(),
            node: &self.log.node,
            request_id: &self.request_id,
            client: self.client,
            auth: self.auth,
            account: caller.map(|caller| caller.identity.account.as_str()),
            caller: caller.map(|caller| caller.identity.arn.as_str()),
            access_key: caller.map(|caller| access_key_of(caller, job)),
            job,
            operation: operation.name(),
            part_of: Some(self.part_of),
            bucket,
            key,
            version: version.as_deref(),
            status: error.map_or(200, Code::status),
            error: error.map(Code::name),
            user_agent: self.user_agent.as_deref(),
            ..Line::default()
        };
        line.add_to(&self.log);
    }
}

impl Call<'_> {
    /// Adds a line for an object that this request reads, if the audit log records reads.
    pub fn audit_read(&self, bucket: &str, key: &str, version: Option<VersionId>) {
        if let Some(lines) = ObjectLines::of_reads(self) {
            lines.add_read(bucket, key, version);
        }
    }
}
