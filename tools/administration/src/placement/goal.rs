//! Pure. What a command is to achieve, and the moves that lead there from a survey.

use super::{
    PlacementError, PlacementSurvey,
    plan::{self, PartitionMove, PlanScope, ReplicaAssignment},
};
use client::{BrokerId, PartitionName};
use collections::SortedSet;

/// What a command is to achieve.
pub enum PlacementGoal {
    /// The replicas of all topics are spread over the brokers that remain.
    Spread {
        /// The brokers that are to have no replicas.
        drained: SortedSet<BrokerId>,
        /// The replicas that may move.
        scope: PlanScope,
    },
    /// Each partition of a topic has this number of replicas.
    Factor(String, usize),
    /// A partition has these replicas, preferred leader first. Their number does not change.
    Replicas(PartitionName, Vec<BrokerId>),
}

impl PlacementGoal {
    /// Returns the brokers that are to have no replicas.
    pub fn drained(&self) -> SortedSet<BrokerId> {
        match self {
            Self::Spread { drained, .. } => drained.clone(),
            Self::Factor(..) | Self::Replicas(..) => SortedSet::new(),
        }
    }

    /// Returns whether the goal concerns a partition. A run neither waits for others nor elects their leaders.
    pub fn covers(&self, tp: &PartitionName) -> bool {
        match self {
            Self::Spread { .. } => true,
            Self::Factor(topic, _) => **topic == *tp.topic,
            Self::Replicas(only, _) => only == tp,
        }
    }
}

impl PlacementSurvey {
    /// Plans the moves that remain after the reassignments in progress.
    ///
    /// # Errors
    /// The goal is invalid, or a reassignment would have to wait for a broker that is down.
    pub fn plan(&self, goal: &PlacementGoal) -> Result<Vec<PartitionMove>, PlacementError> {
        let moves = match goal {
            PlacementGoal::Spread { drained, scope } => return self.plan_spread(drained, *scope),
            PlacementGoal::Factor(topic, factor) => self.plan_factor(topic, *factor)?,
            PlacementGoal::Replicas(tp, replicas) => self.plan_replicas(tp, replicas)?,
        };
        match moves.iter().find(|change| self.running.contains_key(&change.tp)) {
            Some(change) => Err(PlacementError::AlreadyMoving(change.tp.clone())),
            None => Ok(moves),
        }
    }

    fn takes_replicas(&self, id: BrokerId) -> bool {
        self.is_live(id) && !self.cordoned.contains(&id)
    }

    /// The controller rejects a reassignment even if it only keeps a replica on a cordoned broker.
    fn check_uncordoned(
        &self,
        assignment: &ReplicaAssignment,
        drained: &SortedSet<BrokerId>,
    ) -> Result<(), PlacementError> {
        let stuck = assignment.values().flatten().find(|id| self.cordoned.contains(*id) && !drained.contains(*id));
        stuck.map_or(Ok(()), |id| Err(PlacementError::Cordoned(*id)))
    }

    fn plan_spread(
        &self,
        drained: &SortedSet<BrokerId>,
        scope: PlanScope,
    ) -> Result<Vec<PartitionMove>, PlacementError> {
        let mut replicas = self.assignment.values().flatten();
        if let Some(id) = replicas.find(|id| !self.is_live(**id) && !drained.contains(*id)) {
            let drain = drained.iter().chain([id]).copied().collect();
            return Err(PlacementError::BrokerDown { id: *id, replicas: self.replicas_on(*id), drain });
        }
        self.check_uncordoned(&self.assignment, drained)?;
        let remaining = self.brokers.iter().filter(|(id, _)| self.takes_replicas(**id) && !drained.contains(*id));
        let racks = remaining.map(|(id, broker)| (*id, broker.rack.clone())).collect();
        Ok(plan::plan(&racks, &self.assignment, scope)?)
    }

    fn plan_factor(&self, topic: &str, factor: usize) -> Result<Vec<PartitionMove>, PlacementError> {
        let of_topic = self.assignment.iter().filter(|(tp, _)| *tp.topic == *topic);
        let assignment: ReplicaAssignment = of_topic.map(|(tp, replicas)| (tp.clone(), replicas.clone())).collect();
        if assignment.is_empty() {
            return Err(PlacementError::Missing(format!("topic {topic}")));
        }
        self.check_uncordoned(&assignment, &SortedSet::new())?;
        let live = self.brokers.values().filter(|broker| self.takes_replicas(broker.broker_id));
        let mut brokers: Vec<_> = live.map(|broker| (broker.broker_id, broker.rack.as_deref())).collect();
        brokers.sort_by_cached_key(|(id, _)| self.replicas_on(*id));
        plan::resize(&brokers, &assignment, |tp, id| self.partitions[tp].1.isr.contains(&id), factor)
    }

    fn plan_replicas(&self, tp: &PartitionName, to: &[BrokerId]) -> Result<Vec<PartitionMove>, PlacementError> {
        let from = self.assignment.get(tp).ok_or_else(|| PlacementError::Missing(format!("partition {tp}")))?;
        if from == to {
            return Ok(Vec::new());
        }
        if to.len() != from.len() || SortedSet::from_iter(to).len() != from.len() {
            return Err(PlacementError::WrongReplicaCount { tp: tp.clone(), factor: from.len() });
        }
        if let Some(id) = to.iter().copied().find(|id| !self.is_live(*id)) {
            self.require_broker(id)?;
            return Err(PlacementError::TargetDown(id));
        }
        Ok(vec![PartitionMove { tp: tp.clone(), from: from.clone(), to: to.to_vec() }])
    }
}
