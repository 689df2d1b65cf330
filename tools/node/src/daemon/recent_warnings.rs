//! Records the log's warnings and errors, so that operators can request them through the admin API.

use buckets_s3_core::server::Trace;
use std::fmt::{Debug, Write};
use std::sync::Arc;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

pub(crate) struct RecentWarnings(pub(crate) Arc<Trace>);

impl<S: Subscriber> Layer<S> for RecentWarnings {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let metadata = event.metadata();
        if *metadata.level() > Level::WARN {
            return;
        }
        // Timestamps have a fixed width, so that lines can be sorted and are aligned.
        let time = format!("{:.3}", jiff::Timestamp::now());
        let mut text = Text(format!("{time} {} {}:", metadata.level(), metadata.target()));
        event.record(&mut text);
        self.0.warn(metadata.name(), &text.0);
    }
}

/// Collects the fields of an event into one line of text.
struct Text(String);

impl Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let _ = match field.name() {
            "message" => write!(self.0, " {value:?}"),
            name => write!(self.0, " {name}={value:?}"),
        };
    }
}
