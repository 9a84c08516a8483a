// Package replaytest records the log entries that a test binary applies, so that `make replay` can apply them with earlier
// releases. Only tests may import it. It does not record changes that bypass the log, such as restores.
package replaytest

import (
	"encoding/gob"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/internal/applyhook"
)

// Record records into a new file in the folder PONTOON_TEST_RECORD. It returns false if that variable is not set, or if the program
// is not a test. A failure to record causes a panic. A package joins `make replay` with this line in a test file:
//
//	var _ = replaytest.Record()
func Record() bool {
	dir := os.Getenv("PONTOON_TEST_RECORD")
	if dir == "" || !testing.Testing() {
		return false
	}
	var mu sync.Mutex
	encoder := sync.OnceValue(func() *gob.Encoder {
		file, err := os.CreateTemp(dir, filepath.Base(os.Args[0])+".*")
		if err != nil {
			panic(fmt.Errorf("record log entries: %w", err))
		}
		return gob.NewEncoder(file) // unbuffered, because the file stays open until the process exits
	})
	applyhook.Observe = func(e applyhook.Entry) {
		if e.Data == nil {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		if err := encoder().Encode(e); err != nil {
			panic(fmt.Errorf("record log entry %d: %w", e.Index, err))
		}
	}
	return true
}
