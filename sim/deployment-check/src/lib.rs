//! `gregor sim check`: what each failure costs a user's Kafka deployment, and whether a change makes it worse.
//!
//! A check goes from files to a verdict in these steps, each of which is a module. `check` calls them in turn.
//!
//! 1. `inputs` fetches the files that the user has named, or asks a running cluster to describe itself.
//! 2. The `readers` recognize each file by its contents, such as Strimzi's resources or a `server.properties`.
//! 3. They fill the `model`: one `Deployment` with nodes, topics and clients. Each value keeps its file and line.
//! 4. The `plan` examines every partition without a run, which finds weaknesses such as a single replica. It then
//!    reduces the deployment to a few partitions for each failure.
//! 5. `standard` has the timelines of those failures, what a sound deployment achieves in each, and the known
//!    incidents. With the plan, they give ordinary scenarios.
//! 6. `runs` executes these in the simulator, and then again with each change of configuration that may help.
//! 7. The `verdict` turns the promises that the runs have broken into weaknesses, and collects the open questions. If
//!    the only one is about an `unnamed_library`, further runs settle it.
//! 8. The `report` shows it all as text, JSON, Markdown and HTML.
//!
//! To judge a change, the `comparison` takes two deployments through these steps, and fails only what gets worse. The
//! first of them is a baseline, or the deployment before an operation for which `rehearsal` writes further scenarios.
//!
//! `gregor sim init` takes the first four steps too. `init` then writes a scenario for the user to keep.
//!
//! A command reads a [`CheckInput`], puts it into a [`CheckRequest`], and calls [`Check::prepare`] and [`Check::run`].
//! Nothing here prints: the command passes a [`CheckObserver`].

mod check;
mod comparison;
mod init;
mod inputs;
mod key_value;
mod model;
mod observer;
mod plan;
mod readers;
mod real_names;
mod rehearsal;
mod report;
mod runs;
mod standard;
mod unnamed_library;
mod verdict;

pub use check::{ChangeRequest, Check, CheckRequest};
pub use comparison::BaselineSource;
pub use init::init_project;
pub use inputs::{CheckInput, RunningCluster};
pub use observer::{CheckObserver, RunProgress};
pub use plan::{CheckOptions, RACKS_MAX, StatedShape};
pub use readers::{FileRole, ReadOptions, may_describe_deployment};
pub use rehearsal::{GroupRollout, PlannedOperation};
pub use report::{CheckResult, page::Page};
pub use runs::RunSettings;
pub use verdict::CheckStatus;
