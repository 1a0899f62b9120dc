//! Pure. Rejects the values and combinations with which a client does not start, in the keys of its library.

use super::{ClientOptions, IDEMPOTENT_IN_FLIGHT_MAX};
use crate::InvalidValue;
use client::producer::Acks;
use libraries::{
    profile::{Behaviour, CheckedBy, SettingOrder},
    settings::ClientRole,
};

impl ClientOptions {
    /// Returns whether a client starts with these properties.
    pub fn is_valid(&self, is_transactional: bool) -> bool {
        self.check(is_transactional).is_ok()
    }

    pub(crate) fn check(&self, is_transactional: bool) -> Result<(), InvalidValue> {
        self.check_values()?;
        self.check_idempotence(is_transactional)?;
        self.check_delivery_timeout()?;
        self.check_group()?;
        self.check_assignors()?;
        // With the short defaults, a library has gregor's settings, to which its own limits do not apply.
        if self.is_short {
            return Ok(());
        }
        self.check_ranges()?;
        self.library.profile().orders.iter().try_for_each(|order| self.check_order(order))?;
        self.check_exclusive_keys()
    }

    pub(super) fn invalid(&self, setting: &str, message: String) -> InvalidValue {
        InvalidValue::at(&[self.key_name(setting)], message)
    }

    fn check_values(&self) -> Result<(), InvalidValue> {
        for (name, value) in self.properties.iter() {
            let Some(key) = self.library.profile().key(name) else { continue };
            key.read(name, value).map_err(|message| InvalidValue::at(&[name], message))?;

            let differs = |alias: &&str| self.properties.get(*alias).is_some_and(|other| other != value);
            if let Some(alias) = key.names().find(differs) {
                return Err(InvalidValue::at(
                    &[name],
                    format!("{name} is another name of {alias}: remove one of them"),
                ));
            }
        }
        Ok(())
    }

    pub(crate) fn check_ranges(&self) -> Result<(), InvalidValue> {
        let profile = self.library.profile();
        for (name, value) in self.properties.iter() {
            let Some(key) = profile.key(name) else { continue };
            let Some(&[least, most]) = profile.ranges.get(&key.name) else { continue };
            let number = key.read(name, value).ok().and_then(|text| text.parse::<u64>().ok());
            if number.is_some_and(|number| !(least..=most).contains(&number)) {
                let [least, most] = [least, most].map(|limit| key.write(&limit.to_string()));
                let message =
                    format!("{} refuses {name} '{value}': write a value from {least} to {most}", self.library);
                return Err(InvalidValue::at(&[name], message));
            }
        }
        Ok(())
    }

    fn check_order(&self, order: &SettingOrder) -> Result<(), InvalidValue> {
        let SettingOrder { lower, higher, .. } = order;
        let is_checked = match order.checked_by {
            CheckedBy::All => true,
            CheckedBy::Consumers => self.role == ClientRole::Consumer,
            CheckedBy::ClassicMembers => self.joins_consumer_group && self.is("group.protocol", "classic"),
        };
        let least = u64::from(self.number(lower)) + u64::from(order.is_strict);
        let is_adapted = order.adapts_default && !self.is_stated(higher);
        if !is_checked || is_adapted || u64::from(self.number(higher)) >= least {
            return Ok(());
        }

        let message = format!(
            "{} refuses {} with {}: write {} or more, or lower {}",
            self.library,
            self.describe(higher),
            self.describe(lower),
            self.assignment(higher, &least.to_string()),
            self.key_name(lower)
        );
        Err(self.invalid(if self.is_stated(higher) { higher } else { lower }, message))
    }

    fn check_exclusive_keys(&self) -> Result<(), InvalidValue> {
        let is_true = |name: &&String| self.properties.get(name.as_str()).is_some_and(|value| value.trim() == "true");
        let mut set = self.library.profile().exclusive.iter().filter(is_true);
        let (Some(first), Some(second)) = (set.next(), set.next()) else { return Ok(()) };
        let message = format!("{} refuses {first} together with {second}: remove one of them", self.library);
        Err(InvalidValue::at(&[second.as_str()], message))
    }

    fn check_idempotence(&self, is_transactional: bool) -> Result<(), InvalidValue> {
        const IDEMPOTENCE: &str = "enable.idempotence";
        let producer = self.producer();
        if !producer.idempotent && is_transactional {
            let message = "transactions need acks=all, retries and idempotence: remove the other values";
            return Err(self.invalid("acks", message.into()));
        }
        if !producer.idempotent && self.is_stated(IDEMPOTENCE) && self.is(IDEMPOTENCE, "true") {
            let acks = self.assignment("acks", "all");
            let message = format!("idempotence needs {acks} and retries: remove {}", self.key_name(IDEMPOTENCE));
            return Err(self.invalid(IDEMPOTENCE, message));
        }

        let never_yields = self.has(Behaviour::IdempotenceNeverYields);
        if never_yields && self.is(IDEMPOTENCE, "true") && producer.acks != Acks::All {
            let acks = self.assignment("acks", "all");
            let off = self.assignment(IDEMPOTENCE, "false");
            return Err(self.invalid("acks", format!("idempotence needs {acks}: write that, or {off}")));
        }

        let setting = "max.in.flight.requests.per.connection";
        let needs_one = self.has(Behaviour::IdempotenceNeedsOneRequest) || (never_yields && self.is_stated(setting));
        let most = if needs_one { 1 } else { IDEMPOTENT_IN_FLIGHT_MAX };
        if producer.idempotent && producer.in_flight_max > most {
            let fewer = self.assignment(setting, &most.to_string());
            let off = self.assignment(IDEMPOTENCE, "false");
            return Err(
                self.invalid(setting, format!("idempotence limits the requests in flight: write {fewer}, or {off}"))
            );
        }
        Ok(())
    }

    /// Rejects a delivery timeout that leaves no time for one request, if the library does.
    fn check_delivery_timeout(&self) -> Result<(), InvalidValue> {
        let producer = self.producer();
        let least = producer.linger + producer.request_timeout;
        let is_lowered = self.is_short && !self.is_stated("request.timeout.ms");
        if is_lowered || self.has(Behaviour::AllowsShortDeliveryTimeout) || producer.delivery_timeout >= least {
            return Ok(());
        }

        let [delivery, linger, request] =
            ["delivery.timeout.ms", "linger.ms", "request.timeout.ms"].map(|setting| self.key_name(setting));
        let message = format!(
            "{delivery} must be at least {linger} + {request}: write {}, or lower {request}",
            least.as_millis()
        );
        Err(self.invalid("delivery.timeout.ms", message))
    }

    fn check_group(&self) -> Result<(), InvalidValue> {
        if self.is("group.protocol", "consumer") {
            let classic = ["session.timeout.ms", "heartbeat.interval.ms", "partition.assignment.strategy"];
            if let Some(key) = classic.into_iter().find(|key| self.is_stated(key)) {
                return Err(
                    self.invalid(key, format!("{key} cannot be set with group.protocol=consumer: remove one of them"))
                );
            }
        } else if self.is_stated("group.remote.assignor") {
            return Err(
                self.invalid("group.remote.assignor", "group.remote.assignor needs group.protocol=consumer".into())
            );
        }

        if self.time("heartbeat.interval.ms") >= self.time("session.timeout.ms") {
            let heartbeat = self.key_name("heartbeat.interval.ms");
            let session = self.key_name("session.timeout.ms");
            return Err(self.invalid("session.timeout.ms", format!("{heartbeat} must be lower than {session}")));
        }
        Ok(())
    }
}
