//! Pure. Evaluates a condition again and again during a run, and says which values have decided it.

use super::{
    ClusterValue, Condition, GroupValue, Host, Measure, Operand, PartitionValue, Term, Test, Value, value::Operator,
};
use crate::{ClusterView, NodeSelector, PartitionView, Scenario};
use collections::SortedMap;
use std::sync::Arc;

/// Returns the current value of a measure, or `None` if its partition, its topic or its group does not exist. It is asked
/// about single partitions only, and neither about selectors nor about steps.
pub type Measurer<'a> = &'a dyn Fn(&Measure) -> Option<Value>;

/// The hosts that each named step struck last.
pub(crate) type StruckHosts = SortedMap<String, Vec<Host>>;

impl Scenario {
    /// Returns the value of any measure of single partitions, given those that a [`Measurer`] knows.
    pub(crate) fn value_of(&self, measure: &Measure, struck: &StruckHosts, measurer: Measurer<'_>) -> Option<Value> {
        match measure {
            Measure::Struck(step) => struck.get(step).cloned().map(Value::Hosts),
            Measure::Selected(selector) => self.selected_value(selector, measurer),
            Measure::Owner(None, partitions) => {
                measurer(&Measure::Owner(self.groups_that_own(partitions.topic()).pop(), partitions.clone()))
            }
            _ => measurer(measure),
        }
    }

    /// Returns the clients that a selector names.
    pub(crate) fn selected_clients(&self, selector: &NodeSelector) -> Vec<Host> {
        let numbers = self.client_numbers(selector).unwrap_or_default();
        numbers.into_iter().map(|number| Host::Client(self.client_name(number))).collect()
    }

    fn selected_value(&self, selector: &NodeSelector, measurer: Measurer<'_>) -> Option<Value> {
        let mut view = ClusterView::default();
        match selector {
            _ if selector.is_client() => return Some(Value::Hosts(self.selected_clients(selector))),
            NodeSelector::ActiveController => return measurer(&Measure::Cluster(ClusterValue::ActiveController)),
            NodeSelector::GroupCoordinator => {
                return measurer(&Measure::Group(GroupValue::Coordinator, self.first_group()?));
            }
            _ => {}
        }
        if let Some(tp) = selector.partition() {
            let nodes = |value: PartitionValue| Some(measurer(&value.of(tp.clone()))?.nodes());
            view.partition = Some(PartitionView {
                leader: nodes(PartitionValue::Leader)?.pop(),
                replicas: nodes(PartitionValue::Replicas)?,
                isr: nodes(PartitionValue::Isr)?,
            });
        }

        let ids = selector.resolve(&self.cluster, &view).unwrap_or_default();
        Some(if selector.is_elected() { Value::of_node(ids.first().copied()) } else { Value::of_nodes(ids) })
    }
}

/// For how many partitions of a topic the terms about that topic must hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Quantifier {
    /// For each partition.
    All,
    /// For one and the same partition.
    Any,
}

/// A term by its index, with the index of a partition if the term is about a whole topic.
type Instance = (usize, Option<i32>);

/// The result of one evaluation.
#[derive(Clone, Debug, Default)]
pub(crate) struct Evaluation {
    pub holds: bool,
    /// A measure whose subject does not exist. The condition then does not hold.
    pub missing: Option<Measure>,
    /// The terms that do not hold, or if all do, all of them.
    decisive: Vec<Instance>,
}

impl Evaluation {
    /// Says which subject does not exist, if there is one.
    pub fn describe_missing(&self) -> Option<String> {
        Some(match self.missing.as_ref()? {
            Measure::Struck(step) => format!("step '{step}' had not happened"),
            Measure::PartitionCount(topic) => format!("topic {topic} did not exist"),
            Measure::Partition(_, partitions) => format!("{partitions} did not exist"),
            Measure::Group(_, group) => format!("group {group} did not exist"),
            measure => format!("{measure} had no value"),
        })
    }
}

/// A condition, with the values from which its `changes` and `grows by` count.
#[derive(Clone, Debug)]
pub(crate) struct ConditionWatch {
    pub condition: Condition,
    quantifier: Quantifier,
    firsts: SortedMap<Instance, Value>,
}

impl ConditionWatch {
    pub fn new(condition: Condition, quantifier: Quantifier) -> Self {
        Self { condition, quantifier, firsts: SortedMap::new() }
    }

