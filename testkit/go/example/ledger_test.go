package ledger

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"gregor/gregortest"
)

func TestPaymentIsCreditedOnceWhenCommitFails(t *testing.T) {
	kafka := gregortest.New(t)
	payments, group := kafka.Topic("payments"), kafka.Group("ledger")

	producer, err := kgo.NewClient(kgo.SeedBrokers(kafka.Brokers()...))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	payment := &kgo.Record{Topic: payments, Key: []byte("payment-1"), Value: []byte("100")}
	if err := producer.ProduceSync(t.Context(), payment).FirstErr(); err != nil {
		t.Fatal(err)
	}

	// The first commit fails, as if a rebalance had begun while the service processed the payment.
	kafka.Inject(gregortest.RequestFault{API: "OffsetCommit", Group: group, Error: "REBALANCE_IN_PROGRESS"})

	ledger := New()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	stopped := make(chan error, 1)
	go func() { stopped <- ledger.Run(ctx, kafka.Brokers(), payments, group) }()
	kafka.Ready(gregortest.Readiness{Topics: []string{payments}, Groups: []string{group}, NoLag: true})
	stop()
	if err := <-stopped; err != nil {
		t.Fatal(err)
	}

	if ledger.Balance != 100 {
		t.Errorf("the balance is %d, want 100", ledger.Balance)
	}
}
