package scan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	done        = metav1.ScanOutcome_SCAN_OUTCOME_DONE
	failed      = metav1.ScanOutcome_SCAN_OUTCOME_FAILED
	unscannable = metav1.ScanOutcome_SCAN_OUTCOME_UNSCANNABLE
)

const (
	// A scan that has failed is tried again after firstRetry, then after four times as long each time, up to a day. A report
	// of a scanner that names no database lasts a day too.
	firstRetry, day = time.Minute, 24 * time.Hour
	// arrival is for how long after a manifest came its missing layers are looked for every firstRetry: a sparse push sends them later.
	arrival = time.Hour
	// maxProduct bounds the name of a scanner's program, in bytes, and maxListed the documents of a report.
	maxProduct, maxListed = 100, 32
)

// dueAt is when an image with this report, which may be nil, is to be scanned again, for all that is known now.
func (l *lane) dueAt(r *metav1.Report, h *health) time.Time {
	tried, never := time.Unix(0, r.GetTried().GetWallTime()), time.Now().Add(365*day)
	switch outcome := r.GetOutcome(); {
	case outcome == failed && tried.After(h.since):
		return tried.Add(job.Backoff{Initial: firstRetry, Max: day}.Delay(2 * max(int(r.GetFailures())-1, 0)))
	case outcome == done && h.database.IsZero():
		return time.Unix(0, r.GetScanned().GetWallTime()).Add(day)
	case outcome == done && h.database.UnixNano() <= r.GetDatabaseTime(), outcome == unscannable && r.GetProgram() == meta.Line(h.product, maxProduct):
		return never
	}
	return time.Time{}
}

// image is what one View says of a job.
type image struct {
	workItem
	row    *metav1.Manifest
	report *metav1.Report
	// absent is a layer that is not here.
	absent meta.Digest
	// cached is set in the repository of a pull-through cache.
	cached bool
}

func (l *lane) read(ctx context.Context, j workItem) (m image, err error) {
	m.workItem = j
	err = l.view(ctx, func(v *meta.View) (err error) {
		if m.row, err = v.Manifest(j.repository, j.digest); err != nil {
			return err
		}
		if m.report, err = v.Report(j.digest, l.Name); err != nil {
			return err
		}
		from, _ := v.Proxies().Of(j.repository) // nothing is fetched where the proxy denies it, and absentBlob returns a store error
		m.cached = from != nil && l.Cache != nil
		m.absent, err = absentBlob(v, j, m.row)
		return err
	})
	return m, err
}

// absentBlob goes by what the door has parsed: encoding/json would take "Layers" for "layers", and a scan that fails blocks nothing.
func absentBlob(v *meta.View, j workItem, row *metav1.Manifest) (meta.Digest, error) {
	body, err := v.ManifestBody(j.digest)
	if err != nil { // too large for the ledger: the scanner will say
		return "", unlessGone(err)
	}
	facts, err := meta.ParseManifest(row.GetMediaType(), body)
	if err != nil {
		return "", err
	}
	for _, d := range facts.Blobs {
		if _, err := v.Blob(j.repository, d); err != nil {
			return d, unlessGone(err)
		}
	}
	return "", nil
}

// do brings the report of a job up to date. An error is the ledger's or the store's; the scanner's go into the report.
func (l *lane) do(ctx context.Context, j workItem, u job.Priority) error {
	refresh := l.refresher.take(j)
	m, err := l.read(ctx, j)
	if err != nil {
		return unlessGone(err)
	}
	defer func() { l.failures.update(j, m.report.GetOutcome() == failed) }()
	h := l.health.Load()
	due := l.dueAt(m.report, h)
	// A scan that failed before the image arrived here failed in another repository, which may have lacked a layer.
	if refresh || m.report.GetOutcome() == failed && m.row.GetPushed().GetIndex() > m.report.GetTried().GetIndex() {
		due = time.Time{}
	}
	switch {
	case due.After(time.Now()):
		if m.report.GetOutcome() == failed {
			l.queue.Schedule(j, due)
		}
		return l.revise(ctx, m)
	case m.absent != "" && !m.cached && u != wanted:
		if time.Since(time.Unix(0, m.row.GetPushed().GetWallTime())) < arrival {
			l.queue.Schedule(j, time.Now().Add(firstRetry))
		}
		return nil
	}
	began := time.Now()
	report, findings := l.examine(ctx, m, h)
	if ctx.Err() != nil {
		return nil // the next leader scans it
	}
	report.Duration = int64(time.Since(began))
	l.Scanned(l.Name, strings.ToLower(strings.TrimPrefix(report.GetOutcome().String(), "SCAN_OUTCOME_")), time.Since(began))
	if report.GetOutcome() != failed {
		if report.GetOutcome() == done {
			l.refresher.offer(j, true)
		}
		return l.record(ctx, j, report, findings)
	}
	l.Log.Warn("a scan has failed", "scanner", l.Name, "repository", j.repository, "digest", j.digest.String(), "error", report.GetTrouble())
	signal(l.doubt)
	l.queue.Schedule(j, time.Now().Add(firstRetry))
	if err := l.write(ctx, j, report, nil); err != nil {
		return err
	}
	if m, err = l.read(ctx, j); err != nil {
		return unlessGone(err)
	}
	return l.revise(ctx, m) // the vulnerabilities of an earlier scan remain, and the statements about them may have changed
}

