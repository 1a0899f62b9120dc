package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

// session is a transactional producer and its consumer, for the command `transact` of ../python/client.py.
type session interface {
	begin() error
	send(topic string, values []entry) error
	poll(count int) ([]string, error)
	offsets(offsets []entry) error
	commit() error
	abort() error
}

// entry is a word of the form PARTITION:TEXT.
type entry struct {
	partition int32
	text      string
}

func entries(words []string) (parsed []entry) {
	for _, word := range words {
		partition, text, _ := strings.Cut(word, ":")
		parsed = append(parsed, entry{int32(number(partition)), text})
	}
	return parsed
}

func polled(partition int32, offset int64, value []byte) string {
	return fmt.Sprintf("%d:%d:%s", partition, offset, value)
}

func transact(client string, boot, args []string) error {
	open, source := openFranzSession, ""
	if client == "sarama" {
		open = openSaramaSession
	}
	if len(args) > 2 {
		source = args[2]
	}
	s, err := open(boot, args[0], time.Duration(number(args[1]))*time.Millisecond, source)
	if err != nil {
		return err
	}
	fmt.Println("ok")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var result []string
		switch words := strings.Fields(lines.Text()); words[0] {
		case "begin":
			err = s.begin()
		case "send":
			err = s.send(words[1], entries(words[2:]))
		case "poll":
			result, err = s.poll(number(words[1]))
		case "offsets":
			err = s.offsets(entries(words[1:]))
		case "commit":
			err = s.commit()
		case "abort":
			err = s.abort()
		default:
			panic(words[0])
		}
		if err != nil {
			fmt.Println("error", strings.ReplaceAll(err.Error(), "\n", " "))
		} else {
			fmt.Println("ok", strings.Join(result, " "))
		}
	}
	return nil
}

// franzSession consumes as a member of a classic group. Without an input topic, group is nil.
type franzSession struct {
	client *kgo.Client
	group  *kgo.GroupTransactSession
}

func openFranzSession(boot []string, name string, timeout time.Duration, source string) (session, error) {
	options := []kgo.Opt{kgo.SeedBrokers(boot...), kgo.TransactionalID(name), kgo.TransactionTimeout(timeout),
		kgo.RecordPartitioner(kgo.ManualPartitioner())}
	var s franzSession
	var err error
	if source == "" {
		s.client, err = kgo.NewClient(options...)
	} else if s.group, err = kgo.NewGroupTransactSession(append(options, kgo.ConsumerGroup(name), kgo.ConsumeTopics(source),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.SessionTimeout(6*time.Second),
		kgo.HeartbeatInterval(500*time.Millisecond))...); err == nil {
		s.client = s.group.Client()
	}
	if err == nil {
		_, _, err = s.client.ProducerID(context.Background())
	}
	return s, err
}

func (s franzSession) begin() error {
	if s.group != nil {
		return s.group.Begin()
	}
	return s.client.BeginTransaction()
}

func (s franzSession) send(topic string, values []entry) error {
	var records []*kgo.Record
	for _, value := range values {
		records = append(records, &kgo.Record{Topic: topic, Partition: value.partition, Value: []byte(value.text)})
	}
	return s.client.ProduceSync(context.Background(), records...).FirstErr()
}

func (s franzSession) poll(count int) (result []string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	for _, one := range s.group.PollRecords(ctx, count).Records() {
		result = append(result, polled(one.Partition, one.Offset, one.Value))
	}
	return result, nil
}

// offsets has nothing to do, because GroupTransactSession.End sends the offsets of the polled records.
func (s franzSession) offsets([]entry) error { return nil }
func (s franzSession) commit() error         { return s.end(kgo.TryCommit) }
func (s franzSession) abort() error          { return s.end(kgo.TryAbort) }

