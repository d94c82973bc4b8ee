//! The subscriber, and what its exporters have received of the program's own spans.

use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{io, thread};

use anyhow::{Result, ensure};
use opentelemetry::trace::TracerProvider;
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider};
use sentry_core::protocol::{Context, EnvelopeItem};
use sentry_core::test::TestTransport;
use sentry_core::{Client, ClientOptions, Hub};
use tracing::level_filters::LevelFilter;
use tracing::{Event, Subscriber};
use tracing_appender::non_blocking::WorkerGuard;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{Layer, layer};

/// Takes a moment for each line, so that the log's thread loses every race with the program.
pub struct Slow;

impl<S: Subscriber> Layer<S> for Slow {
    fn on_event(&self, _: &Event<'_>, _: layer::Context<'_, S>) {
        thread::sleep(Duration::from_millis(1));
    }
}

pub struct Exporters {
    open_telemetry: InMemorySpanExporter,
    sentry: Arc<TestTransport>,
    _log: WorkerGuard,
}

/// Each span as "name in parent".
#[derive(Debug, PartialEq)]
pub struct Observed {
    /// By the end times that OpenTelemetry exports.
    ended: Vec<String>,
    /// In the order of their export.
    closed: Vec<String>,
    /// By the end times that Sentry exports.
    sentry: Vec<String>,
}

impl Exporters {
    pub fn install(level: LevelFilter) -> Self {
        let open_telemetry = InMemorySpanExporter::default();
        let provider = SdkTracerProvider::builder().with_simple_exporter(open_telemetry.clone());
        let tracer = provider.build().tracer("host");

        let sentry = TestTransport::new();
        let options = ClientOptions::new()
            .dsn("https://public@sentry.invalid/1")
            .transport(sentry.clone())
            .traces_sample_rate(1.0);
        Hub::main().bind_client(Some(Arc::new(Client::from(options))));

        let (writer, log) = tracing_appender::non_blocking(io::sink());
        tracing_subscriber::registry()
            .with(Slow)
            .with(tracing_opentelemetry::layer().with_tracer(tracer))
            .with(sentry_tracing::SpanLayer::new())
            .with(tracing_subscriber::fmt::layer().with_writer(writer))
            .with(level)
            .init();
        Self {
            open_telemetry,
            sentry,
            _log: log,
        }
    }

    /// What was exported by the moment at which the handler returns. With `has_details`, the span
    /// around a grant may close a moment after the span `granted`, as the manual says.
    pub async fn observe(
        &self,
        handler: impl Future<Output = Result<()>>,
        has_details: bool,
    ) -> Result<Observed> {
        self.open_telemetry.reset();
        self.sentry.fetch_and_clear_envelopes();
        handler.await?;
        let mut spans = self.open_telemetry_spans()?;
        let mut sentry = self.sentry_spans();
        ensure!(spans.len() > 1, "nothing is exported");

        // The library's own spans may only appear inside the program's.
        let is_compared = |name: &&String| {
            let is_own = name.starts_with("lock in") && !name.ends_with("nothing");
            !(has_details && (is_own || name.starts_with("granted")))
        };
        let names = |spans: &[(SystemTime, String)]| {
            let names = spans.iter().map(|(_, name)| name);
            names.filter(is_compared).cloned().collect()
        };
        let closed = names(&spans);
        spans.sort();
        sentry.sort();
        Ok(Observed {
            ended: names(&spans),
            closed,
            sentry: names(&sentry),
        })
    }

    fn open_telemetry_spans(&self) -> Result<Vec<(SystemTime, String)>> {
        let all = self.open_telemetry.get_finished_spans()?;
        let described = all.iter().map(|span| {
            let mut others = all.iter();
            let parent = others.find(|other| other.span_context.span_id() == span.parent_span_id);
            let parent = parent.map_or("nothing", |parent| &parent.name);
            (span.end_time, format!("{} in {parent}", span.name))
        });
        Ok(described.collect())
    }

    fn sentry_spans(&self) -> Vec<(SystemTime, String)> {
        // The id, the parent's id, the name and the end of each span.
        let mut all = Vec::new();
        for envelope in self.sentry.fetch_and_clear_envelopes() {
            for item in envelope.items() {
                if let EnvelopeItem::Transaction(root) = item
                    && let Some(Context::Trace(trace)) = root.contexts.get("trace")
                {
                    all.push((trace.span_id, None, root.name.clone(), root.timestamp));
                    all.extend(root.spans.iter().map(|span| {
                        let name = span.description.clone();
                        (span.span_id, span.parent_span_id, name, span.timestamp)
                    }));
                }
            }
        }
        let described = all.iter().map(|(_, parent, name, end)| {
            let parent = all.iter().find(|(id, ..)| Some(id) == parent.as_ref());
            let parent = parent.and_then(|(_, _, name, _)| name.as_deref());
            let name = name.as_deref().unwrap_or_default();
            let end = end.expect("an exported span has ended");
            (end, format!("{name} in {}", parent.unwrap_or("nothing")))
        });
        described.collect()
    }
}
