package lifecycle

import (
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/healthtest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestRenameJobCompletesRenamesAndUndoesRejectedOnes(t *testing.T) {
	withHarness(t, func(w *harness, k Keeper) {
		w.push("a/x", "v", 400) // several steps
		w.push("a/y", "v", 2)
		w.do(`start_rename {from: "a/x" repository: "b/x"}`)
		w.do(`start_rename {from: "a/y" repository: "c/y"}`)
		w.do(`set_quota {project: "c" quota {tags: 1}}`)
		job := healthtest.Start(w.t, k.Rename)
		defer job.Stop()
		job.After(2*renameInterval, "")
		v := w.state.View()
		defer v.Close()
		if r, _ := v.Rename("a/x"); r.GetState() != metav1.RenameState_RENAME_STATE_DONE || r.GetCopied() != 401 || r.GetTotal() != 401 {
			w.t.Errorf("the first rename is %v", r)
		}
		if r, _ := v.Rename("a/y"); r.GetState() != metav1.RenameState_RENAME_STATE_UNDONE || !strings.HasPrefix(r.GetFailure(), "quota of project c") {
			w.t.Errorf("the second rename is %v", r)
		}
		w.push("a/y", "later", 1)
	})
}

func TestRenameJobReportsItsHealth(t *testing.T) {
	withHarness(t, func(w *harness, k Keeper) {
		ledger := &healthtest.Ledger{Ledger: w}
		k.Ledger = ledger
		ledger.Break(w.t, renameInterval, k.Rename)
	})
}
