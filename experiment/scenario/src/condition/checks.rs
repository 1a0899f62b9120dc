//! Pure. Rejects a condition about something that no run has, or that compares values of different kinds. Such a
//! condition would never hold, and an assertion that forbids it would always pass.

use super::{
    Condition, GroupValue, Measure, Operand, Partitions, Term, Test, Value,
    value::{Operator, ValueKind},
};
use crate::{NodeSelector, Scenario, Workload, error::unknown, fault::TargetKind};
use client::PartitionName;

impl Scenario {
    /// Returns the ids of the groups whose workloads meet a condition.
    fn groups_where(&self, is_wanted: impl Fn(&Workload) -> bool) -> Vec<String> {
        let members = self.workloads.iter().filter(|workload| workload.kind().joins_group() && is_wanted(workload));
        let mut groups = Vec::from_iter(members.map(Workload::group));
        groups.sort();
        groups.dedup();
        groups
    }

    /// Returns the ids of the groups whose members own partitions of a topic.
    pub(crate) fn groups_that_own(&self, topic: &str) -> Vec<String> {
        let has_pattern =
            |workload: &Workload| matches!(workload, Workload::Group(members) if members.pattern.is_some());
        self.groups_where(|workload| {
            workload.kind() == crate::WorkloadKind::Group
                && (has_pattern(workload) || workload.inputs().any(|input| input == topic))
        })
    }

    pub(crate) fn check_condition(&self, condition: &Condition) -> Result<(), String> {
        condition.measures().try_for_each(|measure| self.check_measure(measure))?;
        condition.terms.iter().try_for_each(|term| self.check_term(term))
    }

    fn check_measure(&self, measure: &Measure) -> Result<(), String> {
        match measure.partitions() {
            Some(Partitions::One(tp)) if self.topic(&tp.topic).is_none() && self.topic(&tp.to_string()).is_some() => {
                return Err(format!("'{tp}' looks like a partition: write {tp}-0, or {tp}-* for all partitions"));
            }
            Some(Partitions::One(tp)) => self.check_partition(tp)?,
            Some(Partitions::Topic(topic)) => drop(self.check_topic_name(topic)?),
            None => {}
        }

        match measure {
            Measure::PartitionCount(topic) => self.check_topic_name(topic).map(drop),
            Measure::Group(value, group) => self.check_group_value(*value, group),
            Measure::Owner(group, partitions) => match (group, &self.groups_that_own(partitions.topic())[..]) {
                (_, []) => Err(format!("{partitions} has no owner without a workload of kind \"group\" on its topic")),
                (None, [_]) => Ok(()),
                (None, [first, ..]) => Err(format!("several groups read it: write owner({first}, {partitions})")),
                (Some(group), all) if all.contains(group) => Ok(()),
                (Some(group), all) => Err(unknown("group", group, all.iter().map(String::as_str))),
            },
            Measure::Selected(
                selector @ (NodeSelector::TransactionCoordinator
                | NodeSelector::ShareCoordinator(_)
                | NodeSelector::Service(_)),
            ) => Err(format!("a condition cannot name '{selector}': let a step strike it, and write 'node of STEP'")),
            Measure::Selected(selector) => self.check_selector(selector).map(drop),
            Measure::Struck(name) => match self.named_step(name)? {
                step if step.operation.is_some() => Err(format!("'{name}' is an operation, which strikes no node")),
                step if step.fault_spec().is_some_and(|spec| spec.target == TargetKind::Cluster) => {
                    Err(format!("'{name}' strikes the whole cluster, and no node"))
                }
                _ => Ok(()),
            },
            Measure::TransactionRecords(_) | Measure::NextProducerIds => {
                self.check_selector(&NodeSelector::TransactionCoordinator).map(drop)
            }
            _ => Ok(()),
        }
    }

    fn check_group_value(&self, value: GroupValue, group: &str) -> Result<(), String> {
        let groups = self.groups_where(|_| true);
        if groups.is_empty() {
            return Err(format!("{}({group}) needs a workload of kind \"group\"", value.name()));
        }
        if groups.iter().any(|known| known == group) {
            return Ok(());
        }
        Err(unknown("group", group, groups.iter().map(String::as_str)))
    }

