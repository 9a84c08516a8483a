package replica

import (
	"context"
	"sync"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
)

// readProgress lets the read of a whole store continue after an error or a change of leader.
type readProgress struct {
	checkpoints job.Checkpoints
	// through is the last key of the finished pages. intact holds the keys of the other layers that were verified.
	through string
	intact  sync.Map
}

func (p *readProgress) needs(l ListedLayer) bool {
	_, intact := p.intact.Load(l.Key)
	return l.suspect || (l.Key > p.through && !intact)
}

func (p *readProgress) advance(ctx context.Context, key string) {
	if key > p.through {
		p.through = key
		p.intact.Clear()
		_ = p.checkpoints.Save(ctx, "", []byte(key)) // The next leader would only repeat some reads.
	}
}

// verifyLastStore reads all layers in the only store that remains after a removal. It continues the read with the same name.
func (c *removalCheck) verifyLastStore(ctx context.Context, last RegionStore, name string) error {
	p := c.reads[name]
	if p == nil {
		checkpoints := job.Checkpoints{Ledger: c.cfg.Ledger, Actor: regionActor, Scope: "removal " + name}
		p = &readProgress{checkpoints: checkpoints, through: string(checkpoints.Load(ctx, ""))}
		c.reads[name] = p
	}
	listing := Listing{
		Reader: c.watched[last.Region].limited, Damaged: true, Needs: p.needs, progress: p, recoverMissing: c.recoverFromDraining,
	}
	_, err := c.dropMissingCopies(ctx, last, listing)
	return err
}
