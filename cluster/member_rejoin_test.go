package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pontoon-registry/pontoon/cluster/disk"
)

func TestDiscardDepartedRequiresLeaveOrRemoval(t *testing.T) {
	for how, goes := range map[string]bool{departedLeft: true, departedRemoved: true, departedRecovery: false, departedCopy: false, "": false} {
		dir, ident := t.TempDir(), identity{Format: 1, NodeID: "old", ClusterID: "c"}
		if how != "" {
			ident.Departed = &departure{How: how}
		}
		own := map[string]bool{logFile: true, "state/1.sst": true, "state-ab/2.sst": true, "CURRENT": true, "peers.json": true, electionsFile: true, "node.json": true,
			"storage/layer": false, "secret": false}
		for name := range own {
			at := filepath.Join(dir, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(at), 0o700), disk.WriteJSON(at, ident)); err != nil {
				t.Fatal(err)
			}
		}
		lock, err := lockFile(dir)
		if err != nil {
			t.Fatal(err)
		}
		if id, err := DiscardDeparted(dir); id != "" || (err != nil) != goes {
			t.Errorf("%q, while it still runs: %q, %v", how, id, err)
		}
		lock.Close()
		if id, err := DiscardDeparted(dir); err != nil || (id == "old") != goes {
			t.Errorf("%q: %q, %v", how, id, err)
		}
		for name, its := range own {
			if _, err := os.Stat(filepath.Join(dir, name)); (err != nil) != (goes && its) {
				t.Errorf("%q: %s: %v", how, name, err)
			}
		}
	}
}
