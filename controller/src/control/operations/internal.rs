//! Pure. The operations that the controller submits itself. They have no response.

use super::Operation;
use crate::control::{ControllerState, MetadataDraft, alter_configs, brokers, features, partitions};
use metadata::{
    config::broker_keys,
    event::FencingReason,
    image::{
        JOURNAL_VERSION, JOURNAL_VERSION_MAX, KRAFT_VERSION, METADATA_VERSION, SHARE_VERSION, SHARE_VERSION_MAX,
        supported_metadata_versions,
    },
    record::Record,
};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerEpoch, BrokerId, MonotonicMillis},
    transaction::TRANSACTION_VERSION,
};

/// The first proposal of a newly active controller. In a new cluster it finalizes the features, with the levels
/// of `storage format` or their defaults, and creates the cluster secret and the first users. It also records the term, and updates an
/// existing cluster whose static configuration changed with this controller's start. It writes no records if the
/// metadata is up to date.
#[derive(Clone, Debug)]
pub struct Bootstrap;

impl Operation for Bootstrap {
    type Response = ();

    fn decide(&self, control: &ControllerState, draft: &mut MetadataDraft<'_>, _: MonotonicMillis) {
        let is_new_cluster = draft.image().features.is_empty();
        let formatted = |feature: &str| {
            control.bootstrap_records.iter().find_map(|record| match record {
                Record::FeatureLevel { name, level } if name == feature => Some(*level),
                _ => None,
            })
        };
        if is_new_cluster {
            let highest = supported_metadata_versions(draft.properties()).max;
            let level = formatted(METADATA_VERSION).map_or(highest, |level| level.min(highest));
            draft.push(Record::FeatureLevel { name: METADATA_VERSION.to_owned(), level });
        }
        features::record_term(draft, control.term_id);
        let initial = i16::try_from(draft.properties().value(broker_keys::GREGOR_TRANSACTION_VERSION_INITIAL)).ok();
        // An operator limits the metadata version so that earlier builds can join.
        let is_limited = draft.properties().get(broker_keys::GREGOR_METADATA_VERSION_MAX.name()).is_some();
        for (name, default) in [
            (TRANSACTION_VERSION, initial),
            (KRAFT_VERSION, None),
            (SHARE_VERSION, Some(SHARE_VERSION_MAX)),
            (JOURNAL_VERSION, (!is_limited).then_some(JOURNAL_VERSION_MAX)),
        ] {
            if is_new_cluster && let Some(level @ 1..) = formatted(name).or(default) {
                draft.push(Record::FeatureLevel { name: name.to_owned(), level });
            }
        }
        features::record_secret(draft, control.secret);
        for record in &control.bootstrap_records {
            if is_new_cluster && !matches!(record, Record::FeatureLevel { .. }) {
                draft.push(record.clone());
            }
        }
        alter_configs::set_cluster_min_isr(draft);
        partitions::update_elrs(draft);
    }

    fn error_response(&self, _: ErrorCode) {}
}

/// Fences a broker whose session has ended.
#[derive(Clone, Debug)]
pub struct FenceBroker {
    /// The broker to fence.
    pub broker_id: BrokerId,
    /// The broker epoch of the session that ended.
    pub broker_epoch: BrokerEpoch,
    /// Why the session ended.
    pub reason: FencingReason,
}

impl Operation for FenceBroker {
    type Response = ();

    fn decide(&self, _: &ControllerState, draft: &mut MetadataDraft<'_>, _: MonotonicMillis) {
        brokers::fence_registration(draft, self.broker_id, self.broker_epoch, self.reason);
    }

    fn error_response(&self, _: ErrorCode) {}
}

/// Writes a record that no earlier copy of the metadata log has. By that, `broker/src/remote_storage/ownership.rs` tells
/// even an idle cluster from its copies.
#[derive(Clone, Debug)]
pub struct AdvanceLog;

impl Operation for AdvanceLog {
    type Response = ();

    fn decide(&self, _: &ControllerState, draft: &mut MetadataDraft<'_>, _: MonotonicMillis) {
        draft.push(Record::NoOp);
    }

    fn error_response(&self, _: ErrorCode) {}
}

/// Runs the periodic preferred leader election (`auto.leader.rebalance.enable`).
#[derive(Clone, Debug)]
pub struct BalanceLeaders;

impl Operation for BalanceLeaders {
    type Response = ();

    fn decide(&self, _: &ControllerState, draft: &mut MetadataDraft<'_>, _: MonotonicMillis) {
        partitions::balance_leaders(draft);
    }

    fn error_response(&self, _: ErrorCode) {}
}
