//! Warms a cluster up with the cases that it will be measured on.
//!
//! The JVM compiles Kafka's code while it runs, which on two cores takes minutes and multiplies its rate. Kafka
//! therefore repeats the cases until their rates are level. A native program runs them once.

use super::cases::Case;
use crate::{cluster::Cluster, statistics::median, target::Program, waiting::progress};
use anyhow::Result;
use serde::Serialize;
use std::time::{Duration, Instant};

/// The rates of the latest window are compared with those of the window before. A window has at least this much time,
/// and at least this many passes over the cases.
const WINDOW: Duration = Duration::from_secs(30);
const WINDOW_PASSES: usize = 3;
/// The rates are level if their geometric mean has risen by at most the first share, and no case by more than the
/// second.
const MEAN_GAIN_MAX: f64 = 0.05;
const CASE_GAIN_MAX: f64 = 0.20;

/// The warm-up of a Kafka cluster.
#[derive(Serialize)]
pub struct WarmUp {
    pub target: String,
    pub nodes: usize,
    pub is_shared: bool,
    pub seconds: u64,
    pub is_level: bool,
    passes: Vec<Pass>,
}

/// One run of each case.
#[derive(Serialize)]
struct Pass {
    seconds: f64,
    records_per_second: Vec<f64>,
}

/// Returns the criterion, for the report.
pub fn criterion() -> String {
    format!(
        "The rate is level when, from one {} s to the next, the cases gain at most {} % on average and none gains \
         over {} %.",
        WINDOW.as_secs(),
        (MEAN_GAIN_MAX * 100.0).round(),
        (CASE_GAIN_MAX * 100.0).round()
    )
}

/// Warms a cluster up. If it is Kafka, no pass starts after `limit`, and the outcome is returned.
pub fn run(cluster: &Cluster, cases: &[&Case], scale: f64, limit: Duration) -> Result<Option<WarmUp>> {
    let pass = || -> Result<Pass> {
        let started_at = Instant::now();
        let rates = cases.iter().map(|case| Ok(case.measure(cluster, scale)?.records_per_second));
        Ok(Pass { records_per_second: rates.collect::<Result<_>>()?, seconds: started_at.elapsed().as_secs_f64() })
    };
    let started_at = Instant::now();
    let mut passes = vec![pass()?];
    if cluster.target.program != Program::Kafka {
        return Ok(None);
    }
    let target = cluster.target.name.clone();
    while !is_level(&passes) && started_at.elapsed() < limit {
        passes.push(pass()?);
        let gain = geometric_mean(&ratios(&passes[passes.len() - 1..], &passes[..1]));
        progress(format!("warming {target} up: pass {} has {gain:.2} times the rate of the first", passes.len()));
    }
    let is_level = is_level(&passes);
    let seconds = started_at.elapsed().as_secs();
    progress(format!("the rate of {target} is {} after {seconds} s", if is_level { "level" } else { "NOT level" }));
    let is_shared = cases.iter().any(|case| case.is_shared());
    Ok(Some(WarmUp { target, nodes: cluster.size(), is_shared, seconds, is_level, passes }))
}

fn is_level(passes: &[Pass]) -> bool {
    let Some((earlier, latest)) = split_last_window(passes) else { return false };
    let Some((_, previous)) = split_last_window(earlier) else { return false };
    let ratios = ratios(latest, previous);
    geometric_mean(&ratios) <= 1.0 + MEAN_GAIN_MAX && ratios.iter().all(|ratio| *ratio <= 1.0 + CASE_GAIN_MAX)
}

/// Splits the passes before the shortest window at their end, if they fill one.
fn split_last_window(passes: &[Pass]) -> Option<(&[Pass], &[Pass])> {
    let mut splits = (0..passes.len()).rev().map(|start| passes.split_at(start));
    splits.find(|(_, window)| {
        window.len() >= WINDOW_PASSES && window.iter().map(|pass| pass.seconds).sum::<f64>() >= WINDOW.as_secs_f64()
    })
}

/// Returns, for each case, the median rate in `later` divided by that in `earlier`.
fn ratios(later: &[Pass], earlier: &[Pass]) -> Vec<f64> {
    let rate = |passes: &[Pass], case: usize| median(passes.iter().map(|pass| pass.records_per_second[case]));
    (0..later[0].records_per_second.len()).map(|case| rate(later, case) / rate(earlier, case)).collect()
}

fn geometric_mean(values: &[f64]) -> f64 {
    values.iter().product::<f64>().powf(1.0 / values.len() as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns passes of 5 s, in which each case has the rates of one function of the time.
    fn passes(seconds: u32, cases: &[fn(f64) -> f64]) -> Vec<Pass> {
        let pass = |at| Pass { seconds: 5.0, records_per_second: cases.iter().map(|rate| rate(at)).collect() };
        (0..seconds).step_by(5).map(f64::from).map(pass).collect()
    }

    #[test]
    fn rate_is_level_only_after_its_climb_has_ended() {
        let climb = |at: f64| 589.0 + (4311.0 - 589.0) * (at / 210.0).min(1.0);
        assert!((5..=220).step_by(5).all(|seconds| !is_level(&passes(seconds, &[climb]))));
        assert!(is_level(&passes(270, &[climb])));
    }

    #[test]
    fn constant_rate_is_level_after_two_windows() {
        assert!(!is_level(&passes(55, &[|_| 1.0])));
        assert!(is_level(&passes(60, &[|_| 1.0])));
    }

    #[test]
    fn falling_case_does_not_hide_climbing_one() {
        assert!(!is_level(&passes(60, &[|at| 10.0 + at, |at| 1.0 / (10.0 + at)])));
    }
}
