// Runs the Go checks of the security sections, with franz-go and with raw requests.
//
//	security tokens DIR                     writes jwks.json and one NAME.jwt per test token
//	security grant BOOTSTRAP USER TOPIC..   creates the topics, and allows USER all names that start with USER
//	security matrix DIR FILE                runs franz-go on each row of FILE (see ../../security.sh)
//	security advertised DIR FILE            prints the broker addresses that the first row of FILE receives
//	security sessions BOOTSTRAP MS          checks the end of SASL sessions that last MS milliseconds
//	security in-sync BOOTSTRAP TOPIC        checks that no partition of the topic is under-replicated
//	security muted BOOTSTRAP TOPIC          checks that the broker mutes a producer that ignores throttle_time_ms
//	security load DIR FILE BOOTSTRAP STOP   produces on one connection per row of FILE until the file STOP exists
//	security handshakes DIR FILE PID        stalls and floods TLS handshakes on the listener of the first row
//	security revocations DIR ADDRESS BOOTSTRAP   deletes a user and an ACL while they are in use on SASL_SSL at ADDRESS
//	security versions BOOTSTRAP             prints the advertised APIs and their versions
//	security users                          prints the JAAS options for the users of `codes`
//	security codes BOOTSTRAP VERSIONS       prints the error codes of each API in each situation
//	security publish FROM TO                forwards TCP connections, as a container runtime publishes a port
//
// DIR holds the files of ../../credentials. BOOTSTRAP is a SASL_PLAINTEXT listener with the super user `admin`.
package main

import (
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"time"
)

// The time limit of a single step.
const timeout = 60 * time.Second

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func report(name string, err error) {
	if err != nil {
		fmt.Printf("FAIL  %s: %s\n", name, strings.ReplaceAll(err.Error(), "\n", " "))
	} else {
		fmt.Printf("ok    %s\n", name)
	}
}

// retry repeats the action until it succeeds, and returns its last error after the time limit.
func retry(action func() error) error {
	for deadline := time.Now().Add(timeout); ; time.Sleep(20 * time.Millisecond) {
		if err := action(); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

func publish(from, to string) {
	listener := must(net.Listen("tcp", from))
	forward := func(target, source net.Conn) {
		io.Copy(target, source)
		target.Close()
	}
	for {
		outside := must(listener.Accept())
		inside, err := net.Dial("tcp", to)
		if err != nil {
			outside.Close()
			continue
		}
		go forward(inside, outside)
		go forward(outside, inside)
	}
}

func main() {
	switch command, args := os.Args[1], os.Args[2:]; command {
	case "tokens":
		writeTokens(args[0])
	case "grant":
		grant(args[0], args[1], args[2:]...)
	case "matrix":
		runMatrix(readLogins(args[0], args[1]))
	case "advertised":
		printAdvertised(readLogins(args[0], args[1])[0])
	case "sessions":
		checkSessions(args[0], time.Duration(must(strconv.Atoi(args[1])))*time.Millisecond)
	case "in-sync":
		check(retry(func() error { return inSync(args[0], args[1]) }))
	case "muted":
		check(muted(args[0], args[1]))
	case "load":
		loadUntilFileExists(readLogins(args[0], args[1]), args[2], args[3])
	case "handshakes":
		checkHandshakes(readLogins(args[0], args[1])[0], args[2])
	case "revocations":
		checkRevocations(args[0], args[1], args[2])
	case "versions":
		printVersions(args[0])
	case "users":
		printUsers()
	case "codes":
		printCodes(args[0], args[1])
	case "publish":
		publish(args[0], args[1])
	default:
		panic(command)
	}
}
