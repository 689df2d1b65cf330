//! Builds the response to a scrape. Samples are written node by node, but are grouped by metric here, as the
//! Prometheus text format requires.

use super::route::Route;
use crate::status::metrics::escaped;
use buckets_s3_core::server::metric_header;
use std::collections::BTreeMap;
use std::fmt::{Display, Write};

/// The names of a metric in MinIO's metrics API versions 2 and 3, without the prefix `minio_`. A name is
/// empty if that version does not have the metric.
pub(super) type Names<'a> = [&'a str; 2];

pub(super) struct Page {
    pub(super) route: Route,
    metrics: BTreeMap<String, String>,
}

impl Page {
    pub(super) fn new(route: Route) -> Page {
        Page { route, metrics: BTreeMap::new() }
    }

    pub(super) fn unlabelled(&mut self) -> Samples<'_> {
        Samples { page: self, labels: Vec::new() }
    }

    pub(super) fn into_text(self) -> String {
        self.metrics.into_values().collect()
    }
}

/// Writes samples that have the same labels.
pub(super) struct Samples<'a> {
    page: &'a mut Page,
    labels: Vec<String>,
}

impl Samples<'_> {
    pub(super) fn route(&self) -> &Route {
        &self.page.route
    }

    /// Returns a writer with one more label. `label` holds the label's name for each metrics API version.
    pub(super) fn with(&mut self, label: Names<'_>, value: impl Display) -> Samples<'_> {
        Samples { page: &mut *self.page, labels: self.labels.clone() }.and(label, value)
    }

    pub(super) fn and(mut self, label: Names<'_>, value: impl Display) -> Self {
        if let Some(name) = self.choose(label) {
            self.labels.push(format!("{name}=\"{}\"", escaped(&value.to_string())));
            // Keep the labels sorted, because scripts search for lines exactly as MinIO writes them.
            self.labels.sort();
        }
        self
    }

    pub(super) fn gauge(&mut self, names: Names<'_>, help: &str, value: impl Display) {
        self.write(names, help, "gauge", &value);
    }

    pub(super) fn counter(&mut self, names: Names<'_>, help: &str, value: impl Display) {
        self.write(names, help, "counter", &value);
    }

    fn choose<'n>(&self, names: Names<'n>) -> Option<&'n str> {
        Some(names[usize::from(self.route().is_v3())]).filter(|name| !name.is_empty())
    }

    fn write(&mut self, names: Names<'_>, help: &str, kind: &str, value: &dyn Display) {
        let Some(name) = self.choose(names) else { return };
        if matches!(self.route(), Route::V3(prefix) if !name.starts_with(prefix.as_str())) {
            return;
        }
        let text = self.page.metrics.entry(name.to_owned()).or_default();
        if text.is_empty() {
            metric_header(text, &format!("minio_{name}"), help, kind);
        }
        // Writing to a string does not fail.
        let _ = if self.labels.is_empty() {
            writeln!(text, "minio_{name} {value}")
        } else {
            writeln!(text, "minio_{name}{{{}}} {value}", self.labels.join(","))
        };
    }
}
