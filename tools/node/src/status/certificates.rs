//! Reports the certificates that have expired or expire soon, of all nodes and of the gateway that answers.

use super::concern_builder::concern;
use crate::text::age::duration;
use buckets_admin_api::{Concern, Severity};
use buckets_engine::object::status::NodeStatus;
use buckets_engine::report::{CertificateExpiry, NodeReport};
use buckets_peer::Tls;
use buckets_tls::ServedCertificates;

/// A certificate that expires in fewer than this many days is reported, and logged.
pub(crate) const DAYS_LEFT_MIN: u64 = 14;

pub(crate) fn expiry(tls: Option<&Tls>, https: Option<&ServedCertificates>) -> CertificateExpiry {
    CertificateExpiry {
        for_clients: https.and_then(ServedCertificates::first_expiry).map(|(_, expires)| expires),
        for_nodes: tls.and_then(Tls::expires_unix_s),
    }
}

pub(super) fn concerns(status: &NodeStatus, now_unix_s: u64) -> Vec<Concern> {
    let others = status.nodes.iter().filter(|node| !node.is_own);
    let others = others.filter_map(|node| Some((node.name.as_str(), node.report.as_ref()?)));
    let own = status.nodes.iter().find(|node| node.is_own && !node.name.is_empty());
    let own = (own.map_or("this node", |node| node.name.as_str()), &status.own);
    let reports: Vec<(&str, &NodeReport)> = others.chain([own]).collect();
    let describe = |peers: &str, expires: fn(CertificateExpiry) -> Option<u64>| {
        let all = reports.iter().filter_map(|(name, report)| Some((expires(report.certificates?)?, *name)));
        let mut soon: Vec<(u64, &str)> = all.collect();
        soon.retain(|(expires, _)| *expires < now_unix_s + DAYS_LEFT_MIN * 86_400);
        soon.sort_unstable();
        let (first, _) = *soon.first()?;
        let time = duration(first.abs_diff(now_unix_s));
        let (severity, state) = if first > now_unix_s {
            (Severity::Warning, format!("expires in {time}"))
        } else {
            (Severity::Critical, format!("expired {time} ago"))
        };
        let names = soon.iter().map(|(_, name)| *name).collect::<Vec<_>>().join(", ");
        let detail = format!(
            "{peers} refuse an expired certificate; on {names}, replace the files that the log names, which takes effect within seconds"
        );
        Some(concern(severity, format!("a certificate for {peers} {state}"), detail))
    };
    let kinds = [describe("clients", |one| one.for_clients), describe("other nodes", |one| one.for_nodes)];
    kinds.into_iter().flatten().collect()
}
