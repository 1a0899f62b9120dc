// The load generator of tests/bench/transactions, on franz-go.
//
//	transactions write BOOTSTRAP PID TOPIC PRODUCERS TRANSACTIONS ABORT_EVERY
//	transactions read BOOTSTRAP PID TOPIC RECORDS PASSES ISOLATION
//	transactions idle BOOTSTRAP PID
//
// PID is the process of the broker, whose CPU time is measured.
package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	partitions            = 4
	recordsPerTransaction = 100
	recordBytes           = 100
	// The first byte of a record's value is the outcome of its transaction.
	committed, aborted = 'c', 'a'
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// measure returns the seconds that the action takes, and the CPU seconds that the process uses meanwhile.
func measure(pid string, action func()) (elapsed, cpu float64) {
	cpuSeconds := func() float64 {
		// The id of the clock is that of clock_getcpuclockid(3). /proc counts only hundredths of a second.
		clock, used := ^must(strconv.Atoi(pid))<<3|2, syscall.Timespec{}
		if _, _, errno := syscall.Syscall(syscall.SYS_CLOCK_GETTIME, uintptr(clock), uintptr(unsafe.Pointer(&used)), 0); errno != 0 {
			panic(errno)
		}
		return float64(used.Nano()) / 1e9
	}
	start, before := time.Now(), cpuSeconds()
	action()
	return time.Since(start).Seconds(), cpuSeconds() - before
}

func percentiles(times []time.Duration) string {
	slices.Sort(times)
	at := func(percent int) float64 { return times[len(times)*percent/100].Seconds() * 1000 }
	return fmt.Sprintf("p50 %.2f ms, p99 %.2f ms", at(50), at(99))
}

// transact runs one transaction over all partitions, and returns the duration of its end and of all of it.
func transact(producer *kgo.Client, outcome byte) (end, whole time.Duration) {
	value := make([]byte, recordBytes)
	value[0] = outcome
	start := time.Now()
	check(producer.BeginTransaction())
	sent := kgo.AbortingFirstErrPromise(producer)
	for index := range recordsPerTransaction {
		producer.Produce(ctx, &kgo.Record{Partition: int32(index % partitions), Value: value}, sent.Promise())
	}
	check(producer.Flush(ctx))
	check(sent.Err())
	flushed := time.Now()
	check(producer.EndTransaction(ctx, outcome == committed))
	return time.Since(flushed), time.Since(start)
}

// write creates the topic, and runs transactions back to back in each producer. Zero for abortEvery aborts none.
func write(boot, pid, topic string, producers, transactions, abortEvery int) {
	must(kadm.NewClient(must(kgo.NewClient(kgo.SeedBrokers(boot)))).CreateTopic(ctx, partitions, 1, nil, topic))
	clients := make([]*kgo.Client, producers)
	for index := range clients {
		clients[index] = must(kgo.NewClient(kgo.SeedBrokers(boot), kgo.TransactionalID(fmt.Sprint(topic, index)),
			kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ManualFlushing(),
			kgo.ProducerBatchCompression(kgo.NoCompression())))
		// An aborted transaction loads the metadata and the producer id before the measurement.
		transact(clients[index], aborted)
		if _, epoch, _ := clients[index].ProducerID(ctx); epoch != 1 {
			panic("the broker does not use transaction version 2")
		}
	}
	each := transactions / producers
	ends, wholes := make([]time.Duration, each*producers), make([]time.Duration, each*producers)
	elapsed, cpu := measure(pid, func() {
		var running sync.WaitGroup
		for index, producer := range clients {
			running.Go(func() {
				for number := index * each; number < (index+1)*each; number++ {
					outcome := byte(committed)
					if abortEvery > 0 && number%abortEvery == 0 {
						outcome = aborted
					}
					ends[number], wholes[number] = transact(producer, outcome)
				}
			})
		}
		running.Wait()
	})
	count := float64(len(ends))
	fmt.Printf("%.0f per second, %.0f per CPU-second; end %s; transaction %s\n",
		count/elapsed, count/cpu, percentiles(ends), percentiles(wholes))
}

// read consumes `records` committed records from the start of the topic, `passes` times.
func read(boot, pid, topic string, records, passes int, isolation string) {
	level := map[string]kgo.IsolationLevel{"read_committed": kgo.ReadCommitted(), "read_uncommitted": kgo.ReadUncommitted()}[isolation]
	elapsed, cpu := measure(pid, func() {
		for range passes {
			consumer := must(kgo.NewClient(kgo.SeedBrokers(boot), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(level)))
			for left := records; left > 0; {
				fetches := consumer.PollFetches(ctx)
				check(fetches.Err())
				fetches.EachRecord(func(record *kgo.Record) {
					if record.Value[0] == committed {
						left--
					} else if isolation == "read_committed" {
						panic(fmt.Sprintf("offset %d of partition %d is aborted", record.Offset, record.Partition))
					}
				})
			}
			consumer.Close()
		}
	})
	millions := float64(records*passes) / 1e6
	fmt.Printf("%.2f million committed records per second, %.1f million per CPU-second\n", millions/elapsed, millions/cpu)
}

func main() {
	args := os.Args[2:]
	number := func(index int) int { return must(strconv.Atoi(args[index])) }
	switch os.Args[1] {
	case "write":
		write(args[0], args[1], args[2], number(3), number(4), number(5))
	case "read":
		read(args[0], args[1], args[2], number(3), number(4), args[5])
	case "idle":
		elapsed, cpu := measure(args[1], func() { time.Sleep(5 * time.Second) })
		fmt.Printf("%.1f %% of a core\n", 100*cpu/elapsed)
	}
}
