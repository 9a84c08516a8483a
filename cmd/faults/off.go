//go:build !faults

package faults

import (
	"context"
	"log/slog"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/meta"
)

// Faults injects faults in builds with the tag `faults`. In this build its methods are no-ops, which
// TestAReleaseHasNoFaults verifies.
type Faults struct{}

// Open returns nil.
func Open(context.Context, func(string) string, *slog.Logger) (*Faults, error) { return nil, nil }

// Close does nothing.
func (*Faults) Close() error { return nil }

// Seams returns no hooks.
func (*Faults) Seams() cluster.Seams { return cluster.Seams{} }

// Now returns nil, which selects the real clock.
func (*Faults) Now() func() time.Time { return nil }

// Store returns s unchanged.
func (*Faults) Store(_ string, s blobs.Store) blobs.Store { return s }

// CacheDisk returns nil, which means no hook.
func (*Faults) CacheDisk() func(verb string) error { return nil }

// Objects returns o unchanged.
func (*Faults) Objects(o blobs.Objects) blobs.Objects { return o }

// Archive returns a unchanged.
func (*Faults) Archive(a blobs.Archive) blobs.Archive { return a }

// Ledger returns l unchanged.
func (*Faults) Ledger(l meta.Ledger) meta.Ledger { return l }
