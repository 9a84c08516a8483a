package admin

import (
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestSchedulesInDaysWaitUntilEveryNodeCanParseThem(t *testing.T) {
	f := newAccessFixture(t)
	defer func(own *meta.Solo) { f.ledger = own }(f.ledger) // newAccessFixture closes its own ledger
	f.ledger = oldVersionLedger(t).(*meta.Solo)
	if err := f.ledger.Configure(t.Context(), meta.DefaultSettings()); err != nil {
		t.Fatal(err)
	}
	f.serve(func(*Config) {})
	raise := func(version uint32) {
		f.propose(t, &metav1.Command{Kind: &metav1.Command_RaiseVersion{RaiseVersion: &metav1.RaiseVersion{Version: version}}})
	}
	const (
		retention = "{'preview':true,'policy':{'schedule':'@every 1d'}}"
		mirror    = "{'name':'m','rule':{'repositories':'**','remote':'up','schedule':'@every 1w'}}"
	)
	raise(9)
	f.want("socket", "SetRetention", retention, "failed_precondition", "finalize", "in hours")
	f.want("socket", "CreateMirror", mirror, "failed_precondition", "finalize", "in hours")
	for _, schedule := range []string{"@every 24h", "@weekly", "CRON_TZ=Europe/Madrid @every 1h"} {
		f.want("socket", "SetRetention", "{'preview':true,'policy':{'schedule':'"+schedule+"'}}")
	}
	raise(meta.NewestVersion)
	f.want("socket", "SetRetention", retention)
	f.want("socket", "CreateMirror", mirror, "not_found", "!finalize") // the remote does not exist
}
