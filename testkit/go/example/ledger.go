// Package ledger adds up the payments in a topic.
package ledger

import (
	"context"
	"log"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Ledger stands for a database. A record's key is the id of a payment, and its value is the amount.
type Ledger struct {
	Balance  int
	credited map[string]bool
}

// New returns a ledger without payments.
func New() *Ledger {
	return &Ledger{credited: map[string]bool{}}
}

// Run credits payments until ctx ends. After an error, it resumes from the committed offsets.
func (l *Ledger) Run(ctx context.Context, brokers []string, topic, group string) error {
	for ctx.Err() == nil {
		client, err := kgo.NewClient(
			kgo.SeedBrokers(brokers...), kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group), kgo.DisableAutoCommit())
		if err != nil {
			return err
		}
		log.Printf("consumer stopped: %v", l.consume(ctx, client))
		client.Close()
	}
	return nil
}

func (l *Ledger) consume(ctx context.Context, client *kgo.Client) error {
	for {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachRecord(l.credit)
		if err := client.CommitRecords(ctx, fetches.Records()...); err != nil {
			return err
		}
	}
}

func (l *Ledger) credit(payment *kgo.Record) {
	id := string(payment.Key)
	amount, err := strconv.Atoi(string(payment.Value))
	if err != nil {
		log.Printf("skipping payment %s: %v", id, err)
		return
	}
	// A payment arrives again if its offset was not committed.
	if !l.credited[id] {
		l.credited[id] = true
		l.Balance += amount
	}
}
