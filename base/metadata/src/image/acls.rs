//! Pure. The cluster's ACLs, indexed so that the cost of authorizing a request does not grow with their number.

use collections::SortedMap;
use imbl::{OrdMap, OrdSet};
use instrumentation::mutant;
use protocol::acl::{AclBinding, AclFilter, PatternType, ResourceType, WILDCARD, WILDCARD_PRINCIPAL};
use std::{ops::Bound, sync::Arc};

/// All ACLs, by resource pattern and then by principal. No map has an empty entry.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AclImage {
    patterns: SortedMap<(ResourceType, PatternType), OrdMap<String, PatternAcls>>,
    /// Each principal, with the type and the name of each topic pattern that has an ACL for it.
    topic_patterns: OrdSet<(String, PatternType, String)>,
    count: usize,
}

/// The ACLs of one resource pattern. Those of each principal are sorted.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PatternAcls(OrdMap<String, Arc<Vec<AclBinding>>>);

impl PatternAcls {
    /// Returns the ACLs that name `principal` or the wildcard principal.
    pub fn for_principal<'a>(&'a self, principal: &str) -> impl Iterator<Item = &'a AclBinding> + use<'a> {
        [self.0.get(principal), self.0.get(WILDCARD_PRINCIPAL)].into_iter().flatten().flat_map(|acls| acls.iter())
    }

    fn iter(&self) -> impl Iterator<Item = &AclBinding> {
        self.0.values().flat_map(|acls| acls.iter())
    }
}

impl AclImage {
    /// Returns the number of ACLs.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Returns whether there is no ACL.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns all ACLs, in sorted order.
    pub fn iter(&self) -> impl Iterator<Item = &AclBinding> {
        self.patterns.values().flat_map(OrdMap::values).flat_map(PatternAcls::iter)
    }

    /// Returns whether exactly this ACL exists.
    pub fn contains(&self, acl: &AclBinding) -> bool {
        let pattern = self.pattern(acl.resource_type, acl.pattern_type, &acl.resource_name);
        pattern.and_then(|acls| acls.0.get(&acl.principal)).is_some_and(|acls| acls.binary_search(acl).is_ok())
    }

    /// Returns the ACLs that `filter` selects, in sorted order, and the number of ACLs that were compared with it.
    pub fn select(&self, filter: &AclFilter) -> (Vec<&AclBinding>, usize) {
        let mut selected = Vec::new();
        let mut compared = 0;
        let name = filter.resource_name.as_deref().filter(|_| !filter.matches_patterns);
        let bound = name.map_or(Bound::Unbounded, Bound::Included);
        for by_name in self.patterns.values() {
            for acl in by_name.range::<_, str>((bound, bound)).flat_map(|(_, acls)| acls.iter()) {
                compared += 1;
                if filter.matches(acl) {
                    selected.push(acl);
                }
            }
        }
        (selected, compared)
    }

