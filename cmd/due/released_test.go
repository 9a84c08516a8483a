package due

import (
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
)

func TestTasksReportsATaskThatNeverRan(t *testing.T) {
	store, err := kv.OpenMemory()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = store.Close() }()
	ledger, err := meta.NewSolo(store, func() int64 { return time.Now().UnixNano() })
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ledger.Close() }()
	c := &config.Config{GC: config.GCConfig{Enabled: true, Schedule: "0 3 * * *"}}
	if got := Tasks(c, ledger, time.Now()); !got["gc"] || got["backup"] {
		t.Errorf("got %v, want only gc to be due", got)
	}
}
