package main

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// The number of connections in each attack.
	attackConnections = 2000
	// The limit on the growth of the broker's resident memory over all attacks: 64 KiB per open connection.
	growthKiBMax = 64 * attackConnections
	// The limit on the latency of a request of another client.
	latencyMax = 5 * time.Second
)

// memoryKiB returns a field of the status of a process, such as VmRSS.
func memoryKiB(pid, field string) (kib int) {
	_, rest, _ := strings.Cut(string(must(os.ReadFile("/proc/"+pid+"/status"))), field+":")
	must(fmt.Sscan(rest, &kib))
	return kib
}

func clientHello() []byte {
	client, server := net.Pipe()
	defer server.Close()
	go tls.Client(client, &tls.Config{ServerName: "localhost"}).Handshake()
	buffer := make([]byte, 1<<14)
	return buffer[:must(server.Read(buffer))]
}

// attack opens connections that send the payload, and returns them unless `closes` is set.
func attack(address string, payload []byte, closes bool) ([]net.Conn, error) {
	const workers = 16
	sockets, failures := make([]net.Conn, attackConnections), make([]error, workers)
	var group sync.WaitGroup
	for worker := range workers {
		group.Go(func() {
			for at := worker; at < attackConnections && failures[worker] == nil; at += workers {
				if sockets[at], failures[worker] = net.DialTimeout("tcp", address, timeout); sockets[at] != nil {
					sockets[at].SetDeadline(time.Now().Add(timeout))
					sockets[at].Write(payload) // The broker may close the connection at any time.
					if closes {
						sockets[at].Close()
					}
				}
			}
		})
	}
	group.Wait()
	return sockets, errors.Join(failures...)
}

func checkHandshakes(l login, pid string) {
	running, hello := startLoad(l, l.user+"-handshakes"), clientHello()
	// A full record that starts a ClientHello of 60,000 bytes.
	fragment := append([]byte{22, 3, 1, 0x40, 0, 1, 0, 0xea, 0x60}, make([]byte, 1<<14-4)...)
	before := memoryKiB(pid, "VmRSS")
	for _, one := range []struct {
		name    string
		payload []byte
		closes  bool
	}{
		{"send nothing", nil, false},
		{"stall within a large ClientHello", fragment, false},
		{"stall after the ClientHello", hello, false},
		{"close after the ClientHello", hello, true},
		{"send bytes that are not TLS", bytes.Repeat([]byte("GET / "), 1000), false},
	} {
		sockets, err := attack(l.address, one.payload, one.closes)
		if err == nil {
			// This connection is behind the others in the accept queue.
			var c *connection
			if c, err = l.connect(); err == nil {
				_, err = c.succeed(&kmsg.MetadataRequest{Version: 12})
				c.Close()
			}
		}
		time.Sleep(time.Second)
		growth := memoryKiB(pid, "VmRSS") - before
		if err == nil && growth > growthKiBMax {
			err = fmt.Errorf("the limit is %d MiB", growthKiBMax>>10)
		}
		report(fmt.Sprintf("%d connections %s: a new client connects, and RSS has grown by %d MiB",
			attackConnections, one.name, growth>>10), err)
		for _, socket := range sockets {
			if socket != nil {
				socket.Close()
			}
		}
	}
	report("a ClientHello of 16 MiB closes the connection", oversizedHello(l.address))
	err := running.stop()
	if err == nil && running.latencyMax > latencyMax {
		err = fmt.Errorf("the limit is %v", latencyMax)
	}
	report(fmt.Sprintf("a producer is served throughout, in at most %d ms", running.latencyMax.Milliseconds()), err)
}

func oversizedHello(address string) error {
	socket := must(net.Dial("tcp", address))
	defer socket.Close()
	socket.SetDeadline(time.Now().Add(timeout))
	record := append([]byte{22, 3, 1, 0x40, 0, 1, 0xff, 0xff, 0xff}, make([]byte, 1<<14-4)...)
	if _, err := socket.Write(bytes.Repeat(record, 1000)); !isClosed(err) {
		return fmt.Errorf("the broker read the message (error: %v)", err)
	}
	return nil
}
