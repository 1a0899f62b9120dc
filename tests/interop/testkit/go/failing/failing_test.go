// Package failing has the tests that must not pass.
package failing

import (
	"fmt"
	"os"
	"testing"
	"time"

	"gregor/gregortest"
)

func Test_unfired(t *testing.T) {
	gregortest.New(t).Inject(gregortest.RequestFault{API: "Produce", Action: gregortest.Close})
}

func Test_refused(t *testing.T) {
	gregortest.New(t).Inject(gregortest.RequestFault{API: "Produce", Error: "NO_SUCH_ERROR"})
}

func Test_misconfigured(t *testing.T) {
	gregortest.NewWith(t, gregortest.Options{Properties: map[string]string{"num.partitions": "many"}})
}

func Test_demanding(t *testing.T) {
	gregortest.NewWith(t, gregortest.Options{
		Nodes: 2, Racks: []string{"b"}, TLS: true, SASL: "plain", AdvertisedHost: "gateway", AdvertisedPort: 9,
	})
}

func Test_innocent(t *testing.T) {
	kafka := gregortest.NewWith(t, gregortest.Options{
		Nodes: 1, Racks: []string{"a"}, SASL: "scram", Properties: map[string]string{"num.partitions": "7"},
	})
	fmt.Println("requests:", len(kafka.Requests(gregortest.RequestFilter{API: "Produce"})))
}

func Test_killed(t *testing.T) {
	kafka := gregortest.New(t)
	kafka.Pause(gregortest.NodeID(1))
	fmt.Println("holding", os.Getpid(), kafka.Cluster().Directory)
	time.Sleep(time.Minute)
}
