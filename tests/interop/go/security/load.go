package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A load produces on a single connection until a request fails or it is stopped.
type load struct {
	topic string
	// Set when the broker has applied a revocation. It must refuse each request that starts later.
	revoked, stopping atomic.Bool
	count             atomic.Int64
	done              chan struct{}
	// These fields may be read after `done` is closed.
	acknowledged map[int64]string
	latencyMax   time.Duration
	err          error
}

func startLoad(l login, topic string) *load {
	c := must(l.connect())
	running := &load{topic: topic, done: make(chan struct{}), acknowledged: map[int64]string{}}
	check(retry(func() error { return running.produceOne(c) })) // The partition may not have a leader yet.
	go func() {
		defer close(running.done)
		defer c.Close()
		for running.err == nil && !running.stopping.Load() {
			running.err = running.produceOne(c)
			time.Sleep(10 * time.Millisecond)
		}
	}()
	return running
}

func (l *load) produceOne(c *connection) error {
	start, revoked := time.Now(), l.revoked.Load()
	value := fmt.Sprint(c.LocalAddr(), " ", l.count.Load())
	response, err := c.produce(l.topic, value)
	if err != nil {
		return err
	}
	l.acknowledged[response.Topics[0].Partitions[0].BaseOffset] = value
	l.latencyMax = max(l.latencyMax, time.Since(start))
	l.count.Add(1)
	if revoked {
		return errors.New("the broker acknowledged a request after the revocation")
	}
	return nil
}

// stop returns the error that ended the load, if any.
func (l *load) stop() error {
	l.stopping.Store(true)
	<-l.done
	return l.err
}

// verify checks that the partition holds exactly the acknowledged records.
func (l *load) verify(bootstrap string) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	partition := map[string]map[int32]kgo.Offset{l.topic: {0: kgo.NewOffset().AtStart()}}
	client := plainLogin(bootstrap, "admin").client(kgo.ConsumePartitions(partition))
	defer client.Close()
	end, _ := must(kadm.NewClient(client).ListEndOffsets(ctx, l.topic)).Lookup(l.topic, 0)
	if end.Offset != l.count.Load() {
		return fmt.Errorf("the log has %d records, but %d were acknowledged", end.Offset, l.count.Load())
	}
	for read := int64(0); read < end.Offset; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, record := range fetches.Records() {
			if want := l.acknowledged[read]; string(record.Value) != want {
				return fmt.Errorf("offset %d holds %q, want %q", record.Offset, record.Value, want)
			}
			read++
		}
	}
	return nil
}

// loadUntilFileExists creates the file STOP.ready when all connections produce.
func loadUntilFileExists(logins []login, bootstrap, stop string) {
	var loads []*load
	for _, l := range logins {
		loads = append(loads, startLoad(l, l.user+"-reload"))
	}
	check(os.WriteFile(stop+".ready", nil, 0o644))
	for _, err := os.Stat(stop); err != nil; _, err = os.Stat(stop) {
		time.Sleep(100 * time.Millisecond)
	}
	for row, running := range loads {
		report("the open connection survives every replacement: "+logins[row].name, running.stop())
		name := fmt.Sprintf("all %d acknowledged records are readable: %s", running.count.Load(), logins[row].name)
		report(name, running.verify(bootstrap))
	}
}

// revoke runs the revocation while the load produces, and checks that the load ends with the expected error.
func (l *load) revoke(name, bootstrap string, revocation func(), isExpected func(error) bool) {
	time.Sleep(time.Second)
	select {
	case <-l.done:
		report(name, fmt.Errorf("the producer failed before the revocation: %w", l.err))
		return
	default:
	}
	revocation()
	l.revoked.Store(true)
	<-l.done
	if isExpected(l.err) {
		l.err = nil
	}
	report(name, l.err)
	report(fmt.Sprintf("%s holds exactly the %d acknowledged records", l.topic, l.count.Load()), l.verify(bootstrap))
}

func checkRevocations(dir, address, bootstrap string) {
	ctx, client := context.Background(), plainLogin(bootstrap, "admin").client()
	defer client.Close()
	admin, raw := kadm.NewClient(client), must(plainLogin(bootstrap, "admin").connect())
	defer raw.Close()
	createUser := func(user string) login {
		credential := kadm.UpsertSCRAM{User: user, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"}
		check(must(admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{credential})).Error())
		grant(bootstrap, user, user+"-revoked")
		return login{
			address: address, protocol: "SASL_SSL", mechanism: "SCRAM-SHA-256", user: user, secret: "secret", dir: dir,
		}
	}
	carol, dave := createUser("carol"), createUser("dave")
	deleted, unauthorized := startLoad(carol, "carol-revoked"), startLoad(dave, "dave-revoked")

	deleted.revoke("the next request of a deleted user closes its connection", bootstrap, func() {
		deletion := []kadm.DeleteSCRAM{{User: "carol", Mechanism: kadm.ScramSha256}}
		check(must(admin.AlterUserSCRAMs(ctx, deletion, nil)).Error())
		check(retry(func() error {
			_, err := raw.succeed(parseRequest(kmsg.DescribeUserSCRAMCredentials, 0, `{Users: [{Name: "carol"}]}`))
			if errors.Is(err, kerr.ResourceNotFound) {
				return nil
			}
			return fmt.Errorf("the broker still describes the user (error: %v)", err)
		}))
	}, isClosed)
	report("a deleted user cannot log in", rejected(carol))

	reader := must(dave.connect())
	defer reader.Close()
	fetch := parseRequest(kmsg.Fetch, 12, `{SessionEpoch: 0, Topics: [{Topic: "dave-revoked", `+fetchPartitions+`}]}`)
	session := must(reader.succeed(fetch)).(*kmsg.FetchResponse).SessionID
	isDenied := func(err error) bool { return errors.Is(err, kerr.TopicAuthorizationFailed) }
	unauthorized.revoke("the next Produce after the removal of the ACL is refused", bootstrap, func() {
		must(raw.succeed(parseRequest(kmsg.DeleteACLs, 3, `{Filters: [{Principal: "User:dave", `+anyACL+`}]}`)))
		check(raw.awaitACLs("dave", 0))
	}, isDenied)

	// An incremental fetch does not name the partitions of its session.
	_, err := reader.succeed(parseRequest(kmsg.Fetch, 12, fmt.Sprintf(`{SessionID: %d, SessionEpoch: 1}`, session)))
	if isDenied(err) {
		err = nil
	} else {
		err = fmt.Errorf("got %v in session %d, want TOPIC_AUTHORIZATION_FAILED", err, session)
	}
	report("the next Fetch of an open fetch session is refused", err)
}
