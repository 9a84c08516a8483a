package cluster

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	tidyEvery = 10 * time.Second
	// tidyStep bounds what one command of a duty touches, so that others need not wait, and tidyPages the pages that
	// one step reads.
	tidyStep  = 1000
	tidyPages = 32
	// tidySteps bounds the commands of one kind in a pass. That is 3,200 rows a second, or those of 800 small images.
	tidySteps = 32
)

// tidier lets what has expired by the cluster's clock go, in bounded steps. It
// only suggests: Apply decides each again. One per term.
type tidier struct {
	id     string
	cfg    *Config
	ledger meta.Ledger
	// upload is where the scan of uploads goes on.
	upload string
	// counted events are those up to event; trimmed ones are taken off.
	event   meta.EventCursor
	counted int64
}

func (t *tidier) run(ctx context.Context, _ Leadership) error {
	*t = tidier{id: t.id, cfg: t.cfg, ledger: t.ledger}
	return every(ctx, t.cfg.brisk(tidyEvery), t.pass)
}

func (t *tidier) pass(ctx context.Context) error {
	if err := t.drain(ctx, t.locks); err != nil {
		return err
	}
	if err := t.drain(ctx, t.uploads); err != nil {
		return err
	}
	return t.drain(ctx, t.events)
}

// drain proposes step after step while they are full: one for each pass would fall behind a busy registry for ever.
func (t *tidier) drain(ctx context.Context, next func(*meta.View) (*metav1.Command, error)) error {
	rhythm := pace.Rhythm{Times: 4, Most: 200 * time.Millisecond, Begun: time.Now()}
	for range tidySteps {
		if rows, err := t.step(ctx, next); err != nil || rows < tidyStep {
			return err
		}
		if err := rhythm.Rest(ctx); err != nil {
			return err
		}
	}
	return nil
}

// step proposes what next finds, if anything, and answers how many rows that changed.
func (t *tidier) step(ctx context.Context, next func(*meta.View) (*metav1.Command, error)) (int64, error) {
	var c *metav1.Command
	err := t.ledger.View(ctx, meta.Read{}, func(v *meta.View) (err error) {
		c, err = next(v)
		return err
	})
	if err != nil || c == nil {
		return 0, err
	}
	c.Envelope = job.Envelope("system:tidy", t.id)
	result, err := t.ledger.Propose(ctx, c)
	rows := result.GetCount().GetRows()
	if c.GetTrimEvents() != nil {
		t.counted -= rows
	}
	return rows, err
}

func (t *tidier) locks(v *meta.View) (*metav1.Command, error) {
	names, err := v.ExpiredLocks(tidyStep)
	if err != nil || len(names) == 0 {
		return nil, err
	}
	return &metav1.Command{Kind: &metav1.Command_ExpireLocks{ExpireLocks: &metav1.ExpireLocks{Names: names}}}, nil
}

// uploads goes through all uploads, some pages a step, and from the start again after the last.
func (t *tidier) uploads(v *meta.View) (*metav1.Command, error) {
	var ids []string
	for range tidyPages {
		rows, more, err := v.Uploads(t.upload, tidyStep)
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			t.upload = row.ID
			if row.GetExpires() <= v.ClusterTime() {
				ids = append(ids, row.ID)
			}
			if len(ids) == tidyStep {
				return expireUploads(ids), nil
			}
		}
		if !more {
			t.upload = ""
			break
		}
	}
	return expireUploads(ids), nil
}

func expireUploads(ids []string) *metav1.Command {
	if len(ids) == 0 {
		return nil
	}
	return &metav1.Command{Kind: &metav1.Command_ExpireUploads{ExpireUploads: &metav1.ExpireUploads{Ids: ids}}}
}

// followerPatience is by how much events may be too old while a follower has yet to see them. They may be twice too many.
const followerPatience = 7 * 24 * time.Hour

// events finds the oldest that are too many or too old.
func (t *tidier) events(v *meta.View) (*metav1.Command, error) {
	system, err := v.System()
	if err != nil {
		return nil, err
	}
	if err := t.count(v); err != nil {
		return nil, err
	}
	oldest, _, err := v.Events(meta.EventCursor{}, tidyStep)
	if err != nil {
		return nil, err
	}
	slowest, err := v.Followers().Slowest()
	if err != nil {
		return nil, err
	}
	trim := &metav1.TrimEvents{}
	for _, e := range oldest {
		count, age := system.GetSettings().GetEventCount(), system.GetSettings().GetEventAge()
		if e.Compare(slowest) > 0 {
			count, age = 2*count, age+int64(followerPatience)
		}
		if t.counted-int64(trim.Limit) <= count && e.GetClusterTime()+age > v.ClusterTime() {
			break
		}
		trim.Before, trim.Limit = e.Index+1, trim.Limit+1
	}
	if trim.Limit == 0 {
		return nil, nil
	}
	return &metav1.Command{Kind: &metav1.Command_TrimEvents{TrimEvents: trim}}, nil
}

// count goes on counting where the last step ended.
func (t *tidier) count(v *meta.View) error {
	_, err := job.ReadEvents(v, &t.event, tidyStep, tidyPages, func(meta.EventItem) bool {
		t.counted++
		return true
	})
	return err
}
