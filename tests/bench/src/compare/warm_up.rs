//! Warms a cluster up with the cases that it will be measured on.
//!
//! The JVM compiles Kafka's code while it runs, which on two cores takes minutes and multiplies its rate. Kafka
//! therefore repeats the cases until their rates are level and its compilers are nearly idle. A native program runs
//! them once, briefly.

use super::{
    cases::Load,
    contender::{Contender, Failures},
    measurement,
};
use crate::{statistics::median, target::Program, waiting::progress};
use anyhow::Result;
use serde::Serialize;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// The rates of the latest window are compared with those of the window before. A window has at least this much time,
/// and at least this many passes over the cases.
const WINDOW: Duration = Duration::from_secs(30);
const WINDOW_PASSES: usize = 3;
/// The rates are level if their geometric mean has risen by at most the first share, and no case by more than the
/// second.
const MEAN_GAIN_MAX: f64 = 0.05;
const CASE_GAIN_MAX: f64 = 0.20;
/// While the compilers use more cores than this, a level rate may still rise later.
const COMPILER_CORES_MAX: f64 = 0.1;
/// The length of a native program's runs, relative to a measurement.
const NATIVE_SCALE: f64 = 0.2;

/// The warm-up of a Kafka cluster.
#[derive(Serialize)]
pub struct WarmUp {
    pub target: String,
    pub nodes: usize,
    pub seconds: u64,
    pub is_level: bool,
    passes: Vec<Pass>,
}

/// One run of each case.
#[derive(Serialize)]
struct Pass {
    seconds: f64,
    compiler_cores: f64,
    /// The records per second of each case, or per CPU second if its rate is fixed.
    rates: BTreeMap<&'static str, f64>,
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

/// Warms a cluster up. If it is Kafka, the outcome is returned, and no further pass starts that would end after
/// `limit`.
pub fn run(
    contender: &mut Contender<'_>,
    scale: f64,
    limit: Duration,
    failures: &mut Failures,
) -> Result<Option<WarmUp>> {
    if contender.cluster.target.program != Program::Kafka {
        run_pass(contender, scale * NATIVE_SCALE, failures)?;
        return Ok(None);
    }

    let target = contender.cluster.target.name.clone();
    let started_at = Instant::now();
    let mut passes = Vec::new();
    loop {
        let pass = run_pass(contender, scale, failures)?;
        if pass.rates.is_empty() {
            return Ok(None);
        }
        let has_time = started_at.elapsed() + Duration::from_secs_f64(pass.seconds) < limit;
        let cores = pass.compiler_cores;
        passes.push(pass);

        let gain = geometric_mean(&ratios(&passes[passes.len() - 1..], &passes[..1]));
        progress(format!("warming {target} up: {gain:.2} times the first rate, {cores:.2} cores compile"));
        if !has_time || (is_level(&passes) && cores <= COMPILER_CORES_MAX) {
            break;
        }
    }

    let is_level = is_level(&passes);
    let seconds = started_at.elapsed().as_secs();
    progress(format!("the rate of {target} is {} after {seconds} s", if is_level { "level" } else { "NOT level" }));
    Ok(Some(WarmUp { target, nodes: contender.cluster.size(), seconds, is_level, passes }))
}

fn run_pass(contender: &mut Contender<'_>, scale: f64, failures: &mut Failures) -> Result<Pass> {
    let started_at = Instant::now();
    let mut rates = BTreeMap::new();
    let mut runs = Vec::new();
    for case in contender.cases.clone() {
        let Some(run) = contender.run(case, scale, false, failures)? else { continue };
        let rate = if case.load == Load::Production { 1e6 / run.cpu_us_per_record } else { run.records_per_second };
        rates.insert(case.name, rate);
        runs.push(run);
    }
    Ok(Pass { seconds: started_at.elapsed().as_secs_f64(), compiler_cores: measurement::compiler_cores(&runs), rates })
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

/// Returns, for each case that has not failed, the median rate in `later` divided by that in `earlier`.
fn ratios(later: &[Pass], earlier: &[Pass]) -> Vec<f64> {
    let rate = |passes: &[Pass], case: &str| median(passes.iter().map(|pass| pass.rates[case]));
    later[later.len() - 1].rates.keys().map(|case| rate(later, case) / rate(earlier, case)).collect()
}

fn geometric_mean(values: &[f64]) -> f64 {
    values.iter().product::<f64>().powf(1.0 / values.len() as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns passes of 5 s, in which each case has the rates of one function of the time.
    fn passes(seconds: u32, cases: &[fn(f64) -> f64]) -> Vec<Pass> {
        let rates = |at| ["first", "second"].into_iter().zip(cases.iter().map(|rate| rate(at))).collect();
        let pass = |at| Pass { seconds: 5.0, compiler_cores: 0.0, rates: rates(at) };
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