    /// Evaluates every term, so that each has its first value from the first evaluation on.
    pub fn evaluate(&mut self, measurer: Measurer<'_>) -> Evaluation {
        let mut topics = Vec::from_iter(self.condition.terms.iter().map(|term| whole_topic(term).cloned()));
        topics.sort();
        topics.dedup();

        let mut evaluation = Evaluation { holds: true, ..Evaluation::default() };
        let mut failed = Vec::new();
        for topic in topics {
            let partitions = match &topic {
                None => vec![None],
                Some(topic) => {
                    let count = Measure::PartitionCount(topic.clone());
                    let size = measurer(&count).and_then(|count| count.size()).unwrap_or(0);
                    evaluation.missing = evaluation.missing.or((size == 0).then_some(count));
                    (0..size as i32).map(Some).collect()
                }
            };
            let mut matching = None;
            let mut failing = None;
            for partition in partitions {
                let (met, unmet) = self.evaluate_terms(topic.as_ref(), partition, measurer, &mut evaluation.missing);
                if unmet.is_empty() {
                    matching.get_or_insert(met);
                } else {
                    failing.get_or_insert(unmet);
                }
            }
            match (matching, failing, self.quantifier) {
                (Some(met), None, _) | (Some(met), _, Quantifier::Any) => evaluation.decisive.extend(met),
                (_, unmet, _) => {
                    evaluation.holds = false;
                    failed.extend(unmet.unwrap_or_default());
                }
            }
        }
        if !evaluation.holds {
            evaluation.decisive = failed;
        }
        evaluation
    }

    /// Returns those of the terms about a topic that hold for one of its partitions, and the others.
    fn evaluate_terms(
        &mut self,
        topic: Option<&Arc<str>>,
        partition: Option<i32>,
        measurer: Measurer<'_>,
        missing: &mut Option<Measure>,
    ) -> (Vec<Instance>, Vec<Instance>) {
        let mut met = Vec::new();
        let mut unmet = Vec::new();
        for (index, term) in self.condition.terms.iter().enumerate().filter(|(_, term)| whole_topic(term) == topic) {
            let mut read = |measure: &Measure| {
                let measure = measure.of_partition(partition);
                let value = measurer(&measure);
                if value.is_none() {
                    missing.get_or_insert(measure);
                }
                value
            };
            let holds = read(&term.measure).is_some_and(|value| {
                let mut first = || self.firsts.entry((index, partition)).or_insert_with(|| value.clone()).clone();
                match &term.test {
                    Test::Changes => first() != value,
                    Test::GrowsBy(growth) => {
                        first().size().zip(value.size()).is_some_and(|(first, now)| now - first >= *growth)
                    }
                    Test::Compare(operator, Operand::Constant(Value::None)) => {
                        (value == Value::None) == (*operator == Operator::Equal)
                    }
                    Test::Compare(operator, Operand::Constant(other)) => operator.holds(&value, other),
                    Test::Compare(operator, Operand::Measured(other)) => {
                        read(other).is_some_and(|other| operator.holds(&value, &other))
                    }
                }
            });
            if holds { &mut met } else { &mut unmet }.push((index, partition));
        }
        (met, unmet)
    }

    /// Lets `changes` and `grows by` count from the next evaluation.
    pub fn restart(&mut self) {
        self.firsts.clear();
    }

    /// Returns the measures that have decided an evaluation.
    pub fn decisive_measures(&self, evaluation: &Evaluation) -> Vec<Measure> {
        let of_term = |(index, partition): &Instance| {
            Vec::from_iter(self.condition.terms[*index].measures().map(|measure| measure.of_partition(*partition)))
        };
        evaluation.decisive.iter().flat_map(of_term).collect()
    }

    /// Says which values have decided the evaluation that has just been made: `isr(orders-1) was [1, 2]`.
    pub fn describe(&self, evaluation: &Evaluation, measurer: Measurer<'_>) -> String {
        let mut clauses = Vec::new();
        for instance @ (index, partition) in &evaluation.decisive {
            for measure in self.condition.terms[*index].measures().map(|measure| measure.of_partition(*partition)) {
                let clause = match (measurer(&measure), self.firsts.get(instance), &measure) {
                    (_, _, Measure::Selected(selector)) if selector.is_client() => continue,
                    (None, ..) => continue,
                    (Some(now), Some(first), _) if now == *first => format!("{measure} was still {now}"),
                    (Some(now), Some(first), _) => format!("{measure} had changed from {first} to {now}"),
                    (Some(Value::Hosts(hosts)), _, Measure::Struck(_)) if hosts.len() == 1 => {
                        format!("{measure} was {}", hosts[0])
                    }
                    (Some(now), None, _) => format!("{measure} was {now}"),
                };
                if !clauses.contains(&clause) {
                    clauses.push(clause);
                }
            }
        }
        clauses.extend(evaluation.describe_missing());
        clauses.join(", and ")
    }
}

fn whole_topic(term: &Term) -> Option<&Arc<str>> {
    term.measures().find_map(Measure::whole_topic)
}
