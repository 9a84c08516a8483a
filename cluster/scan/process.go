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
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	outcomeDone        = metav1.ScanOutcome_SCAN_OUTCOME_DONE
	outcomeFailed      = metav1.ScanOutcome_SCAN_OUTCOME_FAILED
	outcomeUnscannable = metav1.ScanOutcome_SCAN_OUTCOME_UNSCANNABLE
)

const (
	// A failed scan is retried after retryDelay, which then quadruples up to a day. The report of a scanner that gives no
	// database date is also valid for a day.
	retryDelay, day = time.Minute, 24 * time.Hour
	// layerWait is how long after a manifest's push its missing layers are checked every retryDelay. A sparse push
	// uploads them later.
	layerWait = time.Hour
	// maxProduct limits the scanner's product name in bytes, and maxDocuments the documents of a report.
	maxProduct, maxDocuments = 100, meta.MaxDocuments
)

// dueAt returns when an image with the report r, which may be nil, must be scanned again, given the scanner's current
// health.
func (p *pipeline) dueAt(r *metav1.Report, h *scannerHealth) time.Time {
	tried, never := time.Unix(0, r.GetTried().GetWallTime()), time.Now().Add(365*day)
	switch outcome := r.GetOutcome(); {
	case outcome == outcomeFailed && tried.After(h.since):
		return tried.Add(job.Backoff{Initial: retryDelay, Max: day}.Delay(2 * max(int(r.GetFailures())-1, 0)))
	case meta.LacksAssessment(r):
		return time.Time{}
	case outcome == outcomeDone && h.database.IsZero():
		return time.Unix(0, r.GetScanned().GetWallTime()).Add(day)
	case outcome == outcomeDone && h.database.UnixNano() <= r.GetDatabaseTime(),
		outcome == outcomeUnscannable && r.GetProgram() == meta.Line(h.product, maxProduct):
		return never
	}
	return time.Time{}
}

// image is the stored state of a work item, read from one view.
type image struct {
	workItem
	row    *metav1.Manifest
	report *metav1.Report
	// missingBlob is a blob that the manifest references but the repository lacks, if any.
	missingBlob meta.Digest
	// cached is true if the repository belongs to a pull-through cache.
	cached bool
	// expired is true if a tag move would wait for a new report.
	expired bool
}

func (p *pipeline) read(ctx context.Context, item workItem) (m image, err error) {
	m.workItem = item
	err = p.view(ctx, func(v *meta.View) (err error) {
		if m.row, err = v.Manifest(item.repository, item.digest); err != nil {
			return err
		}
		if m.report, err = v.Report(item.digest, p.Name); err != nil {
			return err
		}
		m.expired = v.AwaitsRescan(item.digest, p.Name, time.Now().UnixNano())
		proxy, _ := v.Proxies().Of(item.repository) // nothing is fetched if the proxy denies it, and findMissingBlob reports storage errors
		m.cached = proxy != nil && p.Cache != nil
		m.missingBlob, err = findMissingBlob(v, item, m.row)
		return err
	})
	return m, err
}

// findMissingBlob returns a referenced blob that the repository lacks. It uses the parser that validates pushes:
// encoding/json would accept "Layers" for "layers", so a pusher could make the scan fail, and a failed scan blocks
// nothing.
func findMissingBlob(v *meta.View, item workItem, row *metav1.Manifest) (meta.Digest, error) {
	body, err := v.ManifestBody(item.digest)
	if err != nil { // too large for the metadata store; the scanner will report missing layers
		return "", ignoreNotFound(err)
	}
	facts, err := meta.ParseManifest(row.GetMediaType(), body)
	if err != nil {
		return "", err
	}
	for _, d := range facts.Blobs {
		if _, err := v.Blob(item.repository, d); err != nil {
			return d, ignoreNotFound(err)
		}
	}
	return "", nil
}

