//! Pure. Derives the zones of Strimzi's nodes from the scheduling rules of their pods.
//!
//! `rack` only passes the zone of a pod on to Kafka. If no rule spreads the pods of a pool, Kubernetes may put them all
//! into one zone, and that is the placement to check. A cluster that says nothing about zones has none.

use super::{Pool, has_old_operator};
use crate::{
    model::{Basis, Deployment, Gap, Origin, Setting},
    readers::{nodes::at_least_three_zones, tree::Tree},
};

const REQUIRED_NODES: &str = "affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms";
const REQUIRED_APART: &str = "affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED_APART: &str = "affinity.podAntiAffinity.preferredDuringSchedulingIgnoredDuringExecution";
const HOST_LABEL: &str = "kubernetes.io/hostname";

/// What the template of a pool says about zones.
struct Rules<'a> {
    /// The only zones in which its pods may run.
    allowed: Option<Setting<Vec<&'a str>>>,
    spread: Option<Spread>,
}

#[derive(Clone)]
struct Spread {
    /// How many more pods one zone may have than another.
    skew: usize,
    is_required: bool,
    origin: Origin,
}

/// Sets the zone and the rack of each node, and states what that assumes.
pub(super) fn assign(pools: &mut [Pool<'_>], kafka: &Tree, deployment: &mut Deployment) {
    let rack = kafka.at("spec.kafka.rack").filter(|rack| rack.text_at("topologyKey") != Some(HOST_LABEL));
    let rack_label = rack.and_then(|rack| rack.text_at("topologyKey"));
    let all_rules = Vec::from_iter(pools.iter().map(|pool| Rules {
        allowed: pool.pod.and_then(|pod| allowed_zones(pod, rack_label)),
        spread: spread(pool, rack_label),
    }));
    deployment.assumptions.extend(pools.iter().flat_map(|pool| weak_rules(pool, pools)));

    let separating = pools.iter().flat_map(separating_rules);
    let topologies = Vec::from_iter(separating.map(|(rule, _)| rule.text_at("topologyKey")));
    let wants_zones = rack.is_some() || topologies.into_iter().any(|label| is_zone_label(label, rack_label));
    if !wants_zones && all_rules.iter().all(|rules| rules.allowed.is_none()) {
        if pools.iter().any(|pool| pool.nodes.len() > 1 && separating_rules(pool).is_empty()) {
            deployment.assumptions.push("Each pod has a machine of its own, although no rule requires that.".into());
        }
        return;
    }

    // In older operators, `rack` also adds a preference for different zones.
    let preference = rack.filter(|_| has_old_operator(kafka));
    let implied = preference.map(|rack| Spread { skew: 1, is_required: false, origin: rack.origin() });

    let named = all_rules.iter().flat_map(|rules| &rules.allowed).flat_map(|allowed| allowed.value.clone());
    let region = at_least_three_zones(named.collect());
    let mut spread_brokers = 0;
    let mut spread_controllers = 0;
    for (pool, rules) in pools.iter_mut().zip(all_rules) {
        let zones = match &rules.allowed {
            Some(allowed) => allowed.value.clone(),
            None => region.iter().map(String::as_str).collect(),
        };
        let pinned = rules.allowed.filter(|_| zones.len() == 1);
        let spread = rules.spread.or(implied.clone());
        if pinned.is_none() && !pool.nodes.is_empty() {
            deployment.assumptions.push(assumption(pool, spread.as_ref(), zones.len()));
        }

        for node in &mut pool.nodes {
            let placed = if node.is_controller { &mut spread_controllers } else { &mut spread_brokers };
            let zone = match (&pinned, &spread) {
                (Some(pinned), _) => Setting::stated(zones[0].to_owned(), pinned.origin.clone()),
                (None, Some(spread)) => {
                    let index = *placed / spread.skew % zones.len();
                    *placed += 1;
                    Setting::assumed(zones[index].to_owned(), &spread.origin)
                }
                (None, None) => Setting::assumed(zones[0].to_owned(), &pool.origin),
            };
            node.rack = (rack.is_some() && node.is_broker).then(|| zone.value.clone());
            node.zone = Some(zone);
        }
    }
    deployment.gaps.extend(unspread_brokers(pools));
}

/// With all brokers in one zone, a check has no zone to lose. That must not pass for surviving the loss of one.
fn unspread_brokers(pools: &[Pool<'_>]) -> Option<Gap> {
    let brokers = pools.iter().flat_map(|pool| &pool.nodes).filter(|node| node.is_broker);
    let zones = Vec::from_iter(brokers.filter_map(|node| node.zone.as_ref()));
    let assumed = zones.iter().find(|zone| zone.basis == Basis::Assumed)?;
    if zones.len() == 1 || zones.iter().any(|zone| zone.value != assumed.value) {
        return None;
    }
    Some(Gap {
        id: "zones".into(),
        value: String::new(),
        origin: assumed.origin.clone(),
        cause: "nothing keeps Kubernetes from running all brokers in one zone".into(),
        remedy: "add topologySpreadConstraints by zone to template.pod".into(),
        hides: Vec::new(),
    })
}

fn assumption(pool: &Pool<'_>, spread: Option<&Spread>, zones: usize) -> String {
    let name = pool.name;
    match spread {
        Some(Spread { is_required: true, origin, .. }) => {
            format!("The pods of {name} are spread over {zones} zones ({origin}).")
        }
        Some(Spread { origin, .. }) => {
            format!("The pods of {name} are spread over {zones} zones, although {origin} only prefers that.")
        }
        None => format!(
            "The pods of {name} share one zone, because no rule spreads them ({}): add topologySpreadConstraints.",
            pool.origin
        ),
    }
}

fn is_zone_label(label: Option<&str>, rack_label: Option<&str>) -> bool {
    label.is_some_and(|label| label.contains("zone") || Some(label) == rack_label)
}

/// A pod may run where any term matches, so every term must name its zones.
fn allowed_zones<'a>(pod: &'a Tree, rack_label: Option<&str>) -> Option<Setting<Vec<&'a str>>> {
    let names_zones =
        |rule: &&Tree| is_zone_label(rule.text_at("key"), rack_label) && rule.text_at("operator") == Some("In");
    let mut zones = Vec::new();
    let mut origin = None;
    for term in pod.items_at(REQUIRED_NODES) {
        let rule = term.items_at("matchExpressions").iter().find(names_zones)?;
        zones.extend(rule.texts_at("values"));
        origin = Some(rule.origin());
    }
    zones.sort_unstable();
    zones.dedup();
    if zones.is_empty() { None } else { Some(Setting::stated(zones, origin?)) }
}

