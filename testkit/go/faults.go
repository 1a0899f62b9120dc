package gregortest

import (
	"slices"
	"strconv"
	"sync/atomic"
	"time"
)

// Action is what a [RequestFault] does in place of an error response.
type Action string

const (
	// Drop loses the request or the response. The connection stays silent until the client times out or the fault ends.
	Drop Action = "drop"
	// Delay holds the request or the response for [RequestFault.Duration].
	Delay Action = "delay"
	// Close closes the connection.
	Close Action = "close"
)

// Timing is whether a [RequestFault] fires before or after the request has taken effect.
type Timing string

const (
	Before Timing = "before" // The broker does not get the request, or gets it late.
	After  Timing = "after"  // The broker handles the request, and the fault affects the response.
)

// Always as [RequestFault.Times] fires a fault until it is removed or the cluster is healed.
const Always = -1

// RequestFault describes a fault of the requests that match all its filters. It has either Error or Action.
type RequestFault struct {
	API             string `json:"api"` // Such as "Produce". Required.
	Topic           string `json:"topic,omitempty"`
	Partition       *int   `json:"partition,omitempty"` // Needs Topic.
	Group           string `json:"group,omitempty"`
	ClientID        string `json:"client_id,omitempty"`
	TransactionalID string `json:"transactional_id,omitempty"`

	Error    string        `json:"error,omitempty"` // The error in the response, such as "NOT_LEADER_OR_FOLLOWER".
	Action   Action        `json:"action,omitempty"`
	Duration time.Duration `json:"-"`               // For Delay.
	When     Timing        `json:"when,omitempty"`  // The default is Before.
	Times    int           `json:"times,omitempty"` // How often the fault fires. The default is once.
	Skip     int           `json:"skip,omitempty"`  // The number of matching requests that pass first.
}

// Fault is an injected [RequestFault].
type Fault struct {
	// ID identifies the fault in [Request.Fault].
	ID int

	kafka   *Kafka
	removed atomic.Pointer[faultStatus]
}

type faultStatus struct {
	ID          int
	Description string
	Fired       int
}

// Inject adds a fault. The test fails if the fault never fires.
func (k *Kafka) Inject(fault RequestFault) *Fault {
	k.t.Helper()
	k.needsHeal.Store(true)
	body := struct {
		RequestFault
		Ms int `json:"ms,omitempty"`
	}{fault, milliseconds(fault.Duration)}
	var status faultStatus
	k.call("POST", "/v1/faults", nil, body, &status)
	injected := &Fault{ID: status.ID, kafka: k}
	k.faults.Store(status.ID, injected)
	return injected
}

// removeFaults makes a call that removes all faults, and fails the test for each that never fired.
func (k *Kafka) removeFaults(method, path string) {
	k.t.Helper()
	var list struct{ Faults []faultStatus }
	k.call(method, path, nil, nil, &list)
	for _, status := range list.Faults {
		if fault, ok := k.faults.LoadAndDelete(status.ID); ok {
			fault.(*Fault).removed.Store(&status)
		}
		if status.Fired == 0 && slices.ContainsFunc(k.earlier, func(f faultStatus) bool { return f.ID == status.ID }) {
			k.t.Errorf("gregor: a fault that predates this test never fired: %s", status.Description)
		} else if status.Fired == 0 {
			k.t.Errorf("gregor: a fault never fired: %s", status.Description)
		}
	}
}

func (f *Fault) call(method string, parameters map[string]string) *faultStatus {
	f.kafka.t.Helper()
	status := f.removed.Load()
	if status == nil {
		f.kafka.call(method, "/v1/faults/"+strconv.Itoa(f.ID), parameters, nil, &status)
	}
	return status
}

// Fired returns how often the fault has fired.
func (f *Fault) Fired() int {
	f.kafka.t.Helper()
	return f.call("GET", nil).Fired
}

// Wait waits up to 30 seconds until the fault has fired.
func (f *Fault) Wait() {
	f.kafka.t.Helper()
	f.WaitFor(1, 0)
}

// WaitFor waits until the fault has fired a number of times. A timeout of zero means 30 seconds.
func (f *Fault) WaitFor(times int, timeout time.Duration) {
	f.kafka.t.Helper()
	status := f.call("GET", map[string]string{"fired": nonzero(times), "timeout_ms": nonzero(milliseconds(timeout))})
	if status.Fired < times {
		f.kafka.t.Fatalf("gregor: the fault was removed after it fired %d times: %s", status.Fired, status.Description)
	}
}

// Remove ends the fault, and returns how often it fired. It then no longer needs to have fired.
func (f *Fault) Remove() int {
	f.kafka.t.Helper()
	status := f.call("DELETE", nil)
	f.removed.Store(status)
	f.kafka.faults.Delete(f.ID)
	return status.Fired
}