// process brings an item's report up to date. It returns errors of the metadata and blob stores. Scanner errors go into
// the report.
func (p *pipeline) process(ctx context.Context, item workItem, priority job.Priority) (err error) {
	refresh, asked := p.refresher.takeForced(item), p.requested.index(item)
	defer func() {
		if err == nil { // after an error, the item is retried
			p.requested.remove(item, asked)
		}
	}()
	m, err := p.read(ctx, item)
	if err != nil {
		return ignoreNotFound(err)
	}
	defer func() { p.failures.update(item, m.report.GetOutcome() == outcomeFailed) }()
	h := p.health.Load()
	due := p.dueAt(m.report, h)
	tried := m.report.GetTried().GetIndex()
	// A scan that failed before the image was pushed here failed in another repository, which may have lacked a layer.
	pushedSinceFailure := m.report.GetOutcome() == outcomeFailed && m.row.GetPushed().GetIndex() > tried
	if refresh || asked > tried || pushedSinceFailure || (m.expired && priority == priorityWanted) {
		due = time.Time{}
	}
	switch {
	case due.After(time.Now()):
		if m.report.GetOutcome() == outcomeFailed {
			p.queue.Schedule(item, due)
		}
		return p.reevaluate(ctx, m)
	case m.missingBlob != "" && !m.cached && priority != priorityWanted:
		if time.Since(time.Unix(0, m.row.GetPushed().GetWallTime())) < layerWait {
			p.queue.Schedule(item, time.Now().Add(retryDelay))
		}
		return nil
	}
	began := time.Now()
	report, found := p.buildReport(ctx, m, h)
	if ctx.Err() != nil {
		return nil // the next leader scans it
	}
	report.Duration = int64(time.Since(began))
	p.Scanned(p.Name, strings.ToLower(strings.TrimPrefix(report.GetOutcome().String(), "SCAN_OUTCOME_")), time.Since(began))
	if report.GetOutcome() != outcomeFailed {
		if report.GetOutcome() == outcomeDone {
			p.refresher.setSample(item, true)
		}
		return p.storeResult(ctx, item, report, found)
	}
	p.Log.Warn("a scan has failed",
		"scanner", p.Name, "repository", item.repository, "digest", item.digest.String(), "error", report.GetTrouble())
	pace.Signal(p.checkNow)
	p.queue.Schedule(item, time.Now().Add(retryDelay))
	if err := p.write(ctx, item, report, nil); err != nil {
		return err
	}
	if m, err = p.read(ctx, item); err != nil {
		return ignoreNotFound(err)
	}
	return p.reevaluate(ctx, m) // the vulnerabilities of an earlier scan remain, and the statements about them may have changed
}

// storeResult stores a completed scan. The package list comes last, so that the layer store cannot delay a policy's decision.
func (p *pipeline) storeResult(ctx context.Context, item workItem, report *metav1.Report, found result) error {
	if err := p.storeAdvisories(ctx, found.advisories); err != nil {
		return err
	}
	if err := p.record(ctx, item, report, found.findings); err != nil {
		return err
	}
	if len(found.packages) == 0 || p.Store == nil {
		return nil
	}
	err := p.storePackages(ctx, item.digest, found.packages)
	const advice = "see `pontoon storage status`, and then scan the images that `pontoon package search --unlisted` lists"
	health.Done(p.part(ctx, "package lists"), health.Advise(err, advice), time.Time{})
	if err != nil && ctx.Err() == nil {
		p.Log.Warn("failed to store a package list; the next scan of the image tries again",
			"scanner", p.Name, "repository", item.repository, "digest", item.digest.String(), "error", err)
	}
	return nil
}

// buildReport scans an image. It always returns a report, which records any failure.
func (p *pipeline) buildReport(ctx context.Context, m image, h *scannerHealth) (*metav1.Report, result) {
	r := &metav1.Report{Scanner: p.Name, Outcome: outcomeFailed, Program: meta.Line(h.product, maxProduct)}
	parsed, err := p.parseManifest(ctx, m)
	switch {
	case parsed.isEncrypted():
		r.Outcome, r.Trouble = outcomeUnscannable, meta.ReasonEncrypted
	case h.downReason != "":
		r.Trouble = h.downReason
	case h.consumes != nil && !slices.Contains(h.consumes, m.row.GetMediaType()):
		r.Outcome, r.Trouble = outcomeUnscannable, "the scanner does not support "+m.row.GetMediaType()
	case err != nil:
		r.Trouble = err.Error()
	case m.cached:
		m, r.Trouble = p.fetchLayersAnywhere(ctx, m)
	case m.missingBlob != "":
		r.Trouble = fmt.Sprintf("layer %s is not in %s", m.missingBlob, m.repository)
	}
	if r.GetTrouble() != "" {
		return r, result{}
	}
	if err := p.checkNoForeignLayers(ctx, m, parsed); err != nil {
		r.Trouble = err.Error()
		return r, result{}
	}
	t := target{repository: m.repository, digest: m.digest, mediaType: m.row.GetMediaType(), user: p.User}
	found, err := p.scan(ctx, h.scannerInfo, &t)
	p.failures.recordScan(m, err == nil)
	if err != nil {
		r.Trouble = redact(err, append(p.secrets(), t.token, t.authorization(false)))
		return r, result{}
	}
	database := cmp.Or(h.database, plausibleDate(found.database))
	if !database.IsZero() && database.UnixNano() < m.report.GetDatabaseTime() { // checked last, because a scan makes an adapter update
		r.Trouble = "the scanner's database is older than that of the last report: update it"
		return r, result{}
	}
	r.Outcome, r.Program, r.Covered = outcomeDone, meta.Line(cmp.Or(found.product, h.product), maxProduct), found.coverage
	meta.SetAssessment(r, found.unassessed)
	if !database.IsZero() {
		r.DatabaseTime = database.UnixNano()
		p.reportedDatabase.Store(r.GetDatabaseTime())
	}
	return r, found
}

