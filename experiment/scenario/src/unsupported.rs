//! Pure. The faults and operations that users try and gregor does not have. The nearest name would be a wrong hint for
//! them, so the error says what gregor cannot do, and what comes closest.

/// Some phrases, and the error for a text that has all words of one of them.
type Wish = (&'static [&'static str], &'static str);

/// What may be written as a fault or as an operation.
const OF_ANY_STEP: &[Wish] = &[
    (
        &["add broker", "add brokers", "add node", "new broker", "scale out", "scale up"],
        "gregor cannot add a node during a run: raise 'brokers', give the topic an 'assignment' without the new one, \
         and write the operation 'reassign orders-0 to 1,2,4'",
    ),
    (
        &["remove broker", "remove node", "decommission", "scale in", "scale down"],
        "gregor cannot remove a node from the cluster's configuration: 'reassign' its partitions, and write the fault \
         'node-loss'",
    ),
    (
        &["certificate", "certificates", "cert", "tls", "ssl", "credentials", "password"],
        "gregor cannot expire or rotate certificates and credentials: write the fault 'client-cut' for the time in which \
         clients cannot connect",
    ),
    (&["acl", "acls"], "gregor cannot change ACLs during a run: write the fault 'client-cut' to lock clients out"),
];

const FAULTS: &[Wish] = &[
    (
        &["create topic", "delete topic"],
        "this is an operation: write operation = \"create topic orders\", or \"delete\"",
    ),
    (
        &["burst", "spike", "traffic", "load"],
        "a fault changes the rate of a producer: write fault = \"client-rate\", its 'node', and 'rate_per_s'",
    ),
    (
        &["oom", "memory", "heap", "gc"],
        "gregor cannot simulate memory: write 'pause' for a garbage collection, or 'kill' for a process that runs out",
    ),
    (
        &["zookeeper", "zk"],
        "gregor cannot simulate ZooKeeper's own servers: write 'isolate' for a broker that loses its session, or a fault \
         of \"majority of controllers\"",
    ),
];

const OPERATIONS: &[Wish] = &[
    (
        &["reset offsets", "reset offset", "reset group", "delete group", "delete offsets", "seek"],
        "gregor cannot reset or delete the offsets of a consumer group: start members with another group.id in a \
         'client-start'. For a share group, write 'reset share group workers orders-0 to 40' or 'delete share group \
         workers'",
    ),
    (&["shrink"], "neither Kafka nor gregor can remove partitions: write 'create topic' for a smaller topic"),
    (&["quota", "quotas"], "gregor cannot change a quota during a run: write 'quotas' in the workload"),
    (&["create topic"], "a step names only the topic: write 'create topic orders', and its settings in its [[topic]]"),
];

fn find(own: &'static [Wish], text: &str) -> Option<&'static str> {
    let text = text.to_lowercase();
    let words = Vec::from_iter(text.split([' ', '-', '_']));
    let has_phrase = |phrase: &&str| phrase.split(' ').all(|word| words.contains(&word));
    own.iter().chain(OF_ANY_STEP).find(|(phrases, _)| phrases.iter().any(has_phrase)).map(|(_, error)| *error)
}

/// Returns the error for an unknown fault, if its name shows what the user wants.
pub(crate) fn fault(name: &str) -> Option<&'static str> {
    find(FAULTS, name)
}

/// Returns the error for an invalid operation, if its words show what the user wants.
pub(crate) fn operation(text: &str) -> Option<&'static str> {
    find(OPERATIONS, text)
}

#[cfg(test)]
mod tests {
    use crate::Scenario;

    #[test]
    fn error_says_what_gregor_cannot_do_instead_of_the_nearest_name() {
        for (keys, expected) in [
            ("fault = 'add-broker'", "gregor cannot add a node"),
            ("operation = 'add broker 4'", "gregor cannot add a node"),
            ("fault = 'out-of-memory'", "gregor cannot simulate memory"),
            ("fault = 'traffic-burst'", "client-rate"),
            ("operation = 'reset group billing to earliest'", "gregor cannot reset"),
            ("operation = 'grow a to 1'", "neither Kafka nor gregor can remove one"),
            ("fault = 'slow-link', node = 'producer 1'", "gregor cannot impair the links of a single client"),
            ("fault = 'one-way-cat'", "did you mean 'one-way-cut'"),
        ] {
            let text = format!(
                "title = 't'\nduration = '9s'\ntopic = [{{ name = 'a', partitions = 2 }}]\n\
                 workload = [{{ kind = 'produce', topic = 'a' }}]\ntimeline = [{{ at = '1s', {keys} }}]"
            );
            let error = Scenario::parse(&text).unwrap_err().message;
            assert!(error.contains(expected), "{keys}: {error}");
        }
    }
}
