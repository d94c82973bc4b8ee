//! Recorders that forward counters to the other version of `metrics`.

macro_rules! bridge {
    ($name:ident, $from:ident, $to:ident) => {
        pub mod $name {
            use std::sync::Arc;

            use $from::*;

            pub struct Bridge;

            impl Recorder for Bridge {
                fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
                fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
                fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

                fn register_counter(&self, key: &Key, _: &Metadata) -> Counter {
                    let labels: Vec<_> = key
                        .labels()
                        .map(|label| (label.key().to_owned(), label.value().to_owned()))
                        .collect();
                    let counter = $to::counter!(key.name().to_owned(), &labels);
                    Counter::from_arc(Arc::new(Forwarded(counter)))
                }

                fn register_gauge(&self, _: &Key, _: &Metadata) -> Gauge {
                    Gauge::noop()
                }

                fn register_histogram(&self, _: &Key, _: &Metadata) -> Histogram {
                    Histogram::noop()
                }
            }

            struct Forwarded($to::Counter);

            impl CounterFn for Forwarded {
                fn increment(&self, value: u64) {
                    self.0.increment(value);
                }

                fn absolute(&self, value: u64) {
                    self.0.absolute(value);
                }
            }
        }
    };
}

bridge!(up, metrics_024, metrics_025);
bridge!(down, metrics_025, metrics_024);
