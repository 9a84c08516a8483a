package census

import (
	"testing"
	"testing/synctest"

	"github.com/pontoon-registry/pontoon/meta/healthtest"
)

func TestTheJobReportsItsHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ledger := healthtest.NewLedger(t)
		c := &Census{Ledger: ledger}
		ledger.Break(t, minPause, c.Lead)
	})
}
