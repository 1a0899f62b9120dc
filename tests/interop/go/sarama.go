package main

import (
	"context"
	"time"

	"github.com/IBM/sarama"
)

type saramaClient struct{ boot []string }

var saramaCodecs = map[string]sarama.CompressionCodec{
	"none": sarama.CompressionNone, "gzip": sarama.CompressionGZIP, "snappy": sarama.CompressionSnappy,
	"lz4": sarama.CompressionLZ4, "zstd": sarama.CompressionZSTD,
}

func (s saramaClient) codecs() []string { return []string{"none", "gzip", "snappy", "lz4", "zstd"} }

func (s saramaClient) config() *sarama.Config {
	config := sarama.NewConfig()
	config.Version = sarama.MaxVersion
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Idempotent = true
	config.Net.MaxOpenRequests = 1
	config.Producer.Return.Successes = true
	config.Producer.Flush.Frequency = 5 * time.Millisecond
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Consumer.Return.Errors = true
	return config
}

func saramaMessage(topic string, want record) *sarama.ProducerMessage {
	one := &sarama.ProducerMessage{Topic: topic, Partition: int32(want.partition), Timestamp: want.timestamp}
	if want.key != nil {
		one.Key = sarama.ByteEncoder(want.key)
	}
	if want.value != nil {
		one.Value = sarama.ByteEncoder(want.value)
	}
	for _, header := range want.headers {
		one.Headers = append(one.Headers, sarama.RecordHeader{Key: []byte(header.name), Value: header.value})
	}
	return one
}

func (s saramaClient) write(topic, codec string, count int) error {
	config := s.config()
	config.Producer.Compression = saramaCodecs[codec]
	producer, err := sarama.NewAsyncProducer(s.boot, config)
	if err != nil {
		return err
	}
	go func() {
		for number := range count {
			producer.Input() <- saramaMessage(topic, expected(number))
		}
	}()
	for range count {
		select {
		case <-producer.Successes():
		case failed := <-producer.Errors():
			return failed
		}
	}
	return producer.Close()
}

func (s saramaClient) read(topic string, count int) error {
	consumer, err := sarama.NewConsumer(s.boot, s.config())
	if err != nil {
		return err
	}
	defer consumer.Close()
	deadline := time.After(time.Minute)
	seen := checker{topic: topic}
	for partition := range partitions {
		assigned, err := consumer.ConsumePartition(topic, int32(partition), 0)
		if err != nil {
			return err
		}
		defer assigned.Close()
		for offset := partition; offset < count; offset += partitions {
			select {
			case <-deadline:
				return seen.complete(count)
			case failed := <-assigned.Errors():
				return failed
			case one := <-assigned.Messages():
				got := record{int(one.Partition), one.Offset, one.Key, one.Value, nil, one.Timestamp}
				for _, each := range one.Headers {
					got.headers = append(got.headers, header{string(each.Key), each.Value})
				}
				if err := seen.verify(got); err != nil {
					return err
				}
			}
		}
	}
	return seen.complete(count)
}

type saramaAdmin struct {
	saramaClient
	client sarama.ClusterAdmin
	topic  string
}

func (s saramaClient) admin(topic string) []check {
	client, err := sarama.NewClusterAdmin(s.boot, s.config())
	if err != nil {
		panic(err)
	}
	a := saramaAdmin{s, client, topic}
	return []check{
		{"create topic, list topics", a.create},
		{"describe topics", a.describe},
		{"incremental alter configs, describe configs", a.incrementalAlter},
		{"alter configs", a.alter},
		{"create partitions", a.createPartitions},
		{"produce to the topic", func() error { return s.write(topic, "none", 60) }},
		{"list offsets", func() error { return a.offset(sarama.OffsetNewest, 20) }},
		{"list offsets by timestamp", func() error { return a.offset(expected(9).timestamp.UnixMilli(), 3) }},
		{"delete records", a.deleteRecords},
		{"describe cluster", a.cluster},
		{"describe log dirs", a.logDirs},
		{"elect leaders", a.elect},
		{"alter and list partition reassignments", a.reassign},
		{"delete topic", a.delete},
	}
}

func (a saramaAdmin) create() error {
	unlimited := "-1"
	detail := &sarama.TopicDetail{NumPartitions: 3, ReplicationFactor: 3, ConfigEntries: map[string]*string{"retention.ms": &unlimited}}
	if err := a.client.CreateTopic(a.topic, detail, false); err != nil {
		return err
	}
	return waitUntil(func() (bool, error) {
		listed, err := a.client.ListTopics()
		return listed[a.topic].NumPartitions == 3, err
	})
}

func (a saramaAdmin) described() (*sarama.TopicMetadata, error) {
	response, err := a.client.DescribeTopics([]string{a.topic})
	if err != nil {
		return nil, err
	}
	if response[0].Err != sarama.ErrNoError {
		return nil, response[0].Err
	}
	return response[0], nil
}

