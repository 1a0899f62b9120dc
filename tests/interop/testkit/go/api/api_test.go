// Package api calls every function of the Go library.
package api

import (
	"errors"
	"reflect"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"gregor/gregortest"
)

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func connect(t *testing.T, kafka *gregortest.Kafka, options ...kgo.Opt) *kgo.Client {
	options = append(options, kgo.SeedBrokers(kafka.Brokers()...), kgo.MetadataMinAge(50*time.Millisecond))
	client, err := kgo.NewClient(append(options, kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	equal(t, err, nil)
	t.Cleanup(client.Close)
	return client
}

func produce(t *testing.T, client *kgo.Client, topic string, partition int32) error {
	return client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Partition: partition}).FirstErr()
}

func state(kafka *gregortest.Kafka, id int) string {
	return kafka.Cluster().Nodes[id-1].State
}

func TestRequestFaults(t *testing.T) {
	kafka := gregortest.New(t)
	topic := kafka.TopicWith("orders", gregortest.TopicOptions{
		Partitions: 2, ReplicationFactor: 3, Configs: map[string]string{"retention.ms": "3600000"},
	})
	client := connect(t, kafka, kgo.ClientID("shop & co"), kgo.DisableIdempotentWrite())
	rejection := kafka.Inject(gregortest.RequestFault{
		API: "Produce", Topic: topic, Partition: new(0), ClientID: "shop & co", Error: "INVALID_RECORD", Skip: 1,
		Times: gregortest.Always,
	})
	equal(t, produce(t, client, topic, 0), nil)
	equal(t, produce(t, client, topic, 1), nil)
	equal(t, rejection.Fired(), 0)
	for range 2 {
		equal(t, errors.Is(produce(t, client, topic, 0), kerr.InvalidRecord), true)
	}
	rejection.WaitFor(2, time.Minute)
	equal(t, rejection.Remove(), 2)
	equal(t, rejection.Fired(), 2)
	requests := kafka.Requests(gregortest.RequestFilter{API: "Produce", Topic: topic, ClientID: "shop & co", Last: 1})
	equal(t, len(requests), 1)
	equal(t, requests[0].Topics, map[string][]int{topic: {0}})
	equal(t, requests[0].Fault, &rejection.ID)
	equal(t, requests[0].Errors, []string{"INVALID_RECORD"})

	kafka.Inject(gregortest.RequestFault{API: "Produce", Topic: topic, Action: gregortest.Close, When: gregortest.After})
	equal(t, produce(t, client, topic, 0), nil)
	delay := kafka.Inject(gregortest.RequestFault{API: "Produce", Action: gregortest.Delay, Duration: time.Millisecond})
	equal(t, produce(t, client, topic, 0), nil)
	delay.Wait()
	equal(t, kafka.Inject(gregortest.RequestFault{API: "Produce", Action: gregortest.Drop}).Remove(), 0)

	kafka.Reset()
	equal(t, delay.Fired(), 1)
	equal(t, len(kafka.Requests(gregortest.RequestFilter{API: "Produce"})), 0)
}

func TestNodeFaults(t *testing.T) {
	t.Run("each has its effect", func(t *testing.T) {
		kafka := gregortest.New(t)
		topic := kafka.Topic("orders")
		leader := kafka.Select(gregortest.LeaderOf(topic, 0))
		equal(t, kafka.Kill(gregortest.LeaderOf(topic, 0)), leader)
		equal(t, state(kafka, leader[0]), "down")
		kafka.Ready(gregortest.Readiness{Topics: []string{topic}})
		equal(t, kafka.Select(gregortest.LeaderOf(topic, 0))[0] != leader[0], true)
		equal(t, kafka.Restart(gregortest.NodeID(leader[0])), leader)
		kafka.Ready(gregortest.Readiness{InSync: true, Timeout: time.Minute})
		for want, fault := range map[string]func(gregortest.Selector) []int{
			"paused": kafka.Pause, "isolated": kafka.Isolate, "cut-from-clients": kafka.ClientCut,
		} {
			equal(t, fault(gregortest.NodeID(2)), []int{2})
			equal(t, state(kafka, 2), want)
			kafka.Heal()
			equal(t, state(kafka, 2), "running")
		}
		equal(t, kafka.RollingRestart(gregortest.Nodes("1,2")), []int{1, 2})
		kafka.Kill(gregortest.NodeID(3))
	})
	t.Run("the next test has all nodes", func(t *testing.T) {
		equal(t, state(gregortest.New(t), 3), "running")
	})
}