/// Returns the rules that are meant to keep the pods of a pool apart, and whether each is required.
fn separating_rules<'a>(pool: &Pool<'a>) -> Vec<(&'a Tree, bool)> {
    let Some(pod) = pool.pod else { return Vec::new() };
    let mut rules = Vec::new();
    for constraint in pod.items_at("topologySpreadConstraints") {
        rules.push((constraint, constraint.text_at("whenUnsatisfiable") != Some("ScheduleAnyway")));
    }
    for term in pod.items_at(REQUIRED_APART) {
        rules.push((term, true));
    }
    for term in pod.items_at(PREFERRED_APART).iter().filter_map(|weighted| weighted.get("podAffinityTerm")) {
        rules.push((term, false));
    }
    rules
}

/// Returns the strictest rule that keeps the pods of a pool in different zones.
fn spread(pool: &Pool<'_>, rack_label: Option<&str>) -> Option<Spread> {
    let mut rules = separating_rules(pool);
    rules.retain(|(rule, _)| {
        is_zone_label(rule.text_at("topologyKey"), rack_label) && pool.labels.are_selected_by(rule)
    });
    let spreads = rules.into_iter().map(|(rule, is_required)| {
        let skew = rule.text_at("maxSkew").and_then(|skew| skew.parse::<usize>().ok());
        Spread { skew: skew.unwrap_or(1).max(1), is_required, origin: rule.origin() }
    });
    spreads.min_by_key(|spread| (spread.skew, !spread.is_required))
}

/// Returns a sentence for each rule of a pool that spreads its pods less than it seems to.
fn weak_rules(pool: &Pool<'_>, all: &[Pool<'_>]) -> Vec<String> {
    let has_brokers = |pool: &Pool<'_>| pool.nodes.iter().any(|node| node.is_broker);
    let mut sentences = Vec::new();
    for (rule, _) in separating_rules(pool) {
        let origin = rule.origin();
        let selected = Vec::from_iter(all.iter().filter(|other| other.labels.are_selected_by(rule)));
        let balances_all = rule.get("maxSkew").is_some() && rule.get("matchLabelKeys").is_none();
        if selected.is_empty() {
            sentences.push(format!("The selector of {origin} matches no pod of Kafka."));
        } else if balances_all && selected.iter().any(|other| has_brokers(other) != has_brokers(selected[0])) {
            sentences
                .push(format!("Brokers and controllers are each spread, although {origin} only balances their sum."));
        }
    }
    sentences
}
