//! Pure. Chooses among the controllers that claim to lead the quorum.
//!
//! A deposed leader keeps its claim until it notices that it has lost its majority, and may be the first to respond.
//! The highest term therefore wins. A claim of an older term than the broker has seen is still used if no better one
//! arrives, because a quorum that was restored from a backup repeats terms.

/// The claims of one round of queries. `T` is the connection to a claimant.
pub(super) struct LeaderClaims<T> {
    term_max: u64,
    best: Option<(u64, T)>,
}

impl<T> LeaderClaims<T> {
    /// Starts a round. `known_term` is that of the last active controller that the broker has found.
    pub(super) fn new(known_term: u64) -> Self {
        Self { term_max: known_term, best: None }
    }

    /// Records the term of a controller's response, and its claim if it names itself as the leader.
    pub(super) fn on_response(&mut self, term: u64, claim: Option<T>) {
        self.term_max = self.term_max.max(term);
        if let Some(claim) = claim.filter(|_| self.best.as_ref().is_none_or(|(best, _)| *best < term)) {
            self.best = Some((term, claim));
        }
    }

    /// Returns whether any controller has claimed to lead.
    pub(super) fn has_claim(&self) -> bool {
        self.best.is_some()
    }

    /// Returns whether a claim has the highest known term, so that the broker need not wait for other responses.
    pub(super) fn is_decided(&self) -> bool {
        self.best.as_ref().is_some_and(|(term, _)| *term == self.term_max)
    }

    /// Returns the claim of the highest term, with that term.
    pub(super) fn into_best(self) -> Option<(u64, T)> {
        self.best
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_claim_does_not_win_when_broker_or_other_controller_knows_later_term() {
        for (known_term, follower_term) in [(4, 3), (3, 4)] {
            let mut claims = LeaderClaims::new(known_term);
            claims.on_response(follower_term, None);
            claims.on_response(3, Some("deposed"));
            assert!(!claims.is_decided());
            claims.on_response(4, Some("elected"));
            assert!(claims.is_decided());
            assert_eq!(claims.into_best(), Some((4, "elected")));
        }
    }

    #[test]
    fn highest_claim_wins_when_restored_quorum_has_only_older_terms() {
        let mut claims = LeaderClaims::new(9);
        claims.on_response(2, None);
        assert!(!claims.has_claim());
        claims.on_response(2, Some("elected"));
        claims.on_response(1, Some("deposed"));
        assert_eq!(claims.into_best(), Some((2, "elected")));
    }
}