    /// Returns the patterns that apply to a resource: its name, the wildcard, and each prefix of its name.
    pub fn applying_to<'a>(&'a self, kind: ResourceType, name: &str) -> impl Iterator<Item = &'a PatternAcls> {
        let literal = [name, WILDCARD].map(|name| self.pattern(kind, PatternType::Literal, name));
        let prefixes = self.patterns.get(&(kind, PatternType::Prefixed));
        let mut rest = name;
        // The greatest key up to `rest` is either a prefix of it, or shares more with it than any prefix does.
        let prefixed = std::iter::from_fn(move || {
            while !rest.is_empty() {
                let (key, acls) = prefixes?.get_prev(rest)?;
                if rest.starts_with(key.as_str()) {
                    rest = &rest[..key.char_indices().next_back().map_or(0, |(at, _)| at)];
                    return Some(acls);
                }
                let common = rest.chars().zip(key.chars()).take_while(|(one, other)| one == other);
                rest = &rest[..common.map(|(character, _)| character.len_utf8()).sum()];
            }
            None
        });
        literal.into_iter().flatten().chain(prefixed)
    }

    /// Returns the ACLs on topics that name `principal` or the wildcard principal.
    pub fn topic_acls_for<'a>(&'a self, principal: &str) -> impl Iterator<Item = &'a AclBinding> + use<'a> {
        let patterns = self.topic_patterns_of(principal).chain(self.topic_patterns_of(WILDCARD_PRINCIPAL));
        patterns.flat_map(move |(principal, pattern_type, name)| {
            let pattern = self.pattern(ResourceType::Topic, *pattern_type, name).expect("the pattern has an ACL");
            pattern.0[principal].iter()
        })
    }

    fn topic_patterns_of<'a>(
        &'a self,
        principal: &str,
    ) -> impl Iterator<Item = &'a (String, PatternType, String)> + use<'a> {
        let principal = principal.to_owned();
        let first = (principal.clone(), PatternType::Literal, String::new());
        self.topic_patterns.range(first..).take_while(move |(other, _, _)| *other == principal)
    }

    fn pattern(&self, kind: ResourceType, pattern_type: PatternType, name: &str) -> Option<&PatternAcls> {
        self.patterns.get(&(kind, pattern_type))?.get(name)
    }

    pub(crate) fn insert(&mut self, acl: AclBinding) {
        if acl.resource_type == ResourceType::Topic {
            self.topic_patterns.insert(topic_pattern(&acl));
        }
        let by_name = self.patterns.entry((acl.resource_type, acl.pattern_type)).or_default();
        let by_principal = &mut by_name.entry(acl.resource_name.clone()).or_default().0;
        let acls = Arc::make_mut(by_principal.entry(acl.principal.clone()).or_default());
        if let Err(at) = acls.binary_search(&acl) {
            acls.insert(at, acl);
            self.count += 1;
        }
    }

    #[mutant(
        "deleted-acl-stays",
        acls.binary_search(acl) => if acls.len() == 1 { Err(0) } else { acls.binary_search(acl) }
    )]
    pub(crate) fn remove(&mut self, acl: &AclBinding) {
        let key = (acl.resource_type, acl.pattern_type);
        let Some(by_name) = self.patterns.get_mut(&key) else { return };
        let Some(PatternAcls(by_principal)) = by_name.get_mut(&acl.resource_name) else { return };
        let Some(acls) = by_principal.get_mut(&acl.principal).map(Arc::make_mut) else { return };
        let Ok(at) = acls.binary_search(acl) else { return };
        acls.remove(at);
        self.count -= 1;
        if acls.is_empty() {
            by_principal.remove(&acl.principal);
            if acl.resource_type == ResourceType::Topic {
                self.topic_patterns.remove(&topic_pattern(acl));
            }
        }
        if by_principal.is_empty() {
            by_name.remove(&acl.resource_name);
        }
        if by_name.is_empty() {
            self.patterns.remove(&key);
        }
    }
}

fn topic_pattern(acl: &AclBinding) -> (String, PatternType, String) {
    (acl.principal.clone(), acl.pattern_type, acl.resource_name.clone())
}

impl FromIterator<AclBinding> for AclImage {
    fn from_iter<I: IntoIterator<Item = AclBinding>>(acls: I) -> Self {
        let mut image = Self::default();
        for acl in acls {
            image.insert(acl);
        }
        image
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::btree_set, prelude::*};

    fn acl((is_prefixed, name): &(bool, String)) -> AclBinding {
        AclBinding::from_wire([2, 3 + i8::from(*is_prefixed), 3, 3], [name, "User:a", "*"]).unwrap()
    }

    #[test]
    fn topic_acls_of_principal_are_found_without_patterns_of_others() {
        let of_user = |user: &str, topic: &str| AclBinding::from_wire([2, 3, 3, 3], [topic, user, "*"]).unwrap();
        let others = (0..1_000).map(|number| of_user(&format!("User:{number}"), &format!("t{number}")));
        let own = of_user("User:5", "t5");
        let shared = of_user(WILDCARD_PRINCIPAL, "t7");
        let mut image: AclImage = others.chain([shared.clone()]).collect();
        assert_eq!(image.topic_patterns_of("User:5").count(), 1);
        assert_eq!(image.topic_acls_for("User:5").collect::<Vec<_>>(), [&own, &shared]);

        image.remove(&own);
        assert_eq!(image.topic_patterns_of("User:5").count(), 0);
    }

    proptest! {
        #[test]
        fn index_finds_same_acls_as_scan(patterns in btree_set(any::<bool>().prop_flat_map(|prefixed| {
            "[abéè*]{1,3}".prop_map(move |name| (prefixed, name))
        }), 0..30), name in "[abéè]{0,4}") {
            let mut image: AclImage = patterns.iter().map(acl).collect();
            let resource_name = Some(name.clone());
            let filter = AclFilter { matches_patterns: true, resource_name, ..AclFilter::default() };
            let mut found: Vec<_> = image.applying_to(ResourceType::Topic, &name).flat_map(PatternAcls::iter).collect();
            found.sort();
            prop_assert_eq!(found, image.iter().filter(|acl| filter.matches(acl)).collect::<Vec<_>>());
            let filter = AclFilter { matches_patterns: false, ..filter };
            let matching: Vec<_> = image.iter().filter(|acl| filter.matches(acl)).collect();
            prop_assert_eq!(image.select(&filter).0, matching);
            prop_assert_eq!(image.applying_to(ResourceType::Group, &name).count(), 0);

            patterns.iter().for_each(|pattern| image.remove(&acl(pattern)));
            prop_assert_eq!(image, AclImage::default());
        }
    }
}
