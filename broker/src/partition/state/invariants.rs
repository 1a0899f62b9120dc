//! Pure. The assertions that follow each change of a replica's role or offsets.
//!
//! They say nothing about the ISR or the assignment, which come from the controller.

use super::PartitionState;

impl PartitionState {
    pub(super) fn assert_invariants(&self) {
        let Self { local, leader, local_start_offset, high_watermark, log_end_offset, .. } = *self;
        let is_within_log = (local_start_offset..=log_end_offset).contains(&high_watermark);
        // The simulator must detect the unclamped checkpoint by its consequences, without this assertion.
        assert!(
            runtime::mutated!("checkpoint-without-clamp", is_within_log, true),
            "high watermark {high_watermark} is outside the log {local_start_offset}..={log_end_offset}"
        );
        assert!(!self.is_elected() || leader == Some(local), "broker {local} leads, but the leader is {leader:?}");
    }
}
