//! Pure. The config keys of a client metrics subscription (`ClientMetricsConfigs`, KIP-714). Brokers store
//! subscriptions but do not collect client metrics.

use super::{ConfigKey, ConfigType::*, ConfigValidator::*, KeyTreatment, keys};

keys! { KEYS in ClientMetricsScope
    public ignored "interval.ms" as INTERVAL_MS: i64, Int, Some("300000"), Any, "";
    public ignored "match" as MATCH: Vec<String>, List, Some(""), Any, "";
    public ignored "metrics", List, Some(""), Any, "";
}
