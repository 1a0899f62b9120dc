//! `gregor test --scenario`: plays a timeline whose only client is the user's command.

use super::{event_printer, limits, load, phases};
use cli::output::{CliError, OutputFormat};
use futures_util::future::{FutureExt, join};
use sim::scenario::{Scenario, ScenarioFile, TimelineStep, Variant, fault::FaultKind};
use supervisor::{Player, Supervisor};

/// Loads a scenario, and prints what of it does not apply.
///
/// # Errors
/// It is invalid, has several variants, or needs the simulator.
pub fn load_for_test(source: &str) -> Result<Scenario, CliError> {
    let ScenarioFile { variants, ignored, .. } = load(source)?;
    let mut notes = Vec::from_iter(ignored.summary("`gregor sim run --verbose`"));
    let Ok([Variant { scenario, .. }]) = <[Variant; 1]>::try_from(variants) else {
        return Err(CliError::usage(format!("{source}: a command runs once: remove the table [matrix]")));
    };
    if scenario.service().is_some() {
        let command = administration::shell::command("cluster run", source, &[], &[]);
        return Err(CliError::usage(format!("{source} names its own service: write `{command}`")));
    }
    let needs_clients = |step: &&TimelineStep| step.fault.is_some_and(FaultKind::hands_over) || step.changes_rate();
    if let Some(step) = scenario.timeline.iter().find(needs_clients) {
        return Err(CliError::usage(format!("{source}: the command replaces the clients: remove the step '{step}'")));
    }
    if !scenario.assertions.is_empty() {
        return Err(CliError::usage(format!(
            "{source}: only the command's exit code counts: remove the tables [[assert]]"
        )));
    }
    notes.extend(
        limits::check(&scenario, false, false).map_err(|message| CliError::usage(format!("{source}: {message}")))?,
    );
    if !scenario.workloads.is_empty() || scenario.expect != Default::default() {
        notes.push("the command replaces the workloads, and its exit code replaces the expectations".into());
    }
    for note in &notes {
        eprintln!("note: {note}");
    }
    Ok(scenario)
}

/// Creates the topics, and then plays the timeline until `command` completes. Returns its result, and the steps that
/// did not happen.
///
/// # Errors
/// A topic cannot be created.
pub async fn play_during<T>(
    scenario: &Scenario,
    supervisor: &Supervisor,
    command: impl Future<Output = T>,
) -> Result<(T, Vec<String>), CliError> {
    let mut nodes = phases::watch(scenario, supervisor)?;
    phases::set_up(scenario, &nodes).await.map_err(CliError::new)?;
    // Standard output belongs to the command.
    nodes.log = event_printer(OutputFormat::Json);
    let mut player = Player::new(nodes, scenario);
    let (trigger, command_ended) = runtime::sync::shutdown();
    let playing = async {
        player.play(|| None, Some(&command_ended)).await;
        runtime::select! {
            () = command_ended.requested() => None,
            healed = player.heal() => healed.err(),
        }
    };
    let (output, unhealed) = join(Box::pin(command).inspect(|_| trigger.request()), Box::pin(playing)).await;
    let required = player.into_result().await.omitted.into_iter().filter(|step| !step.is_optional);
    Ok((output, required.map(|step| step.description).chain(unhealed).collect()))
}
