//! Pure. The keys of a client metrics subscription (`ClientMetricsConfigs`, KIP-714). Brokers store them and collect no metrics.

use super::{ConfigKey, ConfigType::*, ConfigValidator::*, KeyTreatment, keys};

keys! { KEYS
    public ignored "interval.ms", Int, Some("300000"), Any, "";
    public ignored "match", List, Some(""), Any, "";
    public ignored "metrics", List, Some(""), Any, "";
}
