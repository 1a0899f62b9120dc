package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func runMatrix(logins []login) {
	for row, l := range logins {
		if l.outcome == "accepted" {
			report("franz-go produces and consumes: "+l.name, roundTrip(l, row))
		} else {
			report("franz-go is rejected: "+l.name, rejected(l))
		}
	}
}

func roundTrip(l login, row int) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	topic := l.user + "-franz-go"
	group := fmt.Sprintf("%s-%d-%d", topic, row, time.Now().UnixMilli())
	producer := l.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.AllowAutoTopicCreation(),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.UnknownTopicRetries(-1))
	defer producer.Close()
	missing := map[string]bool{}
	var records []*kgo.Record
	for number := range 6 {
		value := fmt.Sprintf("%s %d %s", group, number, strings.Repeat("x", number*number*1000))
		missing[value] = true
		records = append(records, &kgo.Record{Topic: topic, Partition: int32(number % 3), Value: []byte(value)})
	}
	if err := producer.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	consumer := l.client(kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit(),
		kgo.FetchMaxWait(200*time.Millisecond))
	defer consumer.Close()
	for len(missing) > 0 {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("%d records are missing: %w", len(missing), err)
		}
		fetches.EachRecord(func(record *kgo.Record) { delete(missing, string(record.Value)) })
	}
	return consumer.CommitUncommittedOffsets(ctx)
}

// tlsAlerts records the first TLS alert that the client logs.
type tlsAlerts chan error

func (tlsAlerts) Level() kgo.LogLevel { return kgo.LogLevelDebug }

func (found tlsAlerts) Log(_ kgo.LogLevel, _ string, fields ...any) {
	for _, field := range fields {
		if err, isError := field.(error); isError && strings.Contains(err.Error(), "remote error: tls:") {
			select {
			case found <- err:
			default:
			}
		}
	}
}

func rejected(l login) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	alerts := make(tlsAlerts, 1)
	client := l.client(kgo.WithLogger(alerts))
	defer client.Close()
	err := client.Ping(ctx)
	switch {
	case err == nil:
		return errors.New("the broker accepted the client")
	case l.protocol == "SSL" && len(alerts) > 0, errors.Is(err, kerr.SaslAuthenticationFailed):
		return nil
	// The broker reports an invalid token in a challenge (RFC 7628), at which franz-go stops.
	case l.mechanism == "OAUTHBEARER" && strings.Contains(err.Error(), "unexpected data in oauth response"):
		return nil
	}
	return err
}

// grant returns when every broker has the topics and the ACLs.
func grant(address, user string, topics ...string) {
	ctx, client := context.Background(), plainLogin(address, "admin").client()
	defer client.Close()
	admin := kadm.NewClient(client)
	check(must(admin.CreateTopics(ctx, 3, -1, nil, topics...)).Error())
	acls := kadm.NewACLs().Allow("User:"+user).Topics(user+"-").Groups(user+"-").
		ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpRead, kadm.OpWrite)
	for _, result := range must(admin.CreateACLs(ctx, acls)) {
		check(result.Err)
	}
	for _, broker := range must(admin.ListBrokers(ctx)) {
		c := must(plainLogin(fmt.Sprintf("%s:%d", broker.Host, broker.Port), "admin").connect())
		check(c.awaitACLs(user, 4))
		c.Close()
	}
}

// awaitACLs waits until the broker has applied exactly this number of ACLs for the user.
func (c *connection) awaitACLs(user string, want int) error {
	return retry(func() error {
		response, err := c.succeed(parseRequest(kmsg.DescribeACLs, 3, `{Principal: "User:`+user+`", `+anyACL+`}`))
		if err != nil {
			return err
		}
		count := 0
		for _, resource := range response.(*kmsg.DescribeACLsResponse).Resources {
			count += len(resource.ACLs)
		}
		if count != want {
			return fmt.Errorf("%s has %d ACLs, want %d", user, count, want)
		}
		return nil
	})
}

func printAdvertised(l login) {
	c := must(l.connect())
	defer c.Close()
	broker := must(c.succeed(&kmsg.MetadataRequest{Version: 12})).(*kmsg.MetadataResponse).Brokers[0]
	node := must(c.succeed(parseRequest(kmsg.DescribeCluster, 1, `{}`))).(*kmsg.DescribeClusterResponse).Brokers[0]
	find := &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "group"}
	coordinator := must(c.succeed(find)).(*kmsg.FindCoordinatorResponse)
	fmt.Printf("Metadata %s:%d, DescribeCluster %s:%d, FindCoordinator %s:%d\n",
		broker.Host, broker.Port, node.Host, node.Port, coordinator.Host, coordinator.Port)
}

func inSync(address, topic string) error {
	c := must(plainLogin(address, "admin").connect())
	defer c.Close()
	response, err := c.succeed(parseRequest(kmsg.Metadata, 12, `{Topics: [{Topic: "`+topic+`"}]}`))
	if err != nil {
		return err
	}
	for _, partition := range response.(*kmsg.MetadataResponse).Topics[0].Partitions {
		if len(partition.ISR) != len(partition.Replicas) {
			return fmt.Errorf("partition %d has the ISR %v", partition.Partition, partition.ISR)
		}
	}
	return nil
}

func checkSessions(address string, lifetime time.Duration) {
	alice, metadata := plainLogin(address, "alice"), &kmsg.MetadataRequest{Version: 12}
	expired, renewed, changed := must(alice.connect()), must(alice.connect()), must(alice.connect())
	var err error
	if expired.sessionLifetime <= lifetime/2 || expired.sessionLifetime > lifetime {
		err = fmt.Errorf("got %v, want %v", expired.sessionLifetime, lifetime)
	}
	report("SaslAuthenticate returns the session lifetime", err)
	time.Sleep(lifetime + time.Second)

	if _, err = expired.send(metadata); isClosed(err) {
		err = nil
	} else {
		err = fmt.Errorf("the connection is open (error: %v)", err)
	}
	report("a request in an expired session closes the connection", err)

	if err = renewed.authenticate(alice.saslMechanism()); err == nil {
		_, err = renewed.succeed(metadata)
	}
	report("an idle connection re-authenticates after its session has expired", err)

	err = changed.authenticate(plainLogin(address, "admin").saslMechanism())
	if errors.Is(err, kerr.SaslAuthenticationFailed) {
		err = nil
	} else {
		err = fmt.Errorf("got %v, want SASL_AUTHENTICATION_FAILED", err)
	}
	report("re-authentication as another user fails", err)
}

// muted expects a producer_byte_rate for the user alice.
func muted(address, topic string) error {
	c := must(plainLogin(address, "alice").connect())
	defer c.Close()
	for range 100 {
		response, err := c.produce(topic, strings.Repeat("x", 200000))
		if err != nil {
			return err
		}
		if throttle := time.Duration(response.ThrottleMillis) * time.Millisecond; throttle >= time.Second {
			start := time.Now()
			if _, err = c.succeed(&kmsg.MetadataRequest{Version: 12}); err == nil && time.Since(start) < throttle/2 {
				err = fmt.Errorf("the next response took %v, but the throttle time is %v", time.Since(start), throttle)
			}
			return err
		}
	}
	return errors.New("no response has a throttle time of at least one second")
}
