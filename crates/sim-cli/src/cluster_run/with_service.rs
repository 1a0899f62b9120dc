//! Plays a scenario with a user's service on real nodes. The harness and the verdict are those of a simulated run, but
//! nothing is recorded for a replay.

use super::{
    EventLog, TICK,
    monitor::ClusterMonitor,
    nodes::Nodes,
    phases::{self, LocalClients},
    timeline::{TimelinePlayer, TimelineResult},
};
use cli::output::{CliError, OutputFormat};
use runtime::{sync, task, time};
use service::{Harness, Host};
use sim::{
    external::{ExternalService, ServiceProgress},
    run::{FailureKind, RunFailure, RunOutcome, ServiceHarness},
    scenario::Scenario,
};
use std::sync::Arc;

/// How many ticks a message is held, so that a step notices its condition and injects its fault first.
const REACTION_TICKS: u32 = 3;

/// Starts the nodes and the service, plays the timeline, and judges the service.
///
/// # Errors
/// The cluster did not start or did not recover.
pub async fn play(scenario: &Scenario, nodes: &Nodes, format: OutputFormat) -> Result<RunOutcome, CliError> {
    let (_polls_until_dropped, shutdown) = sync::shutdown();
    let monitor = ClusterMonitor::start(&nodes.cluster, &shutdown)?;
    for id in nodes.cluster.ids() {
        nodes.start(id).await.map_err(CliError::new)?;
    }
    phases::create_topics(scenario, nodes, &monitor).await.map_err(CliError::new)?;
    let (host, link) = Host::open(scenario).await?;
    let service: Arc<dyn ServiceHarness> = Arc::new(Harness::on_real_nodes(scenario, link, TICK * REACTION_TICKS));
    let mut clients = LocalClients::new(nodes);
    service.start(&mut clients);
    await_progress(&*service, |progress| progress != ServiceProgress::Starting).await;

    let log = EventLog { format, began_at: time::now() };
    let player = TimelinePlayer::new(scenario.clone(), nodes.clone(), monitor.clone(), log);
    let mut steps = play_timeline(Arc::new(player.with_service(service.clone())), &*service).await?;
    if service.progress() != ServiceProgress::Ended {
        phases::wait_until_healthy(scenario, nodes, &monitor, phases::PHASE_TIMEOUT).await.map_err(CliError::new)?;
    }
    service.allow_time();
    service.finish();
    await_progress(&*service, |progress| progress == ServiceProgress::Ended).await;
    let (result, output) = (service.take_result().expect("the service has been judged"), host.close().await);

    for index in result.steps_without_effect.iter().copied() {
        steps.omit(index, &scenario.timeline[index], "the service sent no such message afterwards");
    }
    let failure = |what| RunFailure { kind: FailureKind::Scenario, name: "step".into(), what, ..RunFailure::default() };
    let (failure, faults) = (steps.failed_steps.into_iter().next().map(failure), steps.faults);
    let mut outcome = RunOutcome { failure, faults, omitted_steps: steps.omitted_steps, ..RunOutcome::default() };
    result.complete(scenario, &mut outcome);
    service::attach_output(&mut outcome, &output);
    Ok(outcome)
}

async fn await_progress(service: &dyn ExternalService, is_enough: impl Fn(ServiceProgress) -> bool) {
    while !is_enough(service.progress()) {
        service.changed().notified().await;
    }
}

/// Plays the steps until none is left that could happen.
async fn play_timeline(player: Arc<TimelinePlayer>, service: &dyn ExternalService) -> Result<TimelineResult, CliError> {
    service.begin();
    let timed = player.scenario.timeline.iter().filter_map(|step| step.first_end().max(step.at).max(step.after));
    let last_timed_at = player.log.began_at + timed.max().unwrap_or_default().0;
    let steps = task::spawn("timeline", player.clone().play());
    while !steps.is_finished() {
        match service.progress() {
            ServiceProgress::Ended => player.stop_waiting(),
            ServiceProgress::Idle if time::now() > last_timed_at + TICK => player.stop_waiting(),
            _ => {}
        }
        time::sleep(TICK).await;
    }
    Ok(steps.await?)
}
