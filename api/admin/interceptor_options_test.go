package admin

import (
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestOptionsAreRefusedUntilTheirVersion(t *testing.T) {
	f := newAccessFixture(t)
	defer func(own *meta.Solo) { f.ledger = own }(f.ledger) // newAccessFixture closes its own ledger
	f.ledger = oldVersionLedger(t).(*meta.Solo)
	if err := f.ledger.Configure(t.Context(), meta.DefaultSettings()); err != nil {
		t.Fatal(err)
	}
	f.serve(func(*Config) {})
	const entry = "'name':'n','repositories':['**'],'tags':['*'],"
	const protect = "{'dryRun':true,'sections':['protect'],'policy':{'protections':[{" + entry + "'move':['nobody'],'exceptTags':['dev']}]}}"
	const plan = "{'policy':{'rules':[{" + entry + "'deleteReplaced':0}]}}"
	const gate = "{'preview':true,'policy':{'gates':[{" + entry + "'denyUnscanned':true}]}}"
	f.propose(t, &metav1.Command{Kind: &metav1.Command_RaiseVersion{RaiseVersion: &metav1.RaiseVersion{Version: 9}}})
	f.want("socket", "ApplyPolicy", protect, "failed_precondition", "except_tags", "finalize")
	f.want("socket", "PlanRetention", plan, "failed_precondition", "delete_replaced", "finalize")
	f.want("socket", "SetVerdictPolicy", gate, "failed_precondition", "unscanned: deny", "finalize")
	f.propose(t, &metav1.Command{Kind: &metav1.Command_RaiseVersion{RaiseVersion: &metav1.RaiseVersion{Version: 10}}})
	f.want("socket", "ApplyPolicy", protect)
	f.want("socket", "PlanRetention", plan)
}

func TestARevocationWarnsBeforeFinalization(t *testing.T) {
	f := newAccessFixture(t)
	defer func(own *meta.Solo) { f.ledger = own }(f.ledger) // newAccessFixture closes its own ledger
	f.ledger = oldVersionLedger(t).(*meta.Solo)
	if err := f.ledger.Configure(t.Context(), meta.DefaultSettings()); err != nil {
		t.Fatal(err)
	}
	f.serve(func(*Config) {})
	revoke := "{'revocation':{'what':'key','repositories':'**','reason':'leak','id':'" + strings.Repeat("a", 64) + "'}}"
	f.propose(t, &metav1.Command{Kind: &metav1.Command_RaiseVersion{RaiseVersion: &metav1.RaiseVersion{Version: 11}}})
	f.want("socket", "SetRevocation", revoke, "until the upgrade is finalized")
	f.propose(t, &metav1.Command{Kind: &metav1.Command_RaiseVersion{RaiseVersion: &metav1.RaiseVersion{Version: 12}}})
	f.want("socket", "SetRevocation", revoke, "!warnings")
}
