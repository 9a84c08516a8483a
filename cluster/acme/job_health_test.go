package acme

import (
	"crypto/x509"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/meta/healthtest"
)

func TestAnOrderThatFailsIsAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys, err := trust.New([]string{firstSecret}, "public", nil)
		if err != nil {
			t.Fatal(err)
		}
		ledger := healthtest.NewLedger(t)
		c := Config{
			Directory: "unsupported:", Hosts: []string{"a.test"}, Roots: func() *x509.CertPool { return nil },
			Ledger: ledger, Sealer: keys, Log: slog.New(slog.DiscardHandler),
		}
		for range 2 { // the second leader makes no attempt yet
			job := healthtest.Start(t, Open(t.Context(), c).Lead)
			job.After(30*time.Second, "attempt 1 failed")
			job.Stop()
		}
		ledger.Break(t, pollInterval, Open(t.Context(), c).Run)
		c.Hosts = nil
		ledger.Break(t, pollInterval, Open(t.Context(), c).Lead)
	})
}