func (a saramaAdmin) describe() error {
	response, err := a.described()
	if err != nil {
		return err
	}
	return expectEqual(len(response.Partitions), 3)
}

func (a saramaAdmin) hasRetention(want string) error {
	return waitUntil(func() (bool, error) {
		response, err := a.client.DescribeConfig(sarama.ConfigResource{Type: sarama.TopicResource, Name: a.topic})
		for _, entry := range response {
			if entry.Name == "retention.ms" {
				return entry.Value == want, err
			}
		}
		return false, err
	})
}

func (a saramaAdmin) incrementalAlter() error {
	value := "86400000"
	set := map[string]sarama.IncrementalAlterConfigsEntry{"retention.ms": {Operation: sarama.IncrementalAlterConfigsOperationSet, Value: &value}}
	if err := a.client.IncrementalAlterConfig(sarama.TopicResource, a.topic, set, false); err != nil {
		return err
	}
	return a.hasRetention(value)
}

func (a saramaAdmin) alter() error {
	value := "7200000"
	if err := a.client.AlterConfig(sarama.TopicResource, a.topic, map[string]*string{"retention.ms": &value}, false); err != nil {
		return err
	}
	return a.hasRetention(value)
}

func (a saramaAdmin) createPartitions() error {
	if err := a.client.CreatePartitions(a.topic, 5, nil, false); err != nil {
		return err
	}
	return waitUntil(func() (bool, error) {
		response, err := a.described()
		return err == nil && len(response.Partitions) == 5, err
	})
}

func (a saramaAdmin) offset(at, want int64) error {
	response, err := a.client.ListOffsets(map[string]map[int32]int64{a.topic: {0: at}}, nil)
	if err != nil {
		return err
	}
	if one := response[a.topic][0]; one.Err != nil && one.Err != sarama.ErrNoError {
		return one.Err
	}
	return expectEqual(response[a.topic][0].Offset, want)
}

func (a saramaAdmin) deleteRecords() error {
	if err := a.client.DeleteRecords(a.topic, map[int32]int64{0: 7}); err != nil {
		return err
	}
	return a.offset(sarama.OffsetOldest, 7)
}

func (a saramaAdmin) cluster() error {
	brokers, _, err := a.client.DescribeCluster()
	if err != nil {
		return err
	}
	return expectEqual(len(brokers), 3)
}

func (a saramaAdmin) logDirs() error {
	response, err := a.client.DescribeLogDirs([]int32{1, 2, 3})
	if err != nil {
		return err
	}
	topics := 0
	for _, dirs := range response {
		for _, topic := range dirs[0].Topics {
			if topic.Topic == a.topic {
				topics++
			}
		}
	}
	return expectEqual(topics, 3)
}

func (a saramaAdmin) elect() error {
	_, err := a.client.ElectLeaders(sarama.PreferredElection, map[string][]int32{a.topic: {0}})
	return err
}

func (a saramaAdmin) reassign() error {
	assignment := [][]int32{{3, 1}, {1, 2}, {2, 3}, {3, 1}, {1, 2}}
	if err := a.client.AlterPartitionReassignments(a.topic, assignment); err != nil {
		return err
	}
	return waitUntil(func() (bool, error) {
		ongoing, err := a.client.ListPartitionReassignments(a.topic, []int32{0, 1, 2, 3, 4})
		if err != nil || len(ongoing) > 0 {
			return false, err
		}
		response, err := a.described()
		return err == nil && len(response.Partitions[0].Replicas) == 2, err
	})
}

func (a saramaAdmin) delete() error {
	if err := a.client.DeleteTopic(a.topic); err != nil {
		return err
	}
	return waitUntil(func() (bool, error) {
		listed, err := a.client.ListTopics()
		_, exists := listed[a.topic]
		return !exists, err
	})
}

// printingHandler is a ConsumerGroupHandler that prints each record and marks it for commit.
type printingHandler struct{}

func (printingHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (printingHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }
func (printingHandler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for {
		select {
		case one, open := <-claim.Messages():
			if !open {
				return nil
			}
			printRecord(one.Partition, one.Offset, one.Value)
			session.MarkMessage(one, "")
		case <-session.Context().Done():
			return nil
		}
	}
}

func (s saramaClient) member(ctx context.Context, topic, group string) error {
	config := s.config()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Offsets.AutoCommit.Interval = 200 * time.Millisecond
	config.Consumer.Group.Session.Timeout = 6 * time.Second
	config.Consumer.Group.Heartbeat.Interval = 500 * time.Millisecond
	config.Metadata.RefreshFrequency = time.Second
	consumer, err := sarama.NewConsumerGroup(s.boot, group, config)
	if err != nil {
		return err
	}
	go func() {
		for err := range consumer.Errors() {
			println(err.Error())
		}
	}()
	for ctx.Err() == nil {
		if err := consumer.Consume(ctx, []string{topic}, printingHandler{}); err != nil {
			println(err.Error())
			time.Sleep(200 * time.Millisecond)
		}
	}
	return consumer.Close()
}
