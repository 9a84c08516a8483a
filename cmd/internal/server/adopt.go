package server

import (
	"time"

	"github.com/pontoon-registry/pontoon/cluster/adopt"
	"github.com/pontoon-registry/pontoon/meta"
)

// adopter needs r.stores and r.remotes. Its patience outlasts an election.
func (r *registry) adopter(ledger meta.Ledger) *adopt.Adopter {
	return &adopt.Adopter{Ledger: ledger, Stores: r.stores, Remote: r.remotes.Client, Untagged: r.cfg.GC.Untagged, Patience: time.Minute}
}
