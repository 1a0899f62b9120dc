package gregortest

import (
	"fmt"
	"net/url"
	"strconv"
)

// Selector chooses nodes by their roles at the time of a call.
type Selector struct {
	text       string
	parameters map[string]string
}

// Nodes takes a selector as a scenario writes it, such as "1,2", "all brokers", "rack a", "active controller",
// "majority of controllers" or "follower of orders-0".
func Nodes(selector string) Selector {
	return Selector{text: selector}
}

// NodeID selects one node.
func NodeID(id int) Selector {
	return Nodes(strconv.Itoa(id))
}

// LeaderOf selects the leader of a partition.
func LeaderOf(topic string, partition int) Selector {
	return Nodes(fmt.Sprintf("leader of %s-%d", topic, partition))
}

// GroupCoordinator selects the coordinator of a group.
func GroupCoordinator(group string) Selector {
	return Selector{"group coordinator", map[string]string{"group": group}}
}

// TransactionCoordinator selects the coordinator of a transactional id.
func TransactionCoordinator(transactionalID string) Selector {
	return Selector{"transaction coordinator", map[string]string{"transactional_id": transactionalID}}
}

type nodeList struct{ Nodes []int }

// Select returns the ids of the nodes that a selector matches now.
func (k *Kafka) Select(nodes Selector) []int {
	k.t.Helper()
	var list nodeList
	k.call("GET", "/v1/nodes/"+url.PathEscape(nodes.text), nodes.parameters, nil, &list)
	return list.Nodes
}

func (k *Kafka) nodeFault(fault string, nodes Selector) []int {
	k.t.Helper()
	k.needsHeal.Store(true)
	var list nodeList
	k.call("POST", "/v1/nodes/"+url.PathEscape(nodes.text)+"/"+fault, nodes.parameters, nil, &list)
	return list.Nodes
}

// Kill sends SIGKILL to nodes, and returns their ids once their ports refuse connections.
func (k *Kafka) Kill(nodes Selector) []int {
	k.t.Helper()
	return k.nodeFault("kill", nodes)
}

// Pause sends SIGSTOP to nodes, and returns their ids.
func (k *Kafka) Pause(nodes Selector) []int {
	k.t.Helper()
	return k.nodeFault("pause", nodes)
}

// Restart shuts nodes down cleanly if they are running, starts them, and returns their ids once they serve.
func (k *Kafka) Restart(nodes Selector) []int {
	k.t.Helper()
	return k.nodeFault("restart", nodes)
}

// RollingRestart restarts nodes one at a time, each once all replicas are in sync, and returns their ids.
func (k *Kafka) RollingRestart(nodes Selector) []int {
	k.t.Helper()
	return k.nodeFault("rolling-restart", nodes)
}

// Isolate cuts nodes off from all other nodes, and returns their ids. Clients still reach them.
func (k *Kafka) Isolate(nodes Selector) []int {
	k.t.Helper()
	return k.nodeFault("isolate", nodes)
}

// ClientCut cuts the clients off from nodes, and returns their ids.
func (k *Kafka) ClientCut(nodes Selector) []int {
	k.t.Helper()
	return k.nodeFault("client-cut", nodes)
}

// AddBroker adds a broker, and returns its id once it serves. The rack may be empty. The broker stays for later tests.
func (k *Kafka) AddBroker(rack string) int {
	k.t.Helper()
	broker := struct {
		Rack string `json:"rack,omitempty"`
	}{rack}
	var list nodeList
	k.call("POST", "/v1/nodes", nil, broker, &list)
	return list.Nodes[0]
}
