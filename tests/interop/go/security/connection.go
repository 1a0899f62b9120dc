package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// A login is a row of the matrix, and the directory of the certificates that it uses.
type login struct{ name, outcome, address, protocol, mechanism, user, secret, dir string }

func readLogins(dir, file string) (logins []login) {
	for line := range strings.Lines(string(must(os.ReadFile(file)))) {
		f := strings.Split(strings.TrimSuffix(line, "\n"), "|")
		logins = append(logins, login{f[0], f[1], f[2], f[3], f[4], f[5], f[6], dir})
	}
	return logins
}

func plainLogin(address, user string) login {
	return login{address: address, protocol: "SASL_PLAINTEXT", mechanism: "PLAIN", user: user, secret: user + "-secret"}
}

// tlsConfig returns nil for a protocol without TLS.
func (l login) tlsConfig() *tls.Config {
	if !strings.HasSuffix(l.protocol, "SSL") {
		return nil
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(filepath.Join(l.dir, "ca.crt"))))
	if l.protocol == "SSL" && l.secret != "" {
		file := filepath.Join(l.dir, l.secret)
		config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(file, file))}
	}
	return config
}

// saslMechanism returns nil for a protocol without SASL.
func (l login) saslMechanism() sasl.Mechanism {
	switch l.mechanism {
	case "PLAIN":
		return plain.Auth{User: l.user, Pass: l.secret}.AsMechanism()
	case "SCRAM-SHA-256":
		return scram.Auth{User: l.user, Pass: l.secret}.AsSha256Mechanism()
	case "SCRAM-SHA-512":
		return scram.Auth{User: l.user, Pass: l.secret}.AsSha512Mechanism()
	case "OAUTHBEARER":
		return oauth.Auth{Token: l.secret}.AsMechanism()
	}
	return nil
}

func (l login) client(options ...kgo.Opt) *kgo.Client {
	options = append(options, kgo.SeedBrokers(l.address), kgo.MetadataMinAge(250*time.Millisecond))
	if config := l.tlsConfig(); config != nil {
		options = append(options, kgo.DialTLSConfig(config))
	}
	if mechanism := l.saslMechanism(); mechanism != nil {
		options = append(options, kgo.SASL(mechanism))
	}
	return must(kgo.NewClient(options...))
}

// A connection sends raw requests. Unlike a client, it does not retry, reconnect, re-authenticate or throttle itself.
type connection struct {
	net.Conn
	correlationID   int32
	sessionLifetime time.Duration
}

func (l login) connect() (*connection, error) {
	var socket net.Conn
	var err error
	if dialer, config := (&net.Dialer{Timeout: timeout}), l.tlsConfig(); config != nil {
		socket, err = tls.DialWithDialer(dialer, "tcp", l.address, config)
	} else {
		socket, err = dialer.Dial("tcp", l.address)
	}
	if err != nil {
		return nil, err
	}
	c := &connection{Conn: socket}
	if mechanism := l.saslMechanism(); mechanism != nil {
		if err := c.authenticate(mechanism); err != nil {
			c.Close()
			return nil, err
		}
	}
	return c, nil
}

func (c *connection) authenticate(mechanism sasl.Mechanism) error {
	if _, err := c.succeed(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism.Name()}); err != nil {
		return err
	}
	session, message, err := mechanism.Authenticate(context.Background(), "")
	for done := false; !done && err == nil; {
		var response kmsg.Response
		if response, err = c.succeed(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: message}); err == nil {
			step := response.(*kmsg.SASLAuthenticateResponse)
			c.sessionLifetime = time.Duration(step.SessionLifetimeMillis) * time.Millisecond
			done, message, err = session.Challenge(step.SASLAuthBytes)
		}
	}
	return err
}

func (c *connection) send(request kmsg.Request) (kmsg.Response, error) {
	c.correlationID++
	c.SetDeadline(time.Now().Add(timeout))
	formatter := kmsg.NewRequestFormatter(kmsg.FormatterClientID("interop"))
	if _, err := c.Write(formatter.AppendRequest(nil, request, c.correlationID)); err != nil {
		return nil, err
	}
	var header struct{ Size, CorrelationID int32 }
	if err := binary.Read(c, binary.BigEndian, &header); err != nil {
		return nil, err
	}
	if header.CorrelationID != c.correlationID {
		return nil, fmt.Errorf("correlation id %d, want %d", header.CorrelationID, c.correlationID)
	}
	body := make([]byte, header.Size-4)
	if _, err := io.ReadFull(c, body); err != nil {
		return nil, err
	}
	response := request.ResponseKind()
	if response.IsFlexible() && request.Key() != kmsg.ApiVersions.Int16() {
		body = body[1:] // The header has no tagged fields.
	}
	return response, response.ReadFrom(body)
}

// succeed sends the request, and returns the first error code of the response as an error.
func (c *connection) succeed(request kmsg.Request) (kmsg.Response, error) {
	response, err := c.send(request)
	if err != nil {
		return nil, err
	}
	for _, code := range errorCodes(response) {
		if code != 0 {
			return response, kerr.ErrorForCode(code)
		}
	}
	return response, nil
}

func isClosed(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) ||
		errors.Is(err, syscall.EPIPE)
}

// recordBatch encodes one record. The batch is transactional if it has a producer id.
func recordBatch(value []byte, producerID int64, producerEpoch int16) []byte {
	record := kmsg.Record{Value: value}
	record.Length = int32(len(record.AppendTo(nil)) - 1)
	now := time.Now().UnixMilli()
	batch := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, FirstTimestamp: now, MaxTimestamp: now, ProducerID: producerID,
		ProducerEpoch: producerEpoch, FirstSequence: -1, NumRecords: 1, Records: record.AppendTo(nil),
	}
	if producerID >= 0 {
		batch.Attributes, batch.FirstSequence = 0x10, 0
	}
	encoded := batch.AppendTo(nil)
	batch.Length = int32(len(encoded) - 12)
	batch.CRC = int32(crc32.Checksum(encoded[21:], crc32.MakeTable(crc32.Castagnoli)))
	return batch.AppendTo(nil)
}

// produce writes one record to partition 0.
func (c *connection) produce(topic, value string) (*kmsg.ProduceResponse, error) {
	partitions := []kmsg.ProduceRequestTopicPartition{{Records: recordBatch([]byte(value), -1, -1)}}
	response, err := c.succeed(&kmsg.ProduceRequest{
		Version: 9, Acks: -1, TimeoutMillis: 30000,
		Topics: []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: partitions}},
	})
	if err != nil {
		return nil, err
	}
	return response.(*kmsg.ProduceResponse), nil
}
