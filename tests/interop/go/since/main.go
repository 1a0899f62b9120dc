// since BOOTSTRAP TOPIC MILLIS COUNT prints the values of the first COUNT committed records from a timestamp on, with franz-go.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	millis := must(strconv.ParseInt(os.Args[3], 10, 64))
	left := must(strconv.Atoi(os.Args[4]))
	client := must(kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.ConsumeTopics(os.Args[2]),
		kgo.ConsumeResetOffset(kgo.NewOffset().AfterMilli(millis)),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
	))
	defer client.Close()

	for left > 0 {
		fetches := client.PollRecords(context.Background(), left)
		for _, record := range must(fetches.Records(), fetches.Err()) {
			fmt.Println(string(record.Value))
			left--
		}
	}
}
