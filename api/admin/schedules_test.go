package admin

import (
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestSchedulesInDaysWaitUntilEveryNodeCanParseThem(t *testing.T) {
	o := newAccessFixture(t)
	defer func(own *meta.Solo) { o.ledger = own }(o.ledger) // newAccessFixture closes its own ledger
	o.ledger = formerCluster(t).(*meta.Solo)
	if err := o.ledger.Configure(t.Context(), meta.DefaultSettings()); err != nil {
		t.Fatal(err)
	}
	o.serve(func(*Config) {})
	raise := func(version uint32) {
		o.propose(t, &metav1.Command{Kind: &metav1.Command_RaiseVersion{RaiseVersion: &metav1.RaiseVersion{Version: version}}})
	}
	const (
		retention = "{'preview':true,'policy':{'schedule':'@every 1d'}}"
		mirror    = "{'name':'m','rule':{'repositories':'**','remote':'up','schedule':'@every 1w'}}"
	)
	raise(9)
	o.want("socket", "SetRetention", retention, "failed_precondition", "finalize", "in hours")
	o.want("socket", "CreateMirror", mirror, "failed_precondition", "finalize", "in hours")
	for _, schedule := range []string{"@every 24h", "@weekly", "CRON_TZ=Europe/Madrid @every 1h"} {
		o.want("socket", "SetRetention", "{'preview':true,'policy':{'schedule':'"+schedule+"'}}")
	}
	raise(meta.NewestVersion)
	o.want("socket", "SetRetention", retention)
	o.want("socket", "CreateMirror", mirror, "not_found", "!finalize") // the remote does not exist
}
