package bench

import (
	"testing"

	"gregor/gregortest"
)

// TestStart starts a cluster with the test library for Go, and creates a topic.
func TestStart(t *testing.T) {
	gregortest.New(t).Topic("orders")
}