func (s franzSession) end(try kgo.TransactionEndTry) error {
	if s.group == nil {
		return s.client.EndTransaction(context.Background(), try)
	}
	committed, err := s.group.End(context.Background(), try)
	if err == nil && committed != bool(try) {
		return errors.New("the session aborted the transaction")
	}
	return err
}

// saramaSession assigns its partitions manually, because sarama's groups call back and cannot be polled.
type saramaSession struct {
	name, source string
	client       sarama.Client
	producer     sarama.SyncProducer
	consumers    []sarama.PartitionConsumer
}

func openSaramaSession(boot []string, name string, timeout time.Duration, source string) (session, error) {
	config := saramaClient{}.config()
	config.Producer.Transaction.ID = name
	config.Producer.Transaction.Timeout = timeout
	config.Producer.Retry.Max = 100
	config.Consumer.Return.Errors = false
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	s := &saramaSession{name: name, source: source}
	var err error
	if s.client, err = sarama.NewClient(boot, config); err != nil {
		return nil, err
	}
	if s.producer, err = sarama.NewSyncProducerFromClient(s.client); err != nil {
		return nil, err
	}
	return s, s.rewind()
}

// rewind starts to consume at the committed offsets.
func (s *saramaSession) rewind() error {
	if s.source == "" {
		return nil
	}
	for _, consumer := range s.consumers {
		consumer.AsyncClose()
	}
	s.consumers = nil
	admin, err := sarama.NewClusterAdminFromClient(s.client)
	if err != nil {
		return err
	}
	committed, err := admin.ListConsumerGroupOffsets(s.name, map[string][]int32{s.source: {0, 1, 2}})
	if err != nil {
		return err
	}
	consumer, err := sarama.NewConsumerFromClient(s.client)
	if err != nil {
		return err
	}
	for partition := range int32(partitions) {
		block := committed.GetBlock(s.source, partition)
		if block == nil || block.Err != sarama.ErrNoError {
			return fmt.Errorf("no committed offset of partition %d: %v", partition, block)
		}
		one, err := consumer.ConsumePartition(s.source, partition, max(block.Offset, 0))
		if err != nil {
			return err
		}
		s.consumers = append(s.consumers, one)
	}
	return nil
}

func (s *saramaSession) begin() error  { return s.producer.BeginTxn() }
func (s *saramaSession) commit() error { return s.producer.CommitTxn() }

func (s *saramaSession) abort() error {
	if err := s.producer.AbortTxn(); err != nil {
		return err
	}
	return s.rewind()
}

func (s *saramaSession) send(topic string, values []entry) error {
	var messages []*sarama.ProducerMessage
	for _, value := range values {
		messages = append(messages,
			&sarama.ProducerMessage{Topic: topic, Partition: value.partition, Value: sarama.StringEncoder(value.text)})
	}
	err := s.producer.SendMessages(messages)
	if failed, ok := err.(sarama.ProducerErrors); ok {
		return failed[0]
	}
	return err
}

func (s *saramaSession) poll(count int) (result []string, err error) {
	for timeout := time.After(time.Second); len(result) < count; {
		var one *sarama.ConsumerMessage
		select {
		case one = <-s.consumers[0].Messages():
		case one = <-s.consumers[1].Messages():
		case one = <-s.consumers[2].Messages():
		case <-timeout:
			return result, nil
		}
		if one == nil {
			return nil, errors.New("the consumer of a partition stopped")
		}
		result = append(result, polled(one.Partition, one.Offset, one.Value))
	}
	return result, nil
}

func (s *saramaSession) offsets(offsets []entry) error {
	var positions []*sarama.PartitionOffsetMetadata
	for _, offset := range offsets {
		positions = append(positions,
			&sarama.PartitionOffsetMetadata{Partition: offset.partition, Offset: int64(number(offset.text)), LeaderEpoch: -1})
	}
	return s.producer.AddOffsetsToTxn(map[string][]*sarama.PartitionOffsetMetadata{s.source: positions}, s.name)
}
