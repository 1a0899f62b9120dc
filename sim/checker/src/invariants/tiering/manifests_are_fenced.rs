//! Pure. The versions of a manifest form one chain: each follows the one that the store has, and none is of an earlier leader
//! epoch. An object is written once.

use crate::invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict};
use storage::remote::{MANIFEST_NAME, Manifest, ObjectId};

/// Compares each write to the object store with what it replaces.
pub const INVARIANT: Invariant = Invariant {
    name: "manifests_are_fenced",
    description: "a replaced leader or a late request changes no manifest, and objects never change",
    precheck_kinds: &[EventKind::Tier],
    ..Invariant::stateful::<ManifestsAreFenced>(&[])
};

#[derive(Default)]
struct ManifestsAreFenced;

impl Check for ManifestsAreFenced {
    fn precheck(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Object(event) = observed.event else { return Ok(()) };
        let (Some((tp, name)), Some(contents)) = (ledger.objects.locate(&event.key), &event.contents) else {
            return Ok(());
        };
        if ObjectId::parse(name).is_some_and(|id| ledger.objects.get(tp, id).is_some()) {
            return fail!(Partition(tp), "{tp}: object {name} is written again");
        }

        let Some(old) = ledger.objects.manifest(tp).filter(|_| name == MANIFEST_NAME) else { return Ok(()) };
        let new = Manifest::decode(contents)
            .map_err(|error| failure!(Partition(tp), "{tp}: the manifest cannot be read: {error}"))?;
        if new.leader_epoch < old.leader_epoch {
            return fail!(
                Partition(tp),
                "{tp}: leader epoch {} replaces the manifest of epoch {}",
                new.leader_epoch,
                old.leader_epoch
            );
        }
        if new.counter != old.counter + 1 {
            return fail!(
                Partition(tp),
                "{tp}: version {} of the manifest replaces version {}",
                new.counter,
                old.counter
            );
        }
        Ok(())
    }

    fn check(&mut self, _: &mut Ledger, _: &ObservedEvent<'_>) -> Verdict {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, tiers::manifest};
    use protocol::ids::LeaderEpoch;

    #[test]
    fn manifest_must_follow_its_predecessor() {
        let version = |epoch, counter| Manifest { leader_epoch: LeaderEpoch(epoch), counter, ..manifest() };
        let verdict = |next: Manifest| {
            Fixture::new(INVARIANT).tiered().write_manifest(&version(2, 5)).write_manifest(&next).verdict
        };
        assert_eq!(verdict(version(2, 6)), Ok(()));
        assert_violation(verdict(version(1, 6)), "leader epoch 1 replaces");
        assert_violation(verdict(version(2, 5)), "replaces version 5");
    }

    #[test]
    fn object_must_not_change() {
        assert_violation(Fixture::new(INVARIANT).tiered().upload(0).upload(1).verdict, "is written again");
    }
}
