//! Plays a scenario with a user's service on real nodes. The harness and the verdict are those of a simulated run, but
//! nothing is recorded for a replay.

use super::{event_printer, local_clients::LocalClients, phases};
use analysis::references::without_secrets;
use cli::output::{CliError, OutputFormat};
use service_testing::{Harness, Host, jobs};
use sim::{
    external::ServiceProgress,
    run::{RunOutcome, ServiceHarness},
    scenario::{RunEvidence, Scenario},
};
use std::sync::Arc;
use supervisor::{PLAYER_TICK, Player, PlayerSetup};

/// How many ticks a message is held, so that a step notices its condition and injects its fault first.
const REACTION_TICKS: u32 = 3;

/// Starts the service on nodes that are set up, plays the timeline, and judges the service.
///
/// # Errors
/// The service's host did not start, or the cluster did not recover.
pub async fn play(scenario: &Scenario, nodes: &PlayerSetup, format: OutputFormat) -> Result<RunOutcome, CliError> {
    let (host, link) = Host::open(scenario).await?;
    let service: Arc<dyn ServiceHarness> =
        Arc::new(Harness::on_real_nodes(&without_secrets(scenario), link, PLAYER_TICK * REACTION_TICKS));
    let mut clients = LocalClients::new(nodes);
    service.start(&mut clients);
    await_progress(&*service, |progress| progress != ServiceProgress::Starting).await;

    let setup = PlayerSetup { log: event_printer(format), service: Some(service.clone()), ..nodes.clone() };
    let mut player = Player::new(setup, scenario);
    service.begin();
    player.play(|| Some(service.progress()), None).await;
    player.heal().await.map_err(CliError::new)?;
    if service.progress() != ServiceProgress::Ended {
        phases::wait_until_healthy(nodes, phases::PHASE_TIMEOUT).await.map_err(CliError::new)?;
    }
    service.allow_time();
    service.finish();
    await_progress(&*service, |progress| progress == ServiceProgress::Ended).await;
    let result = service.take_result().expect("the service has been judged");
    let output = host.close().await;

    for index in result.steps_without_effect.iter().copied() {
        player.omit(index, "the service sent no such message afterwards");
    }
    let played = player.into_result().await;
    let evidence = RunEvidence { omitted: &played.omitted, ..RunEvidence::default() };
    let failure = evidence.verdict(scenario);
    let omitted_steps = evidence.optional_steps();
    let mut outcome = RunOutcome { failure, faults: played.faults, omitted_steps, ..RunOutcome::default() };
    result.complete(scenario, &mut outcome);
    jobs::blame_dropped_inputs(scenario, &mut outcome);
    service_testing::attach_output(&mut outcome, &output);
    service_testing::keep_output(scenario, &mut outcome, &output, None).await;
    Ok(outcome)
}

async fn await_progress(service: &dyn ServiceHarness, is_enough: impl Fn(ServiceProgress) -> bool) {
    while !is_enough(service.progress()) {
        service.changed().notified().await;
    }
}
