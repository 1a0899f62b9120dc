// Runs franz-go, sarama or kafka-go against a cluster. ../python/client.py documents the commands and their output.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"
)

type check struct {
	name string
	run  func() error
}

type client interface {
	codecs() []string
	write(topic, codec string, count int) error
	read(topic string, count int) error
	admin(topic string) []check
	// member consumes in a group, and commits the records that it has printed, until ctx is cancelled.
	member(ctx context.Context, topic, group string) error
}

func printRecord(partition int32, offset int64, value []byte) {
	fmt.Printf("%d %d %s\n", partition, offset, value)
}

func attempt(name string, run func() error) {
	if err := run(); err != nil {
		fmt.Printf("FAIL  %s: %s\n", name, strings.ReplaceAll(err.Error(), "\n", " "))
	} else {
		fmt.Printf("ok    %s\n", name)
	}
}

// waitUntil polls the condition for 10 s, because metadata changes reach the brokers asynchronously.
func waitUntil(condition func() (bool, error)) error {
	var err error
	for round := 0; round < 100; round++ {
		var done bool
		if done, err = condition(); err == nil && done {
			return nil
		}
		time.Sleep(100 * time.Millisecond)
	}
	return errors.Join(errors.New("condition not met within 10 s"), err)
}

func expectEqual[T comparable](got, want T) error {
	if got != want {
		return fmt.Errorf("got %v, want %v", got, want)
	}
	return nil
}

func number(text string) int {
	count, err := strconv.Atoi(text)
	if err != nil {
		panic(err)
	}
	return count
}

func main() {
	name, command, args := os.Args[1], os.Args[2], os.Args[3:]
	boot := []string{}
	if len(args) > 0 {
		boot = strings.Split(args[0], ",")
	}
	selected := map[string]client{"franz-go": franz{boot}, "sarama": saramaClient{boot}, "kafka-go": kafkaGo{boot}}[name]
	switch command {
	case "codecs":
		fmt.Println(strings.Join(selected.codecs(), " "))
	case "write":
		topic, codec, count := args[1], args[2], number(args[3])
		attempt(fmt.Sprintf("%s writes %d records with %s", name, count, codec), func() error {
			return selected.write(topic, codec, count)
		})
	case "read":
		for _, topic := range args[2:] {
			attempt(fmt.Sprintf("%s reads %s", name, topic), func() error { return selected.read(topic, number(args[1])) })
		}
	case "member":
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		defer stop()
		if err := selected.member(ctx, args[1], args[2]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	case "transact":
		if err := transact(name, boot, args[1:]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	case "new-topics":
		writeToNewTopics(boot, number(args[1]))
	case "resume":
		if err := resumeProducing(boot, args[1], args[2], name != "franz-go-without-topic-ids"); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	case "admin":
		for _, one := range selected.admin("admin-" + name) {
			attempt(name+": "+one.name, one.run)
		}
	default:
		panic(command)
	}
}