    fn kind_of(&self, measure: &Measure) -> ValueKind {
        measure.kind().unwrap_or_else(|| {
            let step = if let Measure::Struck(name) = measure { self.named_step(name).ok() } else { None };
            let strikes_client = step.is_some_and(|step| {
                step.node.as_ref().is_some_and(NodeSelector::is_client)
                    || step.fault_spec().is_some_and(|spec| spec.target == TargetKind::Client)
            });
            if strikes_client { ValueKind::Clients } else { ValueKind::Nodes }
        })
    }

    /// Rejects a comparison with hosts whose result does not depend on what its author means.
    fn check_hosts(&self, term: &Term, operator: Operator, other: &Measure) -> Result<(), String> {
        let is_value_of = |tp: &PartitionName| match &term.measure {
            Measure::Partition(_, Partitions::One(own)) => own == tp,
            Measure::Partition(_, Partitions::Topic(topic)) => *topic == tp.topic,
            _ => false,
        };
        let is_member = |number: i32| self.clients().nth(number as usize - 1).is_some_and(|it| it.kind().joins_group());
        let is_one_host = matches!(other, Measure::Struck(_)) || !self.kind_of(other).is_set();
        let is_set =
            self.kind_of(&term.measure).is_set() && !matches!(term.measure, Measure::Struck(_) | Measure::Selected(_));
        match other {
            Measure::Selected(selector @ (NodeSelector::Leader(tp) | NodeSelector::Follower(tp)))
                if is_value_of(tp) =>
            {
                Err(format!(
                    "'{selector}' changes together with {}: name the step that strikes it, and write 'node of STEP'",
                    term.measure
                ))
            }
            Measure::Selected(selector)
                if matches!(term.measure, Measure::Owner(..) | Measure::Group(GroupValue::Members, _))
                    && self.client_numbers(selector).is_some_and(|numbers| !numbers.into_iter().any(is_member)) =>
            {
                Err(format!("'{term}' can never change, because {selector} joins no group"))
            }
            _ if is_set
                && is_one_host
                && self.kind_of(other).element().is_some()
                && matches!(operator, Operator::Equal | Operator::Unequal) =>
            {
                Err(format!("'{term}' compares a whole set with one host: write 'contains' or 'does not contain'"))
            }
            _ => Ok(()),
        }
    }

    fn check_term(&self, term @ Term { measure, test }: &Term) -> Result<(), String> {
        let kind = self.kind_of(measure);
        let fits = match test {
            Test::Changes => true,
            Test::GrowsBy(_) => kind == ValueKind::Number || kind.is_set(),
            Test::Compare(operator, Operand::Measured(other)) => {
                let topics = measure.whole_topic().zip(other.whole_topic());
                if topics.is_some_and(|(one, other)| one != other) {
                    return Err(format!("'{term}' compares two whole topics: name a partition of one"));
                }
                self.check_hosts(term, *operator, other)?;
                operator.accepts(kind, self.kind_of(other))
            }
            Test::Compare(operator, Operand::Constant(constant)) => {
                if !constant.nodes().is_empty() {
                    self.check_selector(&NodeSelector::Ids(constant.nodes()))?;
                }
                match constant {
                    Value::None => {
                        matches!(operator, Operator::Equal | Operator::Unequal) && kind.element() == Some(kind)
                    }
                    Value::Number(_) => operator.accepts(kind, ValueKind::Number),
                    Value::Host(_) => operator.accepts(kind, ValueKind::Node),
                    Value::Hosts(_) => operator.accepts(kind, ValueKind::Nodes),
                    Value::Flag(_) => operator.accepts(kind, ValueKind::Flag),
                    Value::Phase(_) => operator.accepts(kind, ValueKind::Phase),
                }
            }
        };
        if fits { Ok(()) } else { Err(format!("'{term}' can never hold, because {measure} is {}", kind.advice())) }
    }
}
