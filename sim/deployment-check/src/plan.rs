//! Pure. Plans a check: what follows from a [`Deployment`] without a run, and which runs answer the rest.
//!
//! A cluster can have thousands of partitions, and a run can afford a few. So a plan is made in these steps:
//!
//! 1. The [`Layout`] completes the deployment, so that every partition has replicas on known nodes. Sound values
//!    stand in for those that could not be read.
//! 2. The [`Survey`] and the [`Weakness`]es look at every partition.
//! 3. The partitions whose settings make them fail alike form a class. A class and an application are a [`Subject`].
//! 4. Each standard failure strikes where it hurts a subject most. Its run is a [`Reduction`]: the controllers, one
//!    partition for each way in which the failure hits them, and their brokers.

mod applications;
mod assumption;
mod failures;
mod layout;
mod placement;
mod reduction;
mod shape;
mod sifting;
mod stand_ins;
mod subjects;
mod summary;
mod survey;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod weakness_id;
mod weaknesses;

pub(crate) use applications::may_use_librdkafka;
pub(crate) use assumption::Assumption;
pub(crate) use layout::{FIRST_WITH_ELR, Layout, PlacedPartition};
pub(crate) use reduction::Reduction;
pub use shape::{RACKS_MAX, StatedShape};
pub(crate) use subjects::Subject;
pub(crate) use summary::some_names;
pub(crate) use survey::{DomainFailure, FailureDomain, Survey};
pub(crate) use weaknesses::Weakness;

use crate::{
    model::{Deployment, Gap, Origin, Setting},
    standard::{FailureScope, FaultLengths},
};
use applications::Application;
use batch::BatchError;
use collections::{SortedMap, SortedSet};
use metadata::config::broker_keys;
use protocol::topic_name::OFFSETS_TOPIC;
use scenario::{
    ClusterSpec, Defaults, IgnoredProperties, InvalidValue, KafkaVersion, Library, PropertyMap, Scenario,
    ScenarioError, TimeSpan, TopicSpec,
    open_question::{OpenQuestion, Waiver},
};
use sifting::Sieve;
use sim::loading;
use std::time::Duration;
use subjects::TopicClass;

/// The longest that Kafka's own defaults make a producer wait for one failed broker: a leader takes up to one and a
/// half times `replica.lag.time.max.ms` to give up on a follower.
const OUTAGE_MAX: Duration = Duration::from_secs(45);

/// What the user says besides the deployment.
#[derive(Clone, Debug, Default)]
pub struct CheckOptions {
    /// The numbers that the input leaves open.
    pub shape: StatedShape,
    /// The zones of the dedicated controllers, in the order of their ids.
    pub controller_zones: Vec<String>,
    /// Whose brokers these are. The default is Kafka's, unless the deployment is a running gregor.
    pub defaults: Option<Defaults>,
    /// The version of Kafka, which overrides that of the deployment.
    pub kafka: Option<KafkaVersion>,
    /// The library of the default clients, which stand in if the deployment has none.
    pub library: Option<Library>,
    /// The questions that the user has looked into.
    pub accept: Vec<Waiver>,
    /// The longest outage that a single failure may cause. The default is 45 s.
    pub outage_max: Option<Duration>,
    /// Whether each subject gets runs of its own, with all its partitions.
    pub simulates_everything: bool,
}

/// The static results for a deployment, and the source of its scenarios.
pub(crate) struct CheckPlan {
    /// The nodes and all partitions.
    pub layout: Layout,
    /// What the loss of each node and zone does.
    pub survey: Survey,
    /// The weaknesses that need no run.
    pub weaknesses: Vec<Weakness>,
    /// What to simulate, the largest class first. It is empty if no topic can be written.
    pub subjects: Vec<Subject>,
    /// What stands in for the things that the input leaves open.
    pub assumptions: Vec<Assumption>,
    /// The open questions that count whichever failures run: those about what could not be read, on which the static
    /// results rest too, and without a subject all those about the input.
    pub questions_without_runs: Vec<OpenQuestion>,
    /// The keys that no run uses.
    pub ignored: IgnoredProperties,
    /// The longest outage that a single failure may cause.
    pub outage_max: Duration,
    /// The own properties of each node that a run uses, by real id.
    pub node_properties: SortedMap<i32, PropertyMap>,
    reduces: bool,
    classes: Vec<TopicClass>,
    applications: Vec<Application>,
}

impl CheckPlan {
    /// Plans the check of a deployment.
    ///
    /// # Errors
    /// The options contradict the deployment, or it has a value with which no node or client would start.
    pub fn new(deployment: &Deployment, options: &CheckOptions) -> Result<Self, ScenarioError> {
        let layout = Layout::new(deployment, options)?;
        let mut sieve = Sieve::new(&layout)?;
        let mut node_properties = SortedMap::new();
        for node in &layout.deployment.nodes {
            node_properties.insert(node.id, sieve.node(&node.config)?);
        }
        let classes = subjects::classes(&layout, &node_properties, &mut sieve)?;
        let applications = applications::of(&layout, options.library, &mut sieve)?;
        let common = common_scenario(&layout, options, &mut sieve)?;

        let mut assumptions = layout.assumptions.clone();
        assumptions.extend(sieve.notes.into_iter().map(Assumption::new));
        if deployment.clients.iter().any(|client| client.library.is_none()) {
            let sentence = format!("The clients' properties are those of {}.", Library::Java.title());
            assumptions.push(Assumption::unless(&["--library"], sentence));
        }
        let survey = Survey::of(&layout);
        let mut plan = Self {
            weaknesses: weaknesses::of(&layout, &survey),
            assumptions,
            ignored: sieve.ignored,
            outage_max: options.outage_max.unwrap_or(OUTAGE_MAX),
            reduces: !options.simulates_everything,
            subjects: Vec::new(),
            questions_without_runs: Vec::new(),
            layout,
            survey,
            classes,
            applications,
            node_properties,
        };
        plan.subjects = plan.pair_up(&common)?;
        plan.questions_without_runs = if plan.subjects.is_empty() {
            common.open_questions
        } else {
            deployment.gaps.iter().map(Gap::question).collect()
        };
        plan.questions_without_runs.retain(|question| !options.accept.iter().any(|waiver| waiver.covers(question)));
        Ok(plan)
    }

