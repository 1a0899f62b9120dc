// The Go producers for ../first_contact.sh.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"
)

// writeToNewTopics follows kafka-go's README: DialLeader, then one write, which is never retried.
func writeToNewTopics(boot []string, count int) {
	for _, creation := range []string{"auto-creation", "CreateTopics"} {
		attempt(fmt.Sprintf("kafka-go writes to %d topics by DialLeader right after %s", count, creation), func() error {
			var failures []error
			for number := range count {
				topic := fmt.Sprintf("new-kafka-go-%s-%d", creation, number)
				if err := writeToNewTopic(boot[number%len(boot)], topic, creation == "CreateTopics"); err != nil {
					failures = append(failures, fmt.Errorf("%s: %w", topic, err))
				}
			}
			if len(failures) > 0 {
				return fmt.Errorf("%d failed, first %w", len(failures), failures[0])
			}
			return nil
		})
	}
}

func writeToNewTopic(address, topic string, create bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	deadline, _ := ctx.Deadline()
	if create {
		admin, err := kafka.DialContext(ctx, "tcp", address)
		if err != nil {
			return err
		}
		defer admin.Close()
		admin.SetDeadline(deadline)
		if err := admin.CreateTopics(kafka.TopicConfig{Topic: topic, NumPartitions: 1, ReplicationFactor: 3}); err != nil {
			return fmt.Errorf("CreateTopics: %w", err)
		}
	}
	leader, err := kafka.DialLeader(ctx, "tcp", address, topic, 0)
	if err != nil {
		return fmt.Errorf("DialLeader: %w", err)
	}
	defer leader.Close()
	leader.SetDeadline(deadline)
	if _, err := leader.WriteMessages(kafka.Message{Value: []byte("first")}); err != nil {
		return fmt.Errorf("WriteMessages: %w", err)
	}
	return nil
}

// resumeProducing uses franz-go; producers_after_data_deletion in ../first_contact.sh describes its output.
//
// franz-go never adopts the new id of a recreated topic: it fails records with UNKNOWN_TOPIC_ID until the application
// purges the topic. The Kafka 2.7 protocol has no topic ids, so there the client must reset its stale sequence number.
func resumeProducing(boot []string, topic, signal string, topicIDs bool) error {
	options := []kgo.Opt{kgo.SeedBrokers(boot...), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic(topic),
		kgo.RecordDeliveryTimeout(15 * time.Second), kgo.MetadataMinAge(250 * time.Millisecond)}
	if !topicIDs {
		options = append(options, kgo.MaxVersions(kversion.V2_7_0()))
	}
	producer, err := kgo.NewClient(options...)
	if err != nil {
		return err
	}
	defer producer.Close()
	send := func(value string) error {
		return producer.ProduceSync(context.Background(), kgo.StringRecord(value)).FirstErr()
	}
	for number := range 5 {
		if err := send(fmt.Sprint("before-", number)); err != nil {
			return err
		}
	}
	fmt.Println("paused")
	for _, err := os.Stat(signal); err != nil; _, err = os.Stat(signal) {
		time.Sleep(50 * time.Millisecond)
	}
	for number, failures := 0, 0; number < 10 && failures < 2; number++ {
		value := fmt.Sprint("after-", number)
		err := send(value)
		if err == nil {
			fmt.Println("acknowledged", value)
			continue
		}
		failures++
		fmt.Printf("failed %s: %s\n", value, err)
		if topicIDs && errors.Is(err, kerr.UnknownTopicID) {
			producer.PurgeTopicsFromClient(topic)
		}
	}
	return nil
}
