//! Metrics exposition: passes current values to the Prometheus text encoder of `prometheus-client`.
//!
//! No registry holds the series between scrapes. Each component keeps plain counters, or computes a value from its
//! state, and writes it when it is scraped. A series therefore ends with its partition, and costs no allocation.

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeGaugeValue, EncodeLabelSet, NoLabelSet, prometheus_text},
    metrics::MetricType,
    registry::Registry,
};
use runtime::histogram::LatencyHistogram;
use std::fmt;

pub use prometheus_text::CONTENT_TYPE;

/// The labels of a metric that has only one series.
pub const NO_LABELS: [(&str, &str); 0] = [];

/// Returns the metrics that `collect` writes, in the Prometheus text format.
pub fn encode(collect: impl Fn(&mut MetricWriter<'_>) -> fmt::Result + Send + Sync + 'static) -> String {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(FnCollector(Box::new(collect))));
    let mut text = String::new();
    prometheus_text::encode(&mut text, &registry).expect("writing to a String cannot fail");
    text
}

type Collect = dyn Fn(&mut MetricWriter<'_>) -> fmt::Result + Send + Sync;

struct FnCollector(Box<Collect>);

impl Collector for FnCollector {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.0(&mut MetricWriter(encoder))
    }
}

impl fmt::Debug for FnCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FnCollector").finish_non_exhaustive()
    }
}

/// Writes the metrics of one scrape. Each call writes one metric with all of its series, and takes the full name. The
/// methods fail only if the encoder does.
#[derive(Debug)]
pub struct MetricWriter<'a>(DescriptorEncoder<'a>);

impl MetricWriter<'_> {
    /// Writes a gauge without labels.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl EncodeGaugeValue) -> fmt::Result {
        self.gauges(name, help, [(NO_LABELS, value)])
    }

    /// Writes a gauge with the labels and the value of each series.
    pub fn gauges(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (impl EncodeLabelSet, impl EncodeGaugeValue)>,
    ) -> fmt::Result {
        let mut metric = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
        series.into_iter().try_for_each(|(labels, value)| metric.encode_family(&labels)?.encode_gauge(&value))
    }

    /// Writes a counter without labels.
    pub fn counter(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        self.counters(name, help, [(NO_LABELS, value)])
    }

    /// Writes a counter with the labels and the value of each series. The encoder appends `_total` to the name of every
    /// counter, so one whose name in Kafka lacks that suffix is declared as untyped.
    pub fn counters(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (impl EncodeLabelSet, u64)>,
    ) -> fmt::Result {
        let (name, kind) =
            name.strip_suffix("_total").map_or((name, MetricType::Unknown), |it| (it, MetricType::Counter));
        let mut metric = self.0.encode_descriptor(name, help, None, kind)?;
        series.into_iter().try_for_each(|(labels, value)| {
            metric.encode_family(&labels)?.encode_counter::<NoLabelSet, _, u64>(&value, None)
        })
    }

    /// Writes a counter of seconds without labels. `name` must end in `_total`.
    pub fn seconds_counter(&mut self, name: &str, help: &str, value: std::time::Duration) -> fmt::Result {
        let name = name.strip_suffix("_total").expect("the name of a counter ends in _total");
        let mut metric = self.0.encode_descriptor(name, help, None, MetricType::Counter)?;
        metric.encode_counter::<NoLabelSet, _, u64>(&value.as_secs_f64(), None)
    }

    /// Writes a histogram in seconds, with the labels and the counts of each series.
    pub fn histograms<'h>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (impl EncodeLabelSet, &'h LatencyHistogram)>,
    ) -> fmt::Result {
        let mut metric = self.0.encode_descriptor(name, help, None, MetricType::Histogram)?;
        series.into_iter().try_for_each(|(labels, histogram)| {
            let buckets = histogram.buckets();
            let sum = histogram.sum().as_secs_f64();
            let count = buckets.iter().map(|(_, count)| count).sum();
            metric.encode_family(&labels)?.encode_histogram::<NoLabelSet>(sum, count, &buckets, None)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writer_keeps_names_and_escapes_labels() {
        let text = encode(|out| {
            out.gauge("a", "Level", 0.5)?;
            out.counters("b_total", "Events", [([("user", "one")], 3), ([("user", "t\"w\\o\n")], 4)])?;
            out.counter("c_count", "Calls", 5)
        });
        let expected = "# HELP a Level\n# TYPE a gauge\na 0.5\n\
            # HELP b_total Events\n# TYPE b_total counter\n\
            b_total{user=\"one\"} 3\nb_total{user=\"t\\\"w\\\\o\\n\"} 4\n\
            # HELP c_count Calls\n# TYPE c_count untyped\nc_count 5\n";
        assert_eq!(text, expected);
    }
}
