package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cluster/adopt"
	adoptverb "github.com/pontoon-registry/pontoon/cmd/adopt"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func newAdopt(a *app) *cobra.Command {
	return adoptverb.Verb(adoptverb.Program{Frame: a.frame(), Dial: func(ctx context.Context) (adminv1connect.AdoptServiceClient, error) {
		c, err := a.dial(ctx)
		if err != nil {
			return nil, err
		}
		return c.adopt, nil
	}})
}

// adopter needs r.stores and r.remotes. Its patience outlasts an election.
func (r *registry) adopter(ledger meta.Ledger) *adopt.Adopter {
	return &adopt.Adopter{Ledger: ledger, Stores: r.stores, Remote: r.remotes.Client, Untagged: r.cfg.GC.Untagged, Patience: time.Minute}
}
