//! Pure. Generates long runs with little traffic. They last many virtual minutes, so that expiration, time-based
//! segment rolling and infrequent periodic checks take place.

use super::KeyedRng;
use crate::scenario::{Scenario, TimeSpan, TimelineStep};

/// The percentage of seeds that generate a sparse run.
const SPARSE_PERCENT: u64 = 4;
/// The largest factor, which gives 15 minutes. Polls, heartbeats and churn do not slow down, so a longer run with many
/// clients can reach the limit on real time.
const FACTOR_MAX: u64 = 20;

/// If the seed is sparse, multiplies the run's duration and all start times by a factor, and divides the record rates
/// by it.
pub fn stretch(draws: &KeyedRng, scenario: &mut Scenario) {
    if draws.chance("sparse", 0, SPARSE_PERCENT) {
        stretch_by(draws.log_between("sparse-by", 0, 4, FACTOR_MAX), scenario);
    }
}

fn stretch_by(factor: u64, scenario: &mut Scenario) {
    let later = |span: &mut TimeSpan| *span = TimeSpan::millis(span.0.as_millis() as u64 * factor);
    later(&mut scenario.duration);
    scenario.timeline.iter_mut().filter_map(|step: &mut TimelineStep| step.at.as_mut()).for_each(later);
    for workload in &mut scenario.workloads {
        workload.rate_per_s = (workload.rate_per_s / factor as u32).max(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stretching_scales_duration_and_rates_and_keeps_all_steps() {
        let fits = |scenario: &Scenario| {
            scenario.workloads.iter().all(|workload| workload.rate_per_s <= 40)
                && scenario.timeline.iter().all(|step| step.at < Some(scenario.duration))
        };
        let dense = (1..100).map(super::super::scenario).find(fits).expect("many seeds have low rates");
        let mut sparse = dense.clone();
        stretch_by(40, &mut sparse);
        assert_eq!(sparse.duration.0, dense.duration.0 * 40);
        assert_eq!(sparse.timeline.len(), dense.timeline.len());
        assert!(sparse.timeline.iter().all(|step| step.at.is_none_or(|at| at.0 < sparse.duration.0)));
        assert!(sparse.workloads.iter().all(|workload| workload.rate_per_s == 1));
    }
}
