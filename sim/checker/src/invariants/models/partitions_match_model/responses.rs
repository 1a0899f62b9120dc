//! Pure. Compares the controller's responses about partitions with what it has committed.

use super::requests::{LeaderState, OpenRequest, PartitionAnswer, PartitionKey, RequestItem, broker_ids};
use crate::{
    invariants::{
        Ledger, Verdict,
        models::envelopes::{self, UNDECIDED},
    },
    ledger::ServedRequest,
};
use collections::SortedMap;
use metadata::image::Image;
use protocol::{
    api,
    error_code::ErrorCode,
    ids::{BrokerId, MetadataOffset, TopicId},
    internal::committed_min_isr,
    messages::{
        AlterPartitionReassignmentsRequest, AlterPartitionRequest, ElectLeadersRequest,
        ListPartitionReassignmentsRequest, alter_partition_response::PartitionData,
    },
};

type Answers = Vec<(PartitionKey, PartitionAnswer)>;

/// Returns the result for each partition, or `None` if the response does not say how the request was decided.
pub(super) fn answers(ledger: &Ledger, served: &ServedRequest, request: &OpenRequest) -> Option<Answers> {
    let head = envelopes::head(served)?;
    let mut answers = Answers::new();
    let overall = match head.api_key {
        api::ALTER_PARTITION => {
            let response = served.response::<AlterPartitionRequest>()?;
            for topic in &response.topics {
                for result in &topic.partitions {
                    let answer = PartitionAnswer { state: leader_state(result), ..bare(result.error_code) };
                    answers.push((PartitionKey::ById(TopicId(topic.topic_id), result.partition_index), answer));
                }
            }
            bare(response.error_code)
        }
        api::ELECT_LEADERS => {
            let response = envelopes::response::<ElectLeadersRequest>(served)?;
            for topic in &response.replica_election_results {
                for result in &topic.partition_result {
                    answers.push((
                        PartitionKey::ByName(topic.topic.to_string(), result.partition_id),
                        bare(result.error_code),
                    ));
                }
            }
            // Version 0 has no error code for the whole request.
            if head.api_version == 0 && answers.iter().all(|(_, answer)| UNDECIDED.contains(&answer.code)) {
                return None;
            }
            bare(response.error_code)
        }
        _ => {
            let response = envelopes::response::<AlterPartitionReassignmentsRequest>(served)?;
            for topic in &response.responses {
                for result in &topic.partitions {
                    answers.push((
                        PartitionKey::ByName(topic.name.to_string(), result.partition_index),
                        bare(result.error_code),
                    ));
                }
            }
            bare(response.error_code)
        }
    };

    // A leader can know of metadata that the controller lacks, because that was restored or has been deposed.
    let may_lack_metadata =
        ledger.metadata.is_quorum_restored() || request.first_image < ledger.metadata.image.offset();
    match overall.code {
        ErrorCode::None => Some(answers),
        ErrorCode::OffsetOutOfRange if may_lack_metadata => None,
        code if UNDECIDED.contains(&code) => None,
        _ => Some(request.items.iter().map(|item| (item.partition.clone(), overall.clone())).collect()),
    }
}

fn bare(error_code: i16) -> PartitionAnswer {
    PartitionAnswer { code: ErrorCode::from_wire(error_code), state: None }
}

fn leader_state(result: &PartitionData) -> Option<LeaderState> {
    (!result.isr.is_empty()).then(|| LeaderState {
        leader: result.leader_id.into(),
        leader_epoch: result.leader_epoch,
        partition_epoch: result.partition_epoch,
        isr: broker_ids(&result.isr),
        recovery_state: result.leader_recovery_state,
        min_isr: committed_min_isr(result),
    })
}

/// Returns the images that the controller has had during a request, latest first, unless the ledger has dropped some.
fn images_during<'a>(ledger: &'a Ledger, request: &OpenRequest) -> Option<Vec<&'a Image>> {
    let last = ledger.metadata.applied_by(request.controller, true);
    (request.first_image.0..=last.0).rev().map(|next| ledger.metadata.image_at(MetadataOffset(next))).collect()
}