func TestGroups(t *testing.T) {
	kafka := gregortest.New(t)
	topic, group := kafka.Topic("orders"), kafka.Group("billing/eu")
	client := connect(t, kafka, kgo.ClientID("first"), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic),
		kgo.HeartbeatInterval(100*time.Millisecond))
	equal(t, produce(t, client, topic, 0), nil)
	equal(t, client.CommitRecords(t.Context(), client.PollFetches(t.Context()).Records()...), nil)
	kafka.Ready(gregortest.Readiness{Topics: []string{topic}, Groups: []string{group}, NoLag: true})
	coordinator := kafka.Requests(gregortest.RequestFilter{API: "OffsetCommit", Group: group})[0].Node
	equal(t, kafka.Select(gregortest.GroupCoordinator(group)), []int{coordinator})
	member, _ := client.GroupMetadata()
	equal(t, kafka.ExpireMember(group, "first"), []string{member})
	kafka.Ready(gregortest.Readiness{Groups: []string{group}, Members: 1})
	equal(t, len(kafka.Expire(group)), 1)
}

func TestTransactions(t *testing.T) {
	kafka := gregortest.New(t)
	topic, id := kafka.Topic("orders"), kafka.Group("import")
	equal(t, len(kafka.Requests(gregortest.RequestFilter{API: "Produce"})), 0)
	fault := gregortest.RequestFault{API: "Produce", TransactionalID: id, Action: gregortest.Delay, Duration: 1}
	kafka.Inject(fault)
	fault.TransactionalID = "other"
	other := kafka.Inject(fault)
	client := connect(t, kafka, kgo.TransactionalID(id))
	equal(t, client.BeginTransaction(), nil)
	equal(t, produce(t, client, topic, 0), nil)
	equal(t, len(kafka.Select(gregortest.TransactionCoordinator(id))), 1)
	equal(t, produce(t, client, topic, 0), nil)
	equal(t, other.Remove(), 0)
	equal(t, kafka.Requests(gregortest.RequestFilter{TransactionalID: id})[0].TransactionalID, id)
	kafka.Abort(id)
	equal(t, client.EndTransaction(t.Context(), kgo.TryCommit) != nil, true)
}

func TestOptions(t *testing.T) {
	kafka := gregortest.NewWith(t, gregortest.Options{
		Nodes: 1, Racks: []string{"a"}, Properties: map[string]string{"num.partitions": "7"}, TLS: true, SASL: "scram",
		AdvertisedHost: "127.0.0.2",
	})
	cluster := kafka.Cluster()
	equal(t, cluster.Environment["KAFKA_BOOTSTRAP_SERVERS"], kafka.BootstrapServers)
	equal(t, kafka.SchemaRegistryURL()[:14], "http://gregor:")
	equal(t, cluster.Environment["ADVERTISED_BOOTSTRAP_SERVERS"][:10], "127.0.0.2:")
	equal(t, cluster.ClientProperties != "" && cluster.LibrdkafkaProperties != "", true)
	equal(t, kafka.Select(gregortest.LeaderOf(kafka.Topic("orders"), 6)), kafka.Select(gregortest.Nodes("rack a")))
	added := kafka.AddBroker("b")
	equal(t, kafka.Select(gregortest.Nodes("rack b")), []int{added})
}

func TestParallelTestsTakeTurns(t *testing.T) {
	var holders atomic.Int32
	for number := range 4 {
		t.Run(strconv.Itoa(number), func(t *testing.T) {
			t.Parallel()
			kafka := gregortest.New(t)
			defer holders.Add(-1)
			equal(t, holders.Add(1), 1)
			kafka.Topic("orders")
		})
	}
}
