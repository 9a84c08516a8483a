// Package metatest provides the fixtures that tests in all layers share: a metadata store in memory, commands in protobuf text format,
// and image manifests. For images in a remote registry, see blobs/remotetest. For signed images, see cluster/signtest.
package metatest

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Now is a clock for NewSolo. In a synctest bubble it returns the simulated time.
func Now() int64 { return time.Now().UnixNano() }

// NewSolo returns the metadata store of a new cluster. It is closed when the test ends, and a view that is still open fails the test.
func NewSolo(t testing.TB, clock func() int64) *meta.Solo {
	t.Helper()
	store, err := kv.OpenMemory()
	if err != nil {
		t.Fatal(err)
	}
	solo, err := meta.NewSolo(store, clock)
	if err != nil {
		t.Fatal(errors.Join(err, store.Close()))
	}
	t.Cleanup(func() {
		if err := errors.Join(solo.Close(), store.Close()); err != nil {
			t.Error(err)
		}
	})
	return solo
}

// Command formats its arguments like fmt.Sprintf, and parses the result as a command in protobuf text format.
func Command(t testing.TB, format string, args ...any) *metav1.Command {
	t.Helper()
	c := &metav1.Command{}
	if err := prototext.Unmarshal(fmt.Appendf(nil, format, args...), c); err != nil {
		t.Fatal(err)
	}
	return c
}

// Do proposes a command in the format of Command, and fails the test if it is rejected.
func Do(t testing.TB, ledger meta.Ledger, format string, args ...any) *metav1.Result {
	t.Helper()
	result, err := ledger.Propose(t.Context(), Command(t, format, args...))
	if err != nil {
		t.Fatal(err)
	}
	return result
}