// examine answers a report whatever happens.
func (l *lane) examine(ctx context.Context, m image, h *health) (*metav1.Report, []*metav1.Finding) {
	r := &metav1.Report{Scanner: l.Name, Outcome: failed, Program: meta.Line(h.product, maxProduct)}
	switch {
	case h.trouble != "":
		r.Trouble = h.trouble
	case h.consumes != nil && !slices.Contains(h.consumes, m.row.GetMediaType()):
		r.Outcome, r.Trouble = unscannable, "the scanner does not support "+m.row.GetMediaType()
	case m.cached:
		r.Trouble = l.fetchLayers(ctx, m)
	case m.absent != "":
		r.Trouble = fmt.Sprintf("layer %s is not in %s", m.absent, m.repository)
	}
	if r.GetTrouble() != "" {
		return r, nil
	}
	if err := l.keepsInside(ctx, m); err != nil {
		r.Trouble = err.Error()
		return r, nil
	}
	t := target{repository: m.repository, digest: m.digest, mediaType: m.row.GetMediaType(), user: l.User}
	found, err := l.scan(ctx, h.about, &t)
	if err != nil {
		r.Trouble = hide(err, append(l.secrets(), t.token, t.authorization(false)))
		return r, nil
	}
	r.Outcome, r.Program, r.Covered = done, meta.Line(cmp.Or(found.product, h.product), maxProduct), found.coverage
	if database := cmp.Or(h.database, believable(found.database)); !database.IsZero() {
		r.DatabaseTime = database.UnixNano()
		l.reported.Store(r.GetDatabaseTime())
	}
	return r, found.findings
}

// fetchLayers completes an image in a pull-through cache, and returns the reason if it cannot. The reason names no proxy, project or
// quota, because every repository with the same digest shows the report.
func (l *lane) fetchLayers(ctx context.Context, m image) (trouble string) {
	fetching, cancel := context.WithTimeout(ctx, l.Timeout)
	defer cancel()
	err := l.Cache.FetchLayers(fetching, m.repository, m.digest)
	if err == nil {
		if m, err = l.read(ctx, m.workItem); err == nil && m.absent == "" {
			return ""
		}
	}
	if ctx.Err() == nil {
		l.Log.Warn("the layers of a cached image cannot be fetched for its scan", "repository", m.repository, "digest", m.digest.String(), "error", err)
	}
	const prefix = "the pull-through cache could not fetch its layers: "
	switch {
	case err == nil, meta.KindOf(err) == metav1.Kind_KIND_QUOTA:
		return prefix + "the quota or the store has no room for them"
	case meta.NounOf(err) == metav1.Noun_NOUN_FREEZE:
		return prefix + "the repository is frozen or the registry is read-only"
	case meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN:
		return prefix + "the upstream does not have them"
	}
	return prefix + "the upstream or the store is unavailable, slow or rate-limited"
}

// scan gives the target its right, for as long as the scanner is waited for.
func (l *lane) scan(ctx context.Context, is about, t *target) (found result, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, l.Timeout, fmt.Errorf("no report within %v, which is the scanner's timeout", l.Timeout))
	defer cancel()
	if t.registry, err = url.Parse(l.Registry()); err != nil {
		return found, errors.New("scan.registry is not a URL")
	}
	if t.token, err = l.Token(l.Name, t.repository, t.digest, l.Timeout); err != nil {
		return found, err
	}
	if found, err = l.driver.scan(ctx, is, *t); err != nil {
		return found, cmp.Or(context.Cause(ctx), err)
	}
	return found, nil
}

func (l *lane) write(ctx context.Context, j workItem, report *metav1.Report, findings []*metav1.Finding) error {
	steps, err := l.plan(ctx, j, report, findings)
	if err != nil {
		return err
	}
	return l.proposeAll(ctx, steps)
}

func (l *lane) plan(ctx context.Context, j workItem, report *metav1.Report, findings []*metav1.Finding) (steps []*metav1.PutReport, err error) {
	err = l.view(ctx, func(v *meta.View) (err error) {
		steps, err = v.PlanReport(j.repository, j.digest, report, findings)
		return err
	})
	return steps, err
}

func (l *lane) proposeAll(ctx context.Context, steps []*metav1.PutReport) (err error) {
	for i := 0; i < len(steps) && err == nil; i++ {
		err = l.propose(ctx, &metav1.Command{Kind: &metav1.Command_PutReport{PutReport: steps[i]}})
	}
	return unlessGone(err)
}
