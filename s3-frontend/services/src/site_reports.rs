//! Reports the state of the other sites in `bucketsctl info` and in metrics.
//!
//! What must hold: a report never waits for another site, and waits only briefly for the local partitions. An
//! unknown state is not reported as healthy.

use crate::sites;
use buckets_admin_api::{Concern, OtherSite, ServerInfo, Severity, Sites};
use buckets_s3_core::server::Shared;
use buckets_s3_core::server::telemetry::metrics::metric_header;
use std::fmt::Write;
use std::time::Duration;

/// The timeout for collecting the sites' status. Without it, a partition without a leader would block the
/// whole report.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// A site that is unreachable or lagging for fewer than this many seconds needs no attention, because a
/// restart takes about as long.
const NORMAL_SECONDS: u64 = 60;

/// Returns the status of the other sites, or `None` if the local partitions do not respond.
pub(super) async fn other_sites(shared: &Shared) -> Option<Sites> {
    if !sites::is_site(shared) {
        return Some(Sites::default());
    }
    shared.env.timeout(STATUS_TIMEOUT, Box::pin(sites::status(shared))).await?.ok()
}

/// Adds the other sites and their concerns to `info`. The sites' URLs are removed, because a caller who may
/// see `info` is not necessarily allowed to see the URLs.
pub(super) fn with_sites(shared: &Shared, mut info: ServerInfo, sites: Option<Sites>) -> ServerInfo {
    info.attention.extend(sites::awaits_confirmation(shared).then(unconfirmed));
    match &sites {
        Some(sites) => {
            info.attention.extend(sites.others.iter().flat_map(concerns));
            info.attention.extend(sites.ineffective_settings.iter().cloned().map(ineffective));
        }
        None => info.attention.push(warning(
            "it is not known how far the other sites are behind".to_owned(),
            "some partitions here do not answer".to_owned(),
        )),
    }
    info.attention.sort_by_key(|concern| concern.severity);
    info.sites = sites.unwrap_or_default().others;
    info.sites.iter_mut().for_each(|site| site.address.url.clear());
    info
}

fn warning(title: String, detail: String) -> Concern {
    let command = Some("bucketsctl site status".to_owned());
    Concern { severity: Severity::Warning, title, detail, command, node: None, disk: None, is_job: false }
}

fn unconfirmed() -> Concern {
    let title = "no other site has confirmed since the start that this one is current";
    let detail = "lifecycle rules, earlier batch jobs, and deletions in tiers and at replication targets wait; if this site was not \
                  restored from a backup, you can confirm that yourself";
    Concern {
        command: Some("bucketsctl site confirm".to_owned()),
        ..warning(title.to_owned(), detail.to_owned())
    }
}

/// Returns the concern for a setting that has no effect at this site, such as a lifecycle transition to a
/// tier that only another site has. The severity is only a note, because this site may be meant to keep all
/// objects on its own disks.
fn ineffective(detail: String) -> Concern {
    Concern { severity: Severity::Note, ..warning("a setting has no effect at this site".to_owned(), detail) }
}

fn concerns(site: &OtherSite) -> Vec<Concern> {
    let name = &site.address.name;
    let mut found = Vec::new();
    let problems = site.problems.split_first().map(|(first, more)| match more.len() {
        0 => first.clone(),
        more => format!("{first} (and {more} more)"),
    });
    if let Some(seconds) = site.away_seconds.filter(|seconds| *seconds >= NORMAL_SECONDS) {
        let cause = problems.map_or_else(String::new, |cause| format!("; the cause: {cause}"));
        let detail = format!(
            "writes continue here, and it catches up when it is back{cause}; if it is gone for good: bucketsctl site remove {name}"
        );
        return vec![warning(format!("the site {name} has not answered for {}", span(seconds)), detail)];
    }
    if site.behind_seconds >= NORMAL_SECONDS {
        let title = format!("the site {name} is {} behind", span(site.behind_seconds));
        let detail = "it may lack what has changed here since then; writes continue here";
        found.push(warning(title, detail.to_owned()));
    }
    // While a site is unreachable, its `problems` include the reason why it does not respond, so they are not
    // reported as copy problems.
    if let Some(problems) = problems
        && site.away_seconds.is_none()
    {
        found.push(warning(format!("something cannot be copied to or from the site {name}"), problems));
    }
    found
}

fn span(seconds: u64) -> String {
    match seconds / 60 {
        minutes @ ..120 => format!("{minutes} min"),
        minutes @ ..2880 => format!("{} h", minutes / 60),
        minutes => format!("{} d", minutes / 1440),
    }
}

type Gauge = (&'static str, &'static str, fn(&OtherSite) -> u64);

const GAUGES: [Gauge; 6] = [
    ("buckets_site_up", "1 while the other site answers.", |site| site.away_seconds.is_none().into()),
    (
        "buckets_site_behind_seconds",
        "Age of the oldest change here that the other site may lack; 0 if it has all.",
        |site| site.behind_seconds,
    ),
    (
        "buckets_site_behind_changes",
        "Changes of objects that wait for the other site, without those that only a comparison will find.",
        |site| site.behind_changes,
    ),
    ("buckets_site_behind_bytes", "Length of their bodies; an estimate if they are many.", |site| {
        site.behind_bytes
    }),
    ("buckets_site_comparing", "1 while a comparison with the other site is under way or due.", |site| {
        site.comparison.is_some().into()
    }),
    (
        "buckets_site_problems",
        "Things that cannot be copied to or from the other site; `bucketsctl site status` names them.",
        |site| site.problems.len() as u64,
    ),
];

/// Returns the metrics of the other sites in Prometheus' text format.
pub(super) async fn metrics(shared: &Shared) -> String {
    let others = other_sites(shared).await.unwrap_or_default().others;
    let mut out = String::new();
    for (metric, help, value_of) in GAUGES {
        metric_header(&mut out, metric, help, "gauge");
        for site in &others {
            // Writing to a string does not fail.
            let _ = writeln!(out, "{metric}{{site=\"{}\"}} {}", site.address.name, value_of(site));
        }
    }
    out
}
