package owner

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
)

func TestProbeDetectsRejectedMatchingVersion(t *testing.T) {
	store := mem.New(0)
	claim(t, store)
	s := interceptedStore{Objects: store,
		absent: func(context.Context, string, []byte) (string, error) { return "", blobs.ErrExists },
		match:  func(context.Context, string, []byte, string) (string, error) { return "", blobs.ErrChanged },
	}
	if _, err := store.PutIfAbsent(t.Context(), probeName, nil); err != nil {
		t.Fatal(err)
	}
	if err := markerFor(s, ownerAt(1, "")).Raise(t.Context(), 1); !errors.Is(err, ErrNotOwner) || !strings.Contains(err.Error(), "although the version matches") {
		t.Errorf("got %v", err)
	}
}

func TestUnsupportedMarkerIsNotReportedAsRemoved(t *testing.T) {
	m := markerFor(interceptedStore{Objects: mem.New(0), absent: func(context.Context, string, []byte) (string, error) { return "", blobs.ErrUnsupported }}, ownerAt(1, ""))
	if err := m.Raise(t.Context(), 1); !errors.Is(err, ErrNotOwner) {
		t.Fatal(err)
	}
	s, err := m.Look(t.Context())
	if err != nil || !strings.Contains(s.Problem(), "does not support conditional writes") || strings.Contains(s.Problem(), "removed") {
		t.Errorf("%v: %s", err, s.Problem())
	}
}
