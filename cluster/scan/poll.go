package scan

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// pageSize is the number of rows that one view reads.
const pageSize = 500

// poll fills the queues from the metadata store and publishes the status of the scanners.
func (t *term) poll(ctx context.Context) error {
	var rows []*metav1.Scanner
	err := t.view(ctx, func(v *meta.View) (err error) {
		if rows, err = v.Scanners(); err != nil {
			return err
		}
		if t.isolated != v.IsolatesAttachments() || t.strictVEX != v.MatchesVEXStrictly() { // an upgrade was finalized
			t.isolated, t.strictVEX = v.IsolatesAttachments(), v.MatchesVEXStrictly()
			for _, p := range t.pipelines {
				pace.Signal(p.sweepNow)
			}
		}
		return t.queueWanted(v)
	})
	for _, p := range t.pipelines {
		err = cmp.Or(err, p.recount(ctx))
	}
	if err == nil {
		err = t.publishStatus(ctx, rows)
	}
	for more := len(t.pipelines) > 0; more && err == nil; {
		health.Progress(ctx)
		err = t.view(ctx, func(v *meta.View) (err error) {
			more, err = t.queueEvents(v)
			return err
		})
	}
	if err == nil && t.isolated {
		err = t.serveRequests(ctx)
	}
	for _, p := range t.pipelines {
		p.queue.PromoteDue(time.Now())
	}
	return err
}

func (t *term) queueWanted(v *meta.View) error {
	all, err := v.Wanted(metav1.Examination_EXAMINATION_SCAN, pageSize)
	for _, w := range all {
		for _, p := range t.pipelines {
			item := workItem{w.GetRepository(), meta.Digest(w.GetDigest())}
			report, err := v.Report(item.digest, p.Name)
			if err != nil {
				return err
			}
			failedEarlier := report.GetOutcome() == outcomeFailed && report.GetTried().GetIndex() < w.GetAsked().GetIndex()
			isMissing := failedEarlier || report.GetOutcome() == metav1.ScanOutcome_SCAN_OUTCOME_UNSPECIFIED
			if p.covers(item.repository) && (isMissing || v.AwaitsRescan(item.digest, p.Name, time.Now().UnixNano())) {
				p.queue.Add(item, priorityWanted) // if the queue is full, the next poll adds it
			}
		}
	}
	return err
}

// queueEvents queues the images that the next page of events affects. It needs no durable cursor, because a sweep runs at
// the start of a term (SCAN-1) and after missed events.
func (t *term) queueEvents(v *meta.View) (more bool, err error) {
	gap, err := job.SkipTrimmed(v, &t.cursor)
	if err != nil {
		return false, err
	}
	if gap != nil {
		for _, p := range t.pipelines {
			pace.Signal(p.sweepNow)
		}
	}
	var eventErr error
	more, err = job.ReadEvents(v, &t.cursor, pageSize, 1, func(e meta.EventItem) bool {
		eventErr = t.queueEvent(v, e.Event)
		return eventErr == nil
	})
	return more, cmp.Or(err, eventErr)
}

func (t *term) queueEvent(v *meta.View, e *metav1.Event) error {
	var image meta.Digest
	switch e.GetAction() {
	case metav1.Action_ACTION_RENAME_REPOSITORY, // other scanners may apply, and queued scans have the old name
		metav1.Action_ACTION_RESTORE_REPOSITORY: // its images were hidden when their events were written
		for _, p := range t.pipelines {
			pace.Signal(p.sweepNow)
		}
	case metav1.Action_ACTION_DELETE_MANIFEST:
		for _, p := range t.pipelines {
			p.queuePushed(p.vexIndex.take(meta.Digest(e.GetBefore()))...)
		}
		return nil
	case metav1.Action_ACTION_PUT_TAG, metav1.Action_ACTION_DELETE_TAG:
		image = meta.SubjectOfTag(e.GetTag())
		if image == "" {
			image = meta.Digest(e.GetAfter())
		}
	case metav1.Action_ACTION_PUSH_MANIFEST:
		row, err := v.Manifest(e.GetRepository(), meta.Digest(e.GetAfter()))
		if err != nil {
			return ignoreNotFound(err)
		}
		if err := t.queueImage(v, e.GetRepository(), meta.Digest(row.GetSubject())); err != nil {
			return err
		}
		image = meta.Digest(e.GetAfter())
		for _, p := range t.pipelines { // it may be a copied VEX document that was pushed again
			p.queuePushed(p.vexIndex.take(image)...)
		}
	}
	return t.queueImage(v, e.GetRepository(), image)
}

// queueImage queues the platforms of an image. It does nothing for an empty digest.
func (t *term) queueImage(v *meta.View, repository string, image meta.Digest) error {
	if image == "" {
		return nil
	}
	platforms, err := v.Platforms(repository, image)
	for _, p := range t.pipelines {
		for _, d := range platforms {
			p.queuePushed(workItem{repository, d})
		}
	}
	return ignoreNotFound(err)
}

func (p *pipeline) queuePushed(items ...workItem) {
	for _, item := range items {
		if p.covers(item.repository) && !p.queue.Add(item, priorityPushed) {
			pace.Signal(p.sweepNow)
		}
	}
}

func ignoreNotFound(err error) error {
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return nil
	}
	return err
}

// publishStatus writes the scanners' rows if they have changed. Values that this term has not learned yet are kept from
// the old rows.
func (t *term) publishStatus(ctx context.Context, old []*metav1.Scanner) error {
	var rows []*metav1.Scanner
	same := len(old) == len(t.pipelines)
	for _, p := range t.pipelines {
		var previous *metav1.Scanner
		if i := slices.IndexFunc(old, func(s *metav1.Scanner) bool { return s.GetName() == p.Name }); i >= 0 {
			previous = old[i]
		}
		row := &metav1.Scanner{
			Name:         p.Name,
			Repositories: p.Repositories,
			DatabaseAge:  int64(p.DatabaseAge),
			Program:      previous.GetProgram(),
			DatabaseTime: previous.GetDatabaseTime(),
			Trouble:      previous.GetTrouble(),
			Since:        previous.GetSince(),
			Warning:      previous.GetWarning(),
			Failures:     previous.GetFailures(),
		}
		if h := p.health.Load(); h != nil {
			row.Trouble = h.downReason
			if h.product != "" {
				row.Program = meta.Line(h.product, maxProduct)
			}
			if database := p.database(h); !database.IsZero() {
				row.DatabaseTime = database.UnixNano()
			}
			if t.isolated {
				row.Warning, row.Failures = h.warning, p.failures.messages()
			}
		}
		same = same && proto.Equal(row, previous)
		row.Since, rows = nil, append(rows, row)
	}
	if same {
		return nil
	}
	return t.propose(ctx, &metav1.Command{Kind: &metav1.Command_SetScanners{SetScanners: &metav1.SetScanners{Scanners: rows}}})
}
