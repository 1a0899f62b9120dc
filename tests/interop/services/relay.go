// At least once with kafka-go: fetches a record, writes its output, and commits. It exits after any error.
//
// With --read-message it loses records: in a group, ReadMessage commits a record before it returns it.
// With --default-acks it loses records too: a Writer asks for no acknowledgement unless RequiredAcks is set.
package main

import (
	"context"
	"flag"
	"log"
	"os"
	"strings"

	"github.com/segmentio/kafka-go"
)

func main() {
	readMessage := flag.Bool("read-message", false, "use ReadMessage instead of FetchMessage and CommitMessages")
	defaultAcks := flag.Bool("default-acks", false, "leave RequiredAcks unset")
	flag.Parse()
	brokers := strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: brokers, GroupID: "service", Topic: "in"})
	writer := &kafka.Writer{Addr: kafka.TCP(brokers...), Topic: "out", Balancer: &kafka.Hash{}, BatchSize: 1}
	if !*defaultAcks {
		writer.RequiredAcks = kafka.RequireAll
	}
	next := reader.FetchMessage
	if *readMessage {
		next = reader.ReadMessage
	}

	ctx := context.Background()
	for {
		record, err := next(ctx)
		exitOn(err)
		exitOn(writer.WriteMessages(ctx, kafka.Message{Key: record.Key, Value: append([]byte("done "), record.Value...)}))
		if !*readMessage {
			exitOn(reader.CommitMessages(ctx, record))
		}
	}
}

func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
