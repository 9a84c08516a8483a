package cluster

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	expiryInterval = 10 * time.Second
	// expiryBatch limits the rows that one command changes, so that it does not delay other writes. expiryPages limits
	// the pages that one step reads.
	expiryBatch = 1000
	expiryPages = 32
	// maxExpirySteps limits the commands of one kind per pass. That is 3,200 rows a second, or about 800 small images.
	maxExpirySteps = 32
)

// expiryJob is the leader job that deletes expired locks, uploads and events in batches. The state machine validates each
// deletion again. The job's progress is reset for each term.
type expiryJob struct {
	id     string
	cfg    *Config
	ledger meta.Ledger
	// uploadCursor is where the scan of uploads resumes.
	uploadCursor string
	// counted is the number of events up to eventCursor, minus those already trimmed.
	eventCursor meta.EventCursor
	counted     int64
}

func (j *expiryJob) run(ctx context.Context, _ Leadership) error {
	*j = expiryJob{id: j.id, cfg: j.cfg, ledger: j.ledger}
	return every(ctx, j.cfg.scaleInterval(expiryInterval), j.pass)
}

func (j *expiryJob) pass(ctx context.Context) error {
	if err := j.drain(ctx, j.expiredLocks); err != nil {
		return err
	}
	if err := j.drain(ctx, j.expiredUploads); err != nil {
		return err
	}
	return j.drain(ctx, j.expiredEvents)
}

// drain proposes batches while they are full. One batch per pass could not keep up with a busy registry.
func (j *expiryJob) drain(ctx context.Context, next func(*meta.View) (*metav1.Command, error)) error {
	rhythm := pace.Rhythm{Times: 4, Most: 200 * time.Millisecond, Begun: time.Now()}
	for range maxExpirySteps {
		health.Progress(ctx)
		if rows, err := j.step(ctx, next); err != nil || rows < expiryBatch {
			return err
		}
		if err := rhythm.Rest(ctx); err != nil {
			return err
		}
	}
	return nil
}

// step proposes the command that next returns, if any, and returns the number of changed rows.
func (j *expiryJob) step(ctx context.Context, next func(*meta.View) (*metav1.Command, error)) (int64, error) {
	var c *metav1.Command
	err := j.ledger.View(ctx, meta.Read{}, func(v *meta.View) (err error) {
		c, err = next(v)
		return err
	})
	if err != nil || c == nil {
		return 0, err
	}
	c.Envelope = job.Envelope("system:tidy", j.id)
	result, err := j.ledger.Propose(ctx, c)
	rows := result.GetCount().GetRows()
	if c.GetTrimEvents() != nil {
		j.counted -= rows
	}
	return rows, err
}

func (j *expiryJob) expiredLocks(v *meta.View) (*metav1.Command, error) {
	names, err := v.ExpiredLocks(expiryBatch)
	if err != nil || len(names) == 0 {
		return nil, err
	}
	return &metav1.Command{Kind: &metav1.Command_ExpireLocks{ExpireLocks: &metav1.ExpireLocks{Names: names}}}, nil
}

// expiredUploads scans a limited number of pages for expired uploads, and wraps around after the last page.
func (j *expiryJob) expiredUploads(v *meta.View) (*metav1.Command, error) {
	var ids []string
	for range expiryPages {
		rows, more, err := v.Uploads(j.uploadCursor, expiryBatch)
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			j.uploadCursor = row.ID
			if row.GetExpires() <= v.ClusterTime() {
				ids = append(ids, row.ID)
			}
			if len(ids) == expiryBatch {
				return expireUploads(ids), nil
			}
		}
		if !more {
			j.uploadCursor = ""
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

// consumerGrace extends the age limit of events that an event consumer has not read yet. The count limit for such events
// is doubled too.
const consumerGrace = 7 * 24 * time.Hour

// expiredEvents returns a command that trims the oldest events beyond the count or age limit, or nil.
func (j *expiryJob) expiredEvents(v *meta.View) (*metav1.Command, error) {
	system, err := v.System()
	if err != nil {
		return nil, err
	}
	if err := j.countEvents(v); err != nil {
		return nil, err
	}
	oldest, _, err := v.Events(meta.EventCursor{}, expiryBatch)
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
			count, age = 2*count, age+int64(consumerGrace)
		}
		if j.counted-int64(trim.Limit) <= count && e.GetClusterTime()+age > v.ClusterTime() {
			break
		}
		trim.Before, trim.Limit = e.Index+1, trim.Limit+1
	}
	if trim.Limit == 0 {
		return nil, nil
	}
	return &metav1.Command{Kind: &metav1.Command_TrimEvents{TrimEvents: trim}}, nil
}

// countEvents continues counting events from the cursor.
func (j *expiryJob) countEvents(v *meta.View) error {
	_, err := job.ReadEvents(v, &j.eventCursor, expiryBatch, expiryPages, func(meta.EventItem) bool {
		j.counted++
		return true
	})
	return err
}
