"""The differential test: sends the same requests to gregor and to Apache Kafka, and compares the responses.

From the bottom: `codec` and `batches` read and write the wire format, and `cluster` runs two brokers of either kind.
`normalization` removes ids, times and placement from a response, and `comparison` finds the fields that still differ
and looks them up in `differences.toml`. `pair` does all that for one request. `sequence` draws random requests from
`topics`, `configs`, `producers`, `fetches`, `access`, `groups` and the two kinds of members, and `coverage` counts what
they reach. `waits`, `examples` and `nodes` are each a set of fixed requests, written with the steps of `script`;
`share_groups` and `share_delivery` also use those of `share_steps`.
"""
