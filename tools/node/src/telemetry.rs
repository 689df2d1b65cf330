//! Sends the spans of requests to an OpenTelemetry collector, as OTLP in JSON over HTTP.
//!
//! What must hold: no request waits for the collector. Spans that the collector does not accept are lost.

use buckets_integrations::{IntegrationsError, Webhook};
use buckets_s3_core::server::Spans;
use serde::Deserialize;
use serde_json::json;
use std::sync::mpsc::Receiver;
use std::time::Duration;

/// Spans are collected for this long before they are sent as one batch.
const COLLECT: Duration = Duration::from_secs(1);
/// Maximum number of spans in one request to the collector.
const SPANS_MAX: usize = 1000;
const ONE_IN_DEFAULT: u32 = 100;

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TelemetrySection {
    /// The collector's URL for OTLP over HTTP. Example: `"http://collector:4318/v1/traces"`.
    pub traces: String,
    /// The sampling rate: with 100, one in 100 requests is traced. For a signed request with a `traceparent`
    /// header, that header decides whether the request is traced. Default: `100`.
    pub one_in: Option<u32>,
}

impl TelemetrySection {
    /// Starts the thread that sends spans. The thread runs until the process exits.
    pub(crate) fn start(&self, node: &str) -> Result<Spans, IntegrationsError> {
        let collector = Webhook::new("telemetry.traces", &self.traces)?;
        let (spans, queue) = Spans::new(self.one_in.unwrap_or(ONE_IN_DEFAULT));
        let resource = json!({ "attributes": [
            attribute("service.name", "buckets"),
            attribute("service.version", buckets_env::release::version()),
            attribute("service.instance.id", node),
        ] });
        let thread = std::thread::Builder::new().name("telemetry".to_owned());
        let thread = thread.spawn(move || send(&collector, &resource.to_string(), &queue));
        thread.map_err(|error| {
            IntegrationsError::new(format!("the thread of [telemetry] cannot start: {error}"))
        })?;
        Ok(spans)
    }
}

fn attribute(name: &str, value: &str) -> serde_json::Value {
    json!({ "key": name, "value": { "stringValue": value } })
}

/// Sends spans to the collector until all senders of `queue` are dropped.
fn send(collector: &Webhook, resource: &str, queue: &Receiver<Vec<u8>>) {
    let mut is_failing = false;
    let mut is_behind = false;
    while let Ok(first) = queue.recv() {
        if !is_behind {
            std::thread::sleep(COLLECT);
        }
        let spans: Vec<Vec<u8>> =
            std::iter::once(first).chain(queue.try_iter().take(SPANS_MAX - 1)).collect();
        is_behind = spans.len() == SPANS_MAX;
        let result = collector.post_json(document(resource, &spans));
        if let Err(error) = &result
            && !is_failing
        {
            tracing::warn!(%error, "telemetry.traces does not accept spans: they are dropped until it does");
        }
        is_failing = result.is_err();
    }
}

fn document(resource: &str, spans: &[Vec<u8>]) -> Vec<u8> {
    let start = format!(
        r#"{{"resourceSpans":[{{"resource":{resource},"scopeSpans":[{{"scope":{{"name":"buckets"}},"spans":["#
    );
    [start.as_bytes(), &spans.join(&b','), b"]}]}]}"].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_document_is_valid_json() {
        let document = document("{}", &[b"1".to_vec(), b"2".to_vec()]);
        let document: serde_json::Value = serde_json::from_slice(&document).unwrap();
        assert_eq!(document["resourceSpans"][0]["scopeSpans"][0]["spans"], json!([1, 2]));
    }
}
