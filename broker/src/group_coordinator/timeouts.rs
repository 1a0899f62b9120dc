//! Pure. Reads the per-group timeout overrides of a consumer group from the metadata (KIP-848).

use groups::consumer::GroupTimeouts;
use metadata::{
    config::{Properties, values::parse_long},
    image::Image,
    record::ConfigResource,
};
use std::time::Duration;

/// The minimum and maximum timeouts that this broker allows for a group, in milliseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct TimeoutLimits {
    session_timeout_ms: (u64, u64),
    heartbeat_interval_ms: (u64, u64),
}

impl TimeoutLimits {
    /// Reads the limits from the static broker configuration.
    pub(super) fn new(properties: &Properties) -> Self {
        Self {
            session_timeout_ms: (
                properties.unsigned("group.consumer.min.session.timeout.ms"),
                properties.unsigned("group.consumer.max.session.timeout.ms"),
            ),
            heartbeat_interval_ms: (
                properties.unsigned("group.consumer.min.heartbeat.interval.ms"),
                properties.unsigned("group.consumer.max.heartbeat.interval.ms"),
            ),
        }
    }

    /// Returns the group's timeout overrides, clamped to the limits: the controller may have validated them against
    /// different limits (`GroupConfig.evaluate`).
    pub(super) fn timeouts(self, image: &Image, group: &str) -> GroupTimeouts {
        let resource = ConfigResource::Group(group.to_owned());
        let capped = |key: &str, (min, max): (u64, u64)| {
            let millis = u64::try_from(parse_long(image.configs.get(&resource, key)?)?).ok()?;
            // Not `clamp`, which panics if an operator sets the minimum above the maximum.
            Some(Duration::from_millis(if millis < min { min } else { millis.min(max) }))
        };
        GroupTimeouts {
            session_timeout: capped("consumer.session.timeout.ms", self.session_timeout_ms),
            heartbeat_interval: capped("consumer.heartbeat.interval.ms", self.heartbeat_interval_ms),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::{delta, record::Record};

    #[test]
    fn group_timeout_is_clamped_when_outside_broker_limits() {
        let mut image = Image::default();
        for (name, value) in [("consumer.session.timeout.ms", "90000"), ("consumer.heartbeat.interval.ms", "10")] {
            let resource = ConfigResource::Group("g".into());
            let offset = image.offset();
            delta::apply(
                &mut image,
                offset,
                &Record::Config { resource, name: name.into(), value: Some(value.into()) },
            );
        }
        let limits = TimeoutLimits::new(&Properties::new());
        let timeouts = limits.timeouts(&image, "g");
        assert_eq!(timeouts.session_timeout, Some(Duration::from_secs(60)));
        assert_eq!(timeouts.heartbeat_interval, Some(Duration::from_secs(5)));
        assert_eq!(limits.timeouts(&image, "other"), GroupTimeouts::default());
    }
}