    /// Like [`Self::new`], and also asks the simulator whether it can run the scenarios.
    ///
    /// # Errors
    /// Those of [`Self::new`], or the simulator's objection.
    pub fn runnable(deployment: &Deployment, options: &CheckOptions) -> Result<Self, BatchError> {
        let plan = Self::new(deployment, options).map_err(|error| BatchError::Usage(error.to_string()))?;
        for subject in &plan.subjects {
            loading::check(&subject.base).map_err(|invalid| BatchError::Usage(invalid.message))?;
        }
        Ok(plan)
    }

    /// Returns a subject for each class and application, since no input says which topics an application uses.
    fn pair_up(&self, common: &Scenario) -> Result<Vec<Subject>, ScenarioError> {
        let mut subjects = Vec::new();
        for class in &self.classes {
            for application in &self.applications {
                let mut subject = Subject::new(common, class, application);
                let reduction = self.reduce(&subject, &[&subject.partitions[0]], &SortedSet::new());
                subject.base = reduction.scenario;
                // The brokers of an incident stand for those of the base.
                subject.scope.names.nodes = reduction.names.nodes;
                subject.base.check().map_err(|invalid| self.locate(invalid, &subject.scope))?;
                subjects.push(subject);
            }
        }
        Ok(subjects)
    }

    /// Returns the subjects of the largest class, which are one for each application.
    pub fn subjects_of_largest_class(&self) -> impl Iterator<Item = &Subject> {
        self.subjects.iter().take(self.applications.len())
    }

    /// Returns the lengths of faults that outlast all timeouts of the deployment.
    pub fn fault_lengths(&self) -> FaultLengths {
        let of_subjects = self.subjects.iter().map(|subject| FaultLengths::of(&subject.base));
        of_subjects.fold(FaultLengths::default(), FaultLengths::longest)
    }

    /// Returns the place in the input that sets a key of advice, such as `producer.acks`, for a part of the deployment.
    pub fn setting(&self, key: &str, scope: &FailureScope) -> Option<&Setting> {
        let deployment = &self.layout.deployment;
        let (owner, name) = key.split_once('.')?;
        let mut topics = deployment.topics.iter().filter(|topic| scope.topics.contains(&topic.name));
        let mut applications = self.applications.iter().filter(|one| !one.names.is_disjoint(&scope.clients));
        match owner {
            "server" => deployment.nodes.iter().find_map(|node| deployment.node_setting(node, name)),
            "topic" => topics.find_map(|topic| topic.config.get(name)),
            "producer" => applications.find_map(|application| application.producer.settings.get(name)),
            "consumer" => applications.find_map(|application| application.consumer.settings.get(name)),
            _ => None,
        }
    }

    /// Gives the error of a subject's scenario its place in the input, as far as it concerns a property.
    fn locate(&self, invalid: InvalidValue, scope: &FailureScope) -> ScenarioError {
        let path: Vec<&str> = invalid.path.iter().map(String::as_str).collect();
        let key = match path[..] {
            ["workload", "0", .., name] => format!("producer.{name}"),
            ["workload", .., name] => format!("consumer.{name}"),
            ["topic", .., name] => format!("topic.{name}"),
            [.., name] => format!("server.{name}"),
            [] => String::new(),
        };
        let origin = self.setting(&key, scope).map(|setting| setting.origin.clone());
        origin.unwrap_or_default().error(invalid.message)
    }
}

/// Returns an error that concerns the options, and no place in the input.
pub(crate) fn misuse(message: impl Into<String>) -> ScenarioError {
    Origin::default().error(message.into())
}

/// Returns what all scenarios of a deployment share: the server properties, the offsets topic, questions and waivers.
fn common_scenario(layout: &Layout, options: &CheckOptions, sieve: &mut Sieve) -> Result<Scenario, ScenarioError> {
    let mut cluster: ClusterSpec = sieve.cluster.clone();
    let mut open_questions = sieve.server_questions.clone();
    open_questions.extend(layout.deployment.gaps.iter().map(Gap::question));

    // A group and a transactional producer each use one partition of their internal topic.
    for internal in &layout::INTERNAL_TOPICS {
        cluster.properties.set(internal.partitions.name(), 1);
        if let Some(partition) = layout.partitions_of(internal.name).next() {
            cluster.properties.set(internal.replicas.name(), partition.state.replicas.len());
        }
    }
    if let Some(level) = layout.deployment.features.get("transaction.version") {
        cluster.properties.set(broker_keys::GREGOR_TRANSACTION_VERSION_INITIAL.name(), level);
    }

    let mut offsets_topic = None;
    if let Some(partition) = layout.partitions_of(OFFSETS_TOPIC).next() {
        let mut properties = sieve.topic(&layout.topic_of(partition).config)?.properties;
        properties.entry("cleanup.policy".into()).or_insert_with(|| "compact".into());
        offsets_topic = Some(TopicSpec { properties, ..TopicSpec::new(OFFSETS_TOPIC, 1) });
    }
    Ok(Scenario {
        title: "No failure".into(),
        duration: TimeSpan::millis(5_000),
        cluster,
        offsets_topic,
        open_questions,
        accept: options.accept.clone(),
        ..Scenario::default()
    })
}
