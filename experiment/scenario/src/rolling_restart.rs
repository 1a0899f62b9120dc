//! Pure. A rolling restart, as an operator does it: each node in turn is shut down cleanly and started again, and the
//! next one stops only when it is back in the ISR of its partitions. Times are nanoseconds.

/// How long the operator waits for a node that has started to rejoin its ISRs.
const REJOIN_TIMEOUT_NS: u64 = 60_000_000_000;

/// A wait for a node that has lasted this long when another fault ends counts as a wait for that fault.
const STALLED_AFTER_NS: u64 = 5_000_000_000;

/// Why a rolling restart ends after [`RollAction::GiveUp`].
pub const GAVE_UP: &str = "a node did not rejoin its ISRs within 60 s, so the operator gave up";

const DELAYED: &str = "another fault held up a node's restart, so it waited for that fault to end (to restart only the \
    other nodes, name them in 'node')";

/// The state of the node whose turn it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RolledNode {
    /// It has left the cluster for good.
    Gone,
    /// Its process is not running.
    Down,
    /// It is shutting down.
    Stopping,
    /// Its process is running.
    Running,
    /// It serves again, and is in the ISR of each of its partitions that has a leader.
    Rejoined,
}

/// What the player must do to the node whose turn it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RollAction {
    /// Nothing yet.
    Wait,
    /// Request its clean shutdown.
    Stop,
    /// Report that it has stopped.
    ReportStop,
    /// Start it.
    Start,
    /// End the rolling restart with [`GAVE_UP`].
    GiveUp,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// The node has not been stopped yet, because another fault may keep it down.
    Waiting,
    Stopping,
    Down {
        until: u64,
    },
    Rejoining {
        deadline: u64,
    },
}

/// A rolling restart in progress.
#[derive(Clone, Debug)]
pub struct RollingRestart {
    nodes: Vec<i32>,
    /// The number of nodes that have been restarted.
    done: usize,
    downtime_ns: u64,
    stage: Stage,
    /// When it last told the player to do something.
    acted_at: u64,
    /// The latest node that another fault has held up.
    delayed_by: Option<i32>,
}

impl RollingRestart {
    /// Starts a rolling restart of these nodes, each of which stays down for `downtime_ms`.
    pub fn new(nodes: Vec<i32>, downtime_ms: u64) -> Self {
        Self {
            nodes,
            done: 0,
            downtime_ns: downtime_ms * 1_000_000,
            stage: Stage::Waiting,
            acted_at: 0,
            delayed_by: None,
        }
    }

    /// Returns the node whose turn it is, or `None` once all have been restarted.
    pub fn node(&self) -> Option<i32> {
        self.nodes.get(self.done).copied()
    }

    /// Returns whether it matters now whether the node has [`RolledNode::Rejoined`].
    pub fn is_rejoining(&self) -> bool {
        matches!(self.stage, Stage::Rejoining { .. })
    }

    /// Returns the time that the downtimes and the waits for the ISRs can take at most.
    pub fn longest_ns(&self) -> u64 {
        (self.downtime_ns + REJOIN_TIMEOUT_NS) * self.nodes.len() as u64
    }

    /// Takes the next step, given the state of [`Self::node`].
    pub fn advance(&mut self, now: u64, node: RolledNode) -> RollAction {
        use RolledNode::{Down, Gone, Rejoined, Running, Stopping};
        let (stage, action) = match (self.stage, node) {
            (_, Gone) | (Stage::Rejoining { .. }, Rejoined) => {
                self.done += 1;
                (Stage::Waiting, RollAction::Wait)
            }
            (Stage::Waiting, Running | Rejoined) => (Stage::Stopping, RollAction::Stop),
            (Stage::Waiting, Down | Stopping) => {
                self.delayed_by = self.node();
                (Stage::Waiting, RollAction::Wait)
            }
            (Stage::Stopping, Down | Running | Rejoined) => {
                (Stage::Down { until: now + self.downtime_ns }, RollAction::ReportStop)
            }
            (Stage::Down { until }, _) if now >= until => {
                (Stage::Rejoining { deadline: now + REJOIN_TIMEOUT_NS }, RollAction::Start)
            }
            (Stage::Rejoining { deadline }, _) if now >= deadline => (self.stage, RollAction::GiveUp),
            (Stage::Stopping | Stage::Down { .. } | Stage::Rejoining { .. }, _) => (self.stage, RollAction::Wait),
        };
        self.stage = stage;
        if action != RollAction::Wait {
            self.acted_at = now;
        }
        action
    }