pub(super) fn check_answers(ledger: &Ledger, request: &OpenRequest, mut answers: Answers) -> Verdict {
    let Some(images) = images_during(ledger, request) else { return Ok(()) };
    for item in &request.items {
        let RequestItem { partition, operation, .. } = item;
        let position = answers.iter().position(|(answered, _)| answered == partition);
        let answer = position.map(|position| answers.remove(position).1);
        let allowed = allowed_answers(ledger, request.controller, item, &images);

        let Some(answer) = answer else {
            let needs_no_election = |allowed: &PartitionAnswer| {
                matches!(allowed.code, ErrorCode::ElectionNotNeeded | ErrorCode::UnknownTopicOrPartition)
            };
            if request.elects_everywhere.is_some() && allowed.iter().any(needs_no_election) {
                continue;
            }
            return fail!(Quorum, "returned no result for {operation:?} of {partition}");
        };
        if allowed.is_empty() {
            return fail!(Quorum, "returned {answer} for {operation:?} of {partition}, without making that change");
        }
        if !allowed.contains(&answer) {
            let allowed = Vec::from_iter(allowed.iter().map(ToString::to_string)).join(", ");
            return fail!(Quorum, "returned {answer} for {operation:?} of {partition}, instead of one of {allowed}");
        }
    }
    Ok(())
}

fn allowed_answers(
    ledger: &Ledger,
    controller: BrokerId,
    item: &RequestItem,
    images: &[&Image],
) -> Vec<PartitionAnswer> {
    let mut allowed = item.committed.clone();
    if item.is_only_cause {
        return allowed;
    }
    for outcome in images.iter().flat_map(|image| item.outcomes(ledger, controller, image)) {
        if outcome.written.is_none() && !allowed.contains(&outcome.answer) {
            allowed.push(outcome.answer);
        }
    }
    allowed
}

/// All replicas, the adding ones and the removing ones, by topic name and partition index.
type Reassignments = SortedMap<(String, i32), [Vec<BrokerId>; 3]>;

/// Checks that ListPartitionReassignments returns the requested reassignments of one image.
pub(super) fn check_listing(ledger: &Ledger, served: &ServedRequest, open: &OpenRequest) -> Verdict {
    let Some(request) = envelopes::request::<ListPartitionReassignmentsRequest>(served) else { return Ok(()) };
    let response = envelopes::response::<ListPartitionReassignmentsRequest>(served);
    let response = response.filter(|response| response.error_code == 0);
    let Some((response, images)) = response.zip(images_during(ledger, open)) else { return Ok(()) };

    let mut listed = Reassignments::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            let lists = [&partition.replicas[..], &partition.adding_replicas, &partition.removing_replicas];
            listed.insert((topic.name.to_string(), partition.partition_index), lists.map(broker_ids));
        }
    }
    let ongoing: Vec<Reassignments> = images.iter().map(|image| reassignments(image, &request)).collect();
    if ongoing.contains(&listed) {
        Ok(())
    } else {
        fail!(Quorum, "listed the reassignments {listed:?}, but has had {ongoing:?}")
    }
}

fn reassignments(image: &Image, request: &ListPartitionReassignmentsRequest) -> Reassignments {
    let is_requested = |name: &str, index: i32| match &request.topics {
        Some(topics) => {
            topics.iter().any(|topic| topic.name.as_str() == name && topic.partition_indexes.contains(&index))
        }
        None => true,
    };
    let mut ongoing = Reassignments::new();
    for topic in image.topics() {
        for (index, state) in topic.partitions() {
            if state.is_reassigning() && is_requested(&topic.name, index.0) {
                let lists = [state.replicas.clone(), state.adding_replicas.clone(), state.removing_replicas.clone()];
                ongoing.insert((topic.name.to_string(), index.0), lists);
            }
        }
    }
    ongoing
}
