package scan

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// page is how many rows one View reads.
const page = 500

// look fills the queues from the ledger, and tells it how the scanners are.
func (t *term) look(ctx context.Context) error {
	var rows []*metav1.Scanner
	err := t.view(ctx, func(v *meta.View) (err error) {
		if rows, err = v.Scanners(); err != nil {
			return err
		}
		if !t.isolated && v.IsolatesAttachments() { // an upgrade was finalized
			t.isolated = true
			for _, l := range t.lanes {
				signal(l.unswept)
			}
		}
		return t.takeWanted(v)
	})
	for _, l := range t.lanes {
		err = cmp.Or(err, l.recount(ctx))
	}
	if err == nil {
		err = t.publish(ctx, rows)
	}
	for more := len(t.lanes) > 0; more && err == nil; {
		err = t.view(ctx, func(v *meta.View) (err error) {
			more, err = t.takeEvents(v)
			return err
		})
	}
	for _, l := range t.lanes {
		l.queue.PromoteDue(time.Now())
	}
	return err
}

func (t *term) takeWanted(v *meta.View) error {
	all, err := v.Wanted(metav1.Examination_EXAMINATION_SCAN, page)
	for _, w := range all {
		for _, l := range t.lanes {
			j := workItem{w.GetRepository(), meta.Digest(w.GetDigest())}
			report, err := v.Report(j.digest, l.Name)
			if err != nil {
				return err
			}
			if l.covers(j.repository) && report.GetOutcome() == metav1.ScanOutcome_SCAN_OUTCOME_UNSPECIFIED {
				l.queue.Add(j, wanted) // without room, the next look adds it
			}
		}
	}
	return err
}

// takeEvents needs no durable cursor: a term begins with a sweep (SCAN-1), and so does one that has missed events.
func (t *term) takeEvents(v *meta.View) (more bool, err error) {
	gap, err := job.SkipTrimmed(v, &t.cursor)
	if err != nil {
		return false, err
	}
	if gap != nil {
		for _, l := range t.lanes {
			signal(l.unswept)
		}
	}
	var eventErr error
	more, err = job.ReadEvents(v, &t.cursor, page, 1, func(e meta.EventItem) bool {
		eventErr = t.takeEvent(v, e.Event)
		return eventErr == nil
	})
	return more, cmp.Or(err, eventErr)
}

func (t *term) takeEvent(v *meta.View, e *metav1.Event) error {
	var image meta.Digest
	switch e.GetAction() {
	case metav1.Action_ACTION_DELETE_MANIFEST:
		for _, l := range t.lanes {
			l.offer(l.vouched.take(meta.Digest(e.GetBefore()))...)
		}
		return nil
	case metav1.Action_ACTION_PUT_TAG, metav1.Action_ACTION_DELETE_TAG:
		if image = meta.SubjectOfTag(e.GetTag()); image == "" {
			image = meta.Digest(e.GetAfter())
		}
	case metav1.Action_ACTION_PUSH_MANIFEST:
		row, err := v.Manifest(e.GetRepository(), meta.Digest(e.GetAfter()))
		if err != nil {
			return unlessGone(err)
		}
		if err := t.offer(v, e.GetRepository(), meta.Digest(row.GetSubject())); err != nil {
			return err
		}
		image = meta.Digest(e.GetAfter())
		for _, l := range t.lanes { // it may be a copied VEX document that was pushed again
			l.offer(l.vouched.take(image)...)
		}
	}
	return t.offer(v, e.GetRepository(), image)
}

// offer queues the platforms of an image, if there is one.
func (t *term) offer(v *meta.View, repository string, image meta.Digest) error {
	if image == "" {
		return nil
	}
	platforms, err := v.Platforms(repository, image)
	for _, l := range t.lanes {
		for _, d := range platforms {
			l.offer(workItem{repository, d})
		}
	}
	return unlessGone(err)
}

func (l *lane) offer(jobs ...workItem) {
	for _, j := range jobs {
		if l.covers(j.repository) && !l.queue.Add(j, pushed) {
			signal(l.unswept)
		}
	}
}

func unlessGone(err error) error {
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return nil
	}
	return err
}

// publish writes the scanners' rows if they differ. What this term has not heard yet stays as the last one left it.
func (t *term) publish(ctx context.Context, old []*metav1.Scanner) error {
	var rows []*metav1.Scanner
	same := len(old) == len(t.lanes)
	for _, l := range t.lanes {
		var was *metav1.Scanner
		if i := slices.IndexFunc(old, func(s *metav1.Scanner) bool { return s.GetName() == l.Name }); i >= 0 {
			was = old[i]
		}
		row := &metav1.Scanner{
			Name: l.Name, Repositories: l.Repositories, DatabaseAge: int64(l.DatabaseAge),
			Program: was.GetProgram(), DatabaseTime: was.GetDatabaseTime(), Trouble: was.GetTrouble(), Since: was.GetSince(),
			Warning: was.GetWarning(), Failures: was.GetFailures(),
		}
		if h := l.health.Load(); h != nil {
			if row.Trouble = h.trouble; h.product != "" {
				row.Program = meta.Line(h.product, maxProduct)
			}
			if database := l.database(h); !database.IsZero() {
				row.DatabaseTime = database.UnixNano()
			}
			if t.isolated {
				row.Warning, row.Failures = h.warning, l.failures.messages()
			}
		}
		same = same && proto.Equal(row, was)
		row.Since, rows = nil, append(rows, row)
	}
	if same {
		return nil
	}
	return t.propose(ctx, &metav1.Command{Kind: &metav1.Command_SetScanners{SetScanners: &metav1.SetScanners{Scanners: rows}}})
}