    /// Notes that another fault has ended, which may have kept the node from stopping or from rejoining.
    pub fn other_fault_ended(&mut self, now: u64) {
        if matches!(self.stage, Stage::Stopping | Stage::Rejoining { .. }) && now >= self.acted_at + STALLED_AFTER_NS {
            self.delayed_by = self.node();
        }
    }

    /// Returns the result of a rolling restart that has restarted all its nodes.
    ///
    /// # Errors
    /// It has waited for another fault to end, so it did not test a restart during that fault.
    pub fn result(&self) -> Result<(), &'static str> {
        self.delayed_by.map_or(Ok(()), |_| Err(DELAYED))
    }

    /// Says how far the rolling restart has got and what it waits for, unless it is complete.
    pub fn work_left(&self) -> Option<String> {
        let id = self.node()?;
        let awaited = match self.stage {
            Stage::Waiting => format!("node {id} to be running"),
            Stage::Stopping => format!("node {id} to shut down"),
            Stage::Down { .. } => format!("the downtime of node {id} to pass"),
            Stage::Rejoining { .. } => format!("node {id} to rejoin its ISRs"),
        };
        let delay = self.delayed_by.map(|id| format!(" (another fault held up node {id})")).unwrap_or_default();
        Some(format!("after {} of {} restarts, while it waited for {awaited}{delay}", self.done, self.nodes.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::{RollAction::*, RolledNode::*, *};

    #[test]
    fn roll_stops_next_node_only_after_previous_has_rejoined() {
        let mut roll = RollingRestart::new(vec![1, 2], 2);
        let states = [Down, Running, Stopping, Down, Down, Down, Running, Rejoined, Running];
        let actions = Vec::from_iter((0..).zip(states).map(|(ms, node)| roll.advance(ms * 1_000_000, node)));
        assert_eq!(actions, [Wait, Stop, Wait, ReportStop, Wait, Start, Wait, Wait, Stop]);
        let left = "after 1 of 2 restarts, while it waited for node 2 to shut down (another fault held up node 1)";
        assert_eq!(roll.work_left().unwrap(), left);
        assert_eq!((roll.advance(0, Gone), roll.node(), roll.work_left()), (Wait, None, None));
    }

    #[test]
    fn roll_fails_when_it_has_waited_for_node_that_was_down() {
        for (first, result) in [(Down, Err(DELAYED)), (Stopping, Err(DELAYED)), (Running, Ok(()))] {
            let mut roll = RollingRestart::new(vec![1], 0);
            for node in [first, Running, Down, Down, Rejoined] {
                roll.advance(0, node);
            }
            assert_eq!((roll.node(), roll.result()), (None, result));
        }
    }

    #[test]
    fn roll_fails_when_node_has_stalled_until_another_fault_ended() {
        let fails = |states: &[RolledNode], ended_at| {
            let mut roll = RollingRestart::new(vec![1], 0);
            states.iter().for_each(|node| _ = roll.advance(7, *node));
            roll.other_fault_ended(7 + ended_at);
            roll.result().is_err()
        };
        for stalled in [&[Running, Stopping][..], &[Running, Down, Down, Running]] {
            assert!(fails(stalled, STALLED_AFTER_NS) && !fails(stalled, STALLED_AFTER_NS - 1));
        }
        assert!(!fails(&[Running, Down], STALLED_AFTER_NS), "the downtime is as written");
    }

    #[test]
    fn roll_gives_up_when_node_does_not_rejoin() {
        let mut roll = RollingRestart::new(vec![1], 0);
        assert_eq!([Running, Down, Down].map(|node| roll.advance(0, node)), [Stop, ReportStop, Start]);
        assert_eq!([REJOIN_TIMEOUT_NS - 1, REJOIN_TIMEOUT_NS].map(|now| roll.advance(now, Running)), [Wait, GiveUp]);
    }
}