// fetchLayersAnywhere calls fetchLayers. If that fails, it returns the image in another repository that has or can fetch the layers,
// because a failed report would also deny pulls and delay the scan there.
func (p *pipeline) fetchLayersAnywhere(ctx context.Context, m image) (source image, reason string) {
	reason = p.fetchLayers(ctx, m)
	if reason == "" {
		return m, ""
	}
	othersCtx, cancel := context.WithTimeout(ctx, p.Timeout)
	defer cancel()
	_, repositories, _ := p.repositoriesWith(ctx, m.workItem) // after an error, the failed scan is retried
	for _, repository := range repositories {
		other, err := p.read(ctx, workItem{repository, m.digest})
		if err != nil || repository == m.repository || !p.covers(repository) {
			continue
		}
		if other.missingBlob == "" || (other.cached && p.fetchLayers(othersCtx, other) == "") {
			return other, ""
		}
	}
	return m, reason
}

// fetchLayers completes an image in a pull-through cache, and returns the reason if it cannot. The reason names no proxy, project or
// quota, because every repository with the same digest shows the report.
func (p *pipeline) fetchLayers(ctx context.Context, m image) (reason string) {
	fetchCtx, cancel := context.WithTimeout(ctx, p.Timeout)
	defer cancel()
	err := p.Cache.FetchLayers(fetchCtx, m.repository, m.digest)
	if err == nil {
		if m, err = p.read(ctx, m.workItem); err == nil && m.missingBlob == "" {
			return ""
		}
	}
	if ctx.Err() == nil {
		p.Log.Warn("the layers of a cached image cannot be fetched for its scan",
			"repository", m.repository, "digest", m.digest.String(), "error", err)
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

// scan issues a pull token that lasts as long as the scanner's timeout, and runs the scanner.
func (p *pipeline) scan(ctx context.Context, info scannerInfo, t *target) (found result, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, p.Timeout, fmt.Errorf("no report within %v, which is the scanner's timeout", p.Timeout))
	defer cancel()
	if t.registry, err = url.Parse(p.Registry()); err != nil {
		return found, errors.New("scan.registry is not a URL")
	}
	if t.token, err = p.Token(p.Name, t.repository, t.digest, p.Timeout); err != nil {
		return found, err
	}
	if p.usesLoopback() {
		stop, err := serveOnLoopback(ctx, p.Loopback, t)
		if err != nil {
			return found, err
		}
		defer stop()
	}
	if found, err = p.driver.scan(ctx, info, *t); err != nil {
		return found, cmp.Or(context.Cause(ctx), err)
	}
	return found, nil
}

func (p *pipeline) write(ctx context.Context, item workItem, report *metav1.Report, findings []*metav1.Finding) error {
	steps, err := p.plan(ctx, item, report, findings)
	if err != nil {
		return err
	}
	return p.proposeAll(ctx, steps)
}

func (p *pipeline) plan(
	ctx context.Context, item workItem, report *metav1.Report, findings []*metav1.Finding,
) (steps []*metav1.PutReport, err error) {
	err = p.view(ctx, func(v *meta.View) (err error) {
		steps, err = v.PlanReport(item.repository, item.digest, report, findings)
		return err
	})
	return steps, err
}

func (p *pipeline) proposeAll(ctx context.Context, steps []*metav1.PutReport) (err error) {
	for i := 0; i < len(steps) && err == nil; i++ {
		err = p.propose(ctx, &metav1.Command{Kind: &metav1.Command_PutReport{PutReport: steps[i]}})
	}
	return ignoreNotFound(err)
}
