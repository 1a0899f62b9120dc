// Package gregortest gives Go tests a local Kafka-compatible cluster, and injects faults into it.
//
//	func TestFailover(t *testing.T) {
//		kafka := gregortest.New(t)
//		orders := kafka.Topic("orders")
//		service := startService(t, kafka.Brokers(), orders)
//		kafka.Kill(gregortest.LeaderOf(orders, 0))
//		// ...
//	}
//
// The first test starts the program in $GREGOR, or else gregor from $PATH. The cluster stops when the test process
// ends, even by SIGKILL. Under `gregor test -- go test ./...`, the tests use the cluster of that command.
package gregortest

import (
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Kafka is one test's use of a cluster. Its methods report errors with t.Fatal, so call them from the test's goroutine.
type Kafka struct {
	// BootstrapServers is the comma-separated list of the brokers' addresses.
	BootstrapServers string

	t         testing.TB
	http      string
	needsHeal atomic.Bool
	faults    sync.Map      // The faults that have not been removed: *Fault by id.
	earlier   []faultStatus // The faults that existed when the test began.
}

// holders maps the URL of each cluster to the name of the test that holds it.
var holders sync.Map

// New returns a cluster of three nodes. See [NewWith].
func New(t testing.TB) *Kafka {
	t.Helper()
	return NewWith(t, Options{})
}

// NewWith starts a cluster, unless an earlier test has, and holds it until the test ends. Faults affect the whole
// cluster, so other tests wait meanwhile: call t.Parallel first, not afterwards.
//
// After the test, the cluster is healed, and the test fails if one of its faults never fired. If the test has failed,
// its output names a directory with the nodes' logs.
func NewWith(t testing.TB, options Options) *Kafka {
	t.Helper()
	cluster := clusterFor(options)
	if cluster.err != nil {
		t.Fatalf("gregor: %v", cluster.err)
	}
	if holder, ok := holders.Load(cluster.HTTP); ok && strings.HasPrefix(t.Name()+"/", holder.(string)+"/") {
		t.Fatalf("gregor: %s already holds the cluster: call New once, in the test or in each subtest", holder)
	}
	lock, err := cluster.lock(t.Name())
	if err != nil {
		t.Fatalf("gregor: cannot lock the cluster: %v", err)
	}
	holders.Store(cluster.HTTP, t.Name())
	k := &Kafka{BootstrapServers: cluster.BootstrapServers, t: t, http: cluster.HTTP}
	t.Cleanup(func() {
		t.Helper()
		defer lock.Close()
		defer holders.Delete(cluster.HTTP)
		k.finish()
	})
	k.call("DELETE", "/v1/requests", nil, nil, nil)
	var list struct{ Faults []faultStatus }
	k.call("GET", "/v1/faults", nil, nil, &list)
	k.earlier = list.Faults
	return k
}

func (k *Kafka) finish() {
	k.t.Helper()
	if k.needsHeal.Load() || slices.ContainsFunc(k.Cluster().Nodes, func(n Node) bool { return n.State != "running" }) {
		if err := send(k.http, "POST", "/v1/heal", nil, nil, nil); err != nil {
			k.t.Errorf("gregor: %v", err)
		}
	}
	k.removeFaults("DELETE", "/v1/faults")
	if k.t.Failed() {
		var logs struct{ Directory string }
		k.call("POST", "/v1/logs", nil, nil, &logs)
		k.t.Logf("gregor: the cluster's logs are in %s", logs.Directory)
	}
}

func (k *Kafka) call(method, path string, parameters map[string]string, body, result any) {
	k.t.Helper()
	if err := send(k.http, method, path, parameters, body, result); err != nil {
		k.t.Fatalf("gregor: %v", err)
	}
}

// nonzero formats a parameter for which zero selects the default.
func nonzero(number int) string {
	if number == 0 {
		return ""
	}
	return strconv.Itoa(number)
}

func milliseconds(duration time.Duration) int {
	return int((duration + time.Millisecond - 1).Milliseconds())
}

// Brokers returns BootstrapServers as a list.
func (k *Kafka) Brokers() []string {
	return strings.Split(k.BootstrapServers, ",")
}

// SchemaRegistryURL returns the URL of the schema registry. With TLS or SASL, it has a user and a password.
func (k *Kafka) SchemaRegistryURL() string {
	k.t.Helper()
	address, err := os.ReadFile(k.Cluster().SchemaRegistryURLFile)
	if err != nil {
		k.t.Fatal(err)
	}
	return string(address)
}

// Cluster returns the addresses of the cluster and the present state of its nodes.
func (k *Kafka) Cluster() (cluster Cluster) {
	k.t.Helper()
	k.call("GET", "/v1/cluster", nil, nil, &cluster)
	return cluster
}

// TopicOptions describe a topic. A zero value selects the cluster's default.
type TopicOptions struct {
	Partitions        int               `json:"partitions,omitempty"`
	ReplicationFactor int               `json:"replication_factor,omitempty"`
	Configs           map[string]string `json:"configs,omitempty"`
}

// Topic creates a topic whose name is prefix with a unique suffix, waits until it has leaders, and returns the name.
func (k *Kafka) Topic(prefix string) string {
	k.t.Helper()
	return k.TopicWith(prefix, TopicOptions{})
}

// TopicWith is [Kafka.Topic] with options.
func (k *Kafka) TopicWith(prefix string, options TopicOptions) string {
	k.t.Helper()
	topic := struct {
		Name string `json:"name"`
		TopicOptions
	}{k.Group(prefix), options}
	k.call("POST", "/v1/topics", nil, topic, nil)
	return topic.Name
}

// Group returns prefix with a unique suffix, as a group id or a transactional id.
func (k *Kafka) Group(prefix string) string {
	return fmt.Sprintf("%s-%08x", prefix, rand.Uint32())
}

// Readiness is the state for which [Kafka.Ready] waits.
type Readiness struct {
	Topics  []string      // Every partition has a leader. The default is all topics.
	Groups  []string      // Each group is stable and has members.
	Members int           // Each group has at least this many members.
	NoLag   bool          // Each group has committed every record of Topics. It may then be empty.
	InSync  bool          // Every replica is in its ISR.
	Timeout time.Duration // The default is 30 seconds.
}

// Ready waits until the cluster is in a state. After a node fault, it returns when the failover is complete.
func (k *Kafka) Ready(state Readiness) {
	k.t.Helper()
	parameters := map[string]string{
		"topics":     strings.Join(state.Topics, ","),
		"groups":     strings.Join(state.Groups, ","),
		"members":    nonzero(state.Members),
		"in_sync":    strconv.FormatBool(state.InSync),
		"timeout_ms": nonzero(milliseconds(state.Timeout)),
	}
	if state.NoLag {
		parameters["lag"] = "0"
	}
	k.call("GET", "/v1/ready", parameters, nil, nil)
}

// Expire removes all members of a group, as a session timeout would, and returns their ids.
func (k *Kafka) Expire(group string) []string {
	k.t.Helper()
	return k.ExpireMember(group, "")
}

// ExpireMember is [Kafka.Expire] for the members with a member id, group.instance.id or client.id.
func (k *Kafka) ExpireMember(group, member string) []string {
	k.t.Helper()
	var expired struct{ Members []string }
	k.call("POST", "/v1/groups/"+url.PathEscape(group)+"/expire", map[string]string{"member": member}, nil, &expired)
	return expired.Members
}

// Abort aborts the open transaction of a transactional id and fences its producer, as a timeout would.
func (k *Kafka) Abort(transactionalID string) {
	k.t.Helper()
	k.call("POST", "/v1/transactions/"+url.PathEscape(transactionalID)+"/abort", nil, nil, nil)
}

// RequestFilter selects requests. An empty field matches all.
type RequestFilter struct {
	API             string // Such as "Produce".
	Topic           string
	Group           string
	ClientID        string
	TransactionalID string
	Last            int // The maximum number of requests. The default is 100.
}

// Request is a request that a client has sent.
type Request struct {
	TimeMs          int64            `json:"time_ms"` // Since the Unix epoch.
	Node            int              `json:"node"`
	API             string           `json:"api"`
	Version         int              `json:"version"`
	ClientID        string           `json:"client_id"`
	Topics          map[string][]int `json:"topics"` // The partitions of each topic.
	Groups          []string         `json:"groups"`
	TransactionalID string           `json:"transactional_id"`
	Fault           *int             `json:"fault"`  // The id of the fault that the request got.
	Errors          []string         `json:"errors"` // The errors in the response that the client got.
}

// Requests returns the latest requests of clients since the test began, oldest first.
func (k *Kafka) Requests(filter RequestFilter) []Request {
	k.t.Helper()
	parameters := map[string]string{
		"api":              filter.API,
		"topic":            filter.Topic,
		"group":            filter.Group,
		"client_id":        filter.ClientID,
		"transactional_id": filter.TransactionalID,
		"last":             nonzero(filter.Last),
	}
	var list struct{ Requests []Request }
	k.call("GET", "/v1/requests", parameters, nil, &list)
	return list.Requests
}

// Heal ends every fault, starts the nodes that are down, and waits until every replica is in its ISR.
func (k *Kafka) Heal() {
	k.t.Helper()
	k.call("POST", "/v1/heal", nil, nil, nil)
}

// Reset heals the cluster, and removes all topics, groups, offsets, faults and recorded requests. The test fails if one
// of the faults never fired.
func (k *Kafka) Reset() {
	k.t.Helper()
	k.removeFaults("POST", "/v1/reset")
}
