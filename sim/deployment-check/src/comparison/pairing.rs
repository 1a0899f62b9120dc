//! Pure. Finds out which clients of a deployment are which clients of its baseline.
//!
//! Names do not say so: a client may be named after its file, the baseline's files have other paths, and a profile of
//! Spring may be on one side only.

use crate::model::{Client, ClientName, ClientRole, Deployment};
use collections::{SortedMap, SortedSet};
use std::cmp::Reverse;

/// A producer or a consumer before and after a change.
#[derive(Clone, Copy)]
pub(super) struct ClientPair<'a> {
    /// The client in the baseline.
    pub old: &'a Client,
    /// The client that takes its place.
    pub new: &'a Client,
}

impl<'a> ClientPair<'a> {
    /// Returns a pair for each profile of each application that both sides have.
    pub fn between(old: &'a Deployment, new: &'a Deployment) -> Vec<Self> {
        let mut pairs = Vec::new();
        for role in [ClientRole::Producer, ClientRole::Consumer] {
            let mut before = applications(old, role);
            let mut after = applications(new, role);
            while let Some((old_index, new_index)) = most_alike(&before, &after) {
                let old = before.remove(old_index);
                let new = after.remove(new_index);
                let all: SortedSet<&[String]> = old.iter().chain(&new).map(|client| client.name.profiles()).collect();
                for profiles in all {
                    pairs.push(Self { old: with_profiles(&old, profiles), new: with_profiles(&new, profiles) });
                }
            }
        }
        pairs
    }

    /// Returns the new name, unless only the old one has the profile.
    pub fn name(self) -> &'a ClientName {
        if self.has_same_profile() || !self.new.name.profiles().is_empty() { &self.new.name } else { &self.old.name }
    }

    /// Returns whether both clients have the same active profiles.
    pub fn has_same_profile(self) -> bool {
        self.old.name.profiles() == self.new.name.profiles()
    }
}

/// Returns the clients of each application, one for each profile.
fn applications(deployment: &Deployment, role: ClientRole) -> Vec<Vec<&Client>> {
    let mut by_name: SortedMap<&str, Vec<&Client>> = SortedMap::new();
    for client in deployment.clients.iter().filter(|client| client.role == role) {
        by_name.entry(client.name.without_profiles()).or_default().push(client);
    }
    by_name.into_values().collect()
}

fn with_profiles<'a>(application: &[&'a Client], profiles: &[String]) -> &'a Client {
    application.iter().copied().find(|client| client.name.profiles() == profiles).unwrap_or(application[0])
}

/// Returns the indexes of the two applications whose paths end most alike. Among those, equal names decide.
fn most_alike(before: &[Vec<&Client>], after: &[Vec<&Client>]) -> Option<(usize, usize)> {
    let candidates = (0..before.len()).flat_map(|old| (0..after.len()).map(move |new| (old, new)));
    candidates.min_by_key(|&(old, new)| Reverse(likeness(before[old][0], after[new][0])))
}

fn likeness(old: &Client, new: &Client) -> (usize, bool) {
    (common_ending(&old.origin.file, &new.origin.file), old.name == new.name)
}

/// Counts the names with which the paths of two files end alike.
pub(super) fn common_ending(old: &str, new: &str) -> usize {
    // Git names a file of a revision `main:kafka.yaml`.
    let names = old.rsplit(['/', ':']).zip(new.rsplit(['/', ':']));
    names.take_while(|(old, new)| old == new).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::readers::{FileRole, InputFile, ReadOptions};

    fn read(paths: &[&str], text: &str) -> Deployment {
        let file =
            |path: &&str| InputFile { path: path.to_string(), text: text.into(), role: FileRole::Named, mark: None };
        crate::readers::read(&Vec::from_iter(paths.iter().map(file)), &ReadOptions::default(), &|_| None)
            .unwrap()
            .deployment
    }

    #[test]
    fn client_keeps_its_partner_when_new_file_takes_its_name() {
        let old = read(&["old/b/producer.properties"], "acks=all");
        let new = read(&["new/a/producer.properties", "new/b/producer.properties"], "acks=all");
        let [pair] = ClientPair::between(&old, &new)[..] else { panic!("one client is on both sides") };
        assert_eq!(pair.new.origin.file, "new/b/producer.properties");
    }

    #[test]
    fn profile_without_overrides_is_paired_as_its_application() {
        let base = "spring.kafka.producer.acks=1\n";
        let prod = "#---\nspring.config.activate.on-profile=prod\nspring.kafka.producer.acks=all";
        let old = read(&["application.properties"], &format!("{base}{prod}"));
        let new = read(&["application.properties"], base);

        let pairs = ClientPair::between(&old, &new);
        let pair = pairs.iter().find(|pair| pair.name().to_string() == "application (prod)").unwrap();
        assert_eq!([&pair.old.config["acks"].value, &pair.new.config["acks"].value], ["all", "1"]);
    }

    #[test]
    fn file_with_parentheses_in_its_name_is_no_profile() {
        let old = read(&["producer (old)", "producer (new)"], "acks=all");
        let new = read(&["producer (old)"], "acks=all");
        assert_eq!(ClientPair::between(&old, &new).len(), 1);
    }
}
