package server

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/seal"
)

// lastSealTimeout limits the delay of a shutdown without a quorum.
const lastSealTimeout = time.Second

func (r *registry) openBatch(context.Context) error {
	r.batch = seal.NewBatch(r.localState())
	return nil
}

func (r *registry) runSeals(ctx context.Context) error { return r.batch.Run(ctx, r.cfg.GC.Orphans) }

// sealLastWrites keeps the orphans of a stopping node from becoming leftovers.
func (r *registry) sealLastWrites(ctx context.Context) {
	if !r.isMember() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lastSealTimeout)
	defer cancel()
	if err := r.batch.Seal(ctx); err != nil {
		r.log.Info("recently failed uploads may remain in the store as leftovers: see `pontoon gc status`", "error", err)
	}
}
