//! Pure. What ends a run before its service can be judged.

use crate::obstacle::Obstacle;
use sim::external::Diagnosis;

/// A reason to end a run early.
#[derive(Clone, Debug)]
pub struct Problem {
    /// A clause about the service.
    pub what: String,
    /// What a command beside the service has printed.
    pub output: String,
    /// What `what` says about the cause.
    pub diagnosis: Diagnosis,
    /// The obstacle that `what` describes.
    pub obstacle: Option<Obstacle>,
}

impl Problem {
    /// Creates a problem whose description has its cause, or what to do about it.
    pub fn stated(what: impl Into<String>) -> Self {
        Self { what: what.into(), output: String::new(), diagnosis: Diagnosis::Stated, obstacle: None }
    }

    /// Creates a problem of which only the symptom is known.
    pub fn unexplained(what: impl Into<String>) -> Self {
        Self { diagnosis: Diagnosis::Unknown, ..Self::stated(what) }
    }

    /// Creates the problem of a command that has failed in this way, and has printed `output`.
    pub fn of_command(what: String, output: String) -> Self {
        Self { output, ..Self::unexplained(what) }
    }

    /// Creates the problem of a service that cannot get past an obstacle.
    pub fn of_obstacle(obstacle: Obstacle) -> Self {
        let what = obstacle.to_string();
        Self { obstacle: Some(obstacle), ..Self::stated(what) }
    }
}
