package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// A verification sends its progress every progressInterval, and whenever it has collected verifyBatch differences.
	progressInterval, verifyBatch = 2 * time.Second, 500
	// newerTimeout limits Newer.
	newerTimeout = 20 * time.Second

	kindMissing, kindDiffers, kindIncomplete, kindExtra, kindUnknown = "missing", "differs", "incomplete", "extra", "unknown"
	newerHere, newerThere                                            = "here", "there"
	kindUntagged                                                     = "untagged"
)

// verification is one comparison of the two sides.
type verification struct {
	*pair
	tagsOnly bool
	send     func(*adminv1.VerifyMirrorResponse) error
	// matched means that the source has listed a tag. compared holds the digests that were compared in the current repository.
	matched  bool
	compared sync.Map

	mu sync.Mutex // guards out and serializes calls to send
	// out holds the totals, and the differences that have not been sent yet.
	out *adminv1.VerifyMirrorResponse
}

// Verify compares the state in v with the current contents of the remote, and streams the results to send. It changes
// nothing and also works for a halted mirror. Calls to send do not overlap. An error means that the comparison is
// incomplete.
func (m *Mirrors) Verify(
	ctx context.Context, v *meta.View, row *metav1.Mirror, tagsOnly bool, send func(*adminv1.VerifyMirrorResponse) error,
) error {
	if _, busy := m.verifying.LoadOrStore(row.GetName(), true); busy {
		return mirrorError(metav1.Kind_KIND_CONFLICT, "replication rule %s: this node is already verifying it: wait until that finishes",
			row.GetName())
	}
	defer m.verifying.Delete(row.GetName())
	status, err := m.Describe(v, row)
	if err != nil {
		return err
	}
	client, err := m.cfg.Remote(ctx, row.GetRule().GetRemote())
	if err != nil {
		return mirrorError(metav1.Kind_KIND_UNAVAILABLE, "replication rule %s: %v", row.GetName(), err)
	}
	s := &verification{
		pair: newPair(localSide{m, row, &snapshot{v: v}}, client), tagsOnly: tagsOnly, send: send,
		out: &adminv1.VerifyMirrorResponse{Index: v.Index(), EventsBehind: status.GetEventsBehind()},
	}
	if s.checksUntagged() {
		s.out.Untagged = new(int64)
	}
	g, ctx := errgroup.WithContext(ctx)
	progressCtx, stopProgress := context.WithCancel(ctx)
	g.Go(func() (err error) {
		for err == nil && pace.Sleep(progressCtx, progressInterval) {
			err = s.flush(false)
		}
		return err
	})
	g.Go(func() error {
		defer stopProgress()
		return s.compareAll(ctx)
	})
	switch err = g.Wait(); {
	case errors.Is(err, remote.ErrDenied): // retrying would not help
		err = mirrorError(metav1.Kind_KIND_DENIED, "replication rule %s: %v", row.GetName(), err)
	case err != nil:
		err = mirrorError(metav1.Kind_KIND_UNAVAILABLE, "replication rule %s: %v", row.GetName(), err)
	}
	return cmp.Or(err, s.flush(err == nil))
}

func (s *verification) flush(done bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := proto.CloneOf(s.out)
	out.Done, s.out.Differences = done, nil
	return s.send(out)
}

// record counts one tag. d is nil if the tag is equal on both sides.
func (s *verification) record(d *adminv1.MirrorDifference) error {
	s.mu.Lock()
	switch {
	case d == nil:
		s.out.Same++
	case d.GetKind() == kindUntagged:
		s.out.Untagged, s.out.Differences = new(s.out.GetUntagged()+1), append(s.out.Differences, d)
	case d.GetKind() == kindExtra:
		s.out.Extra, s.out.Differences = s.out.GetExtra()+1, append(s.out.Differences, d)
	default:
		s.out.Different, s.out.Differences = s.out.GetDifferent()+1, append(s.out.Differences, d)
	}
	full := len(s.out.GetDifferences()) >= verifyBatch
	s.mu.Unlock()
	if full {
		return s.flush(false)
	}
	return nil
}

// recordError records a tag that could not be compared. If the remote is down, it returns the error, which ends the
// verification.
func (s *verification) recordError(ctx context.Context, r route, tag string, err error) error {
	if err := cmp.Or(context.Cause(ctx), s.checkOutage(ctx, err)); err != nil {
		return err
	}
	return s.record(&adminv1.MirrorDifference{Repository: r.local, Tag: tag, Kind: kindUnknown, Reason: errorText(err)})
}

// retryRateLimited calls step up to ten times while the remote asks for short waits.
func (s *verification) retryRateLimited(ctx context.Context, step func() error) error {
	for tries := 1; ; tries++ {
		err := step()
		wait := max(remote.RetryAfter(err), time.Second)
		if !errors.Is(err, remote.ErrLimited) || wait > maxRateLimitWait || tries == 10 || !pace.Sleep(ctx, wait) {
			return err
		}
		s.limited.Store(true)
	}
}

func (s *verification) compareAll(ctx context.Context) error {
	if err := s.remote.client.Ping(ctx); err != nil {
		return err
	}
	covered, err := s.coverage(ctx)
	for i := 0; err == nil && i < len(covered.names); i++ {
		err = s.compareRepository(ctx, covered, s.route(covered.names[i]))
	}
	// An empty source cannot be distinguished from one that hides its content.
	suspect := len(covered.names) == 0 || matchedTags(s.local.row.GetProgress().GetCount()) > 0
	if err == nil && !s.rule.GetPull() {
		err = s.local.view(ctx, func(v *meta.View) error {
			suspect = lacksRepositories(v, s.local.row) || stoppedMatching(v, s.local.row)
			return nil
		})
	}
	if err == nil && !s.matched && suspect {
		return s.record(&adminv1.MirrorDifference{Repository: s.rule.GetRepositories(), Kind: kindUnknown, Reason: noMatches})
	}
	return err
}

func (s *verification) compareRepository(ctx context.Context, covered coverage, r route) error {
	var sourceTags, targetTags []string
	err := s.retryRateLimited(ctx, func() (err error) {
		if sourceTags, err = s.coveredTags(ctx, covered, r); err != nil {
			return err
		}
		targetTags, err = s.tags(ctx, s.target, r.to)
		return ignoreNotFound(err)
	})
	if err != nil {
		return s.recordError(ctx, r, "", err)
	}
	s.matched = s.matched || len(sourceTags) > 0
	s.compared.Clear()
	if err = s.compareTags(ctx, r, sourceTags, false); err == nil {
		err = s.compareTags(ctx, r, sourceTags, true)
	}
	if err == nil && s.checksUntagged() {
		err = s.compareUntagged(ctx, r)
	}
	for _, tag := range targetTags {
		if _, both := slices.BinarySearch(sourceTags, tag); err == nil && !both && !isAttachment(tag) {
			err = s.record(&adminv1.MirrorDifference{Repository: r.local, Tag: tag, Kind: kindExtra})
		}
	}
	return err
}

// compareTags compares either the fallback tags or the other tags.
func (s *verification) compareTags(ctx context.Context, r route, tags []string, fallback bool) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(concurrency)
	for _, tag := range tags {
		if ctx.Err() != nil || fallback != (meta.SubjectOfTag(tag) != "") {
			continue
		}
		g.Go(func() error {
			if err := s.retryRateLimited(ctx, func() error { return s.compareTag(ctx, r, tag) }); err != nil {
				return s.recordError(ctx, r, tag, err)
			}
			return nil
		})
	}
	err := context.Cause(ctx)
	return cmp.Or(g.Wait(), err)
}

func (s *verification) compareTag(ctx context.Context, r route, tag string) error {
	if d, ok := asDigest(tag); ok {
		return s.comparePinned(ctx, r, d)
	}
	if subject, err := s.subjectOf(ctx, r, tag); err != nil {
		return err
	} else if subject != "" {
		return s.compareAttachments(ctx, r, tag, subject)
	}
	localValue, err := s.local.lookup(ctx, r.local, tag)
	if err != nil {
		return err
	}
	remoteValue, err := s.remote.lookup(ctx, r.remote, tag)
	if err != nil {
		return err
	}
	from := localValue
	if s.rule.GetPull() {
		from = remoteValue
	}
	if localValue.digest != remoteValue.digest {
		if echo, err := s.isEcho(ctx, r, tag, from); echo || err != nil { // an echo is not meant to be copied
			return err
		}
	}
	d := &adminv1.MirrorDifference{Repository: r.local, Tag: tag, Here: localValue.digest.String(), There: remoteValue.digest.String()}
	switch {
	case localValue.digest == "" || remoteValue.digest == "":
		d.Kind = kindMissing
	case localValue.digest != remoteValue.digest && meta.IsSignatureList(tag):
		d.Kind = kindIncomplete
		d.Reason, err = s.describeMissing(ctx, r, from.digest, tag)
	case localValue.digest != remoteValue.digest:
		d.Kind = kindDiffers
		d.Newer, err = s.newerSide(ctx, r, tag, localValue, remoteValue)
	case !s.tagsOnly:
		d.Kind = kindIncomplete
		d.Reason, err = s.describeMissing(ctx, r, localValue.digest, "")
	}
	switch {
	case errors.Is(err, errHasSignatures):
		return s.record(nil)
	case err != nil:
		return err
	case localValue.digest == remoteValue.digest && d.GetReason() == "":
		return s.record(nil)
	}
	return s.record(d)
}

// compareAttachments compares the attachments of an image that the target has, unless they were compared with one of its tags.
func (s *verification) compareAttachments(ctx context.Context, r route, tag string, subject meta.Digest) error {
	if _, done := s.compared.Load(subject); done || s.tagsOnly {
		return nil
	}
	if has, err := s.target.lookup(ctx, r.to, subject.String()); has.digest == "" {
		return err
	}
	reason, err := s.describeMissing(ctx, r, subject, "")
	if err != nil || reason == "" {
		return err
	}
	return s.record(&adminv1.MirrorDifference{Repository: r.local, Tag: tag, Kind: kindIncomplete, Reason: reason})
}

// describeMissing describes what a copy of the image would add to the target, or returns "".
func (s *verification) describeMissing(ctx context.Context, r route, d meta.Digest, tag string) (string, error) {
	dryRun, err := s.transfer(ctx, r, d, tag)
	if err == nil {
		s.compared.Store(d, true)
	}
	if dryRun.Changed() {
		return fmt.Sprintf("the target lacks layers (%d), platforms or referrers (%d), tags of signatures (%d)",
			dryRun.Blobs+dryRun.Mounted, dryRun.Manifests, dryRun.Tags), err
	}
	return "", err
}

// newerSide returns the side with the newer value. It compares write times if the remote reports them. Otherwise the
// remote is behind if it has a digest that the local tag had earlier.
func (s *verification) newerSide(ctx context.Context, r route, tag string, localValue, remoteValue tagValue) (side string, err error) {
	switch {
	case remoteValue.written != nil && isLater(localValue, remoteValue):
		return newerHere, nil
	case remoteValue.written != nil:
		return newerThere, nil
	}
	mayBeReverted, err := s.isOutdatedImport(ctx, r, tag, localValue, remoteValue)
	if err != nil {
		return "", err
	}
	err = s.local.read(ctx, r.local, func(v *meta.View) error {
		if had, err := v.Mirrors().OnceNamed(r.local, tag, remoteValue.digest); had || err != nil {
			if !mayBeReverted {
				side = newerHere
			}
			return err
		}
		// A manifest that is unknown here was pushed after this state or from another source.
		if _, err := v.Manifest(r.local, remoteValue.digest); err != nil {
			side = newerThere
		}
		return nil
	})
	return side, err
}

// Newer returns a line for each mirror that says which side has newer tags. It changes nothing and works while the
// cluster is paused. After 20 seconds it returns the results so far.
func (m *Mirrors) Newer(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, newerTimeout)
	defer cancel()
	var rows []*metav1.Mirror
	if err := m.view(ctx, meta.Read{}, func(v *meta.View) (err error) { rows, err = v.Mirrors().All(); return err }); err != nil {
		return nil, err
	}
	lines := make([]string, len(rows))
	var g errgroup.Group
	g.SetLimit(4 * concurrency)
	for i, row := range rows {
		g.Go(func() error {
			b := sideCounts{pull: row.GetRule().GetPull()}
			err := m.cfg.Ledger.View(ctx, meta.Read{}, func(v *meta.View) error { return m.Verify(ctx, v, row, true, b.add) })
			if err != nil && ctx.Err() != nil {
				err = errors.New("timed out")
			}
			lines[i] = b.summary(row, err)
			return nil
		})
	}
	return lines, g.Wait()
}

// sideCounts counts the tags of a verification by the side that is newer.
type sideCounts struct {
	pull                         bool
	local, remote, unknown, same int64
	example                      string
}

func (b *sideCounts) add(r *adminv1.VerifyMirrorResponse) error {
	b.same = r.GetSame()
	for _, d := range r.GetDifferences() {
		onlyOne := d.GetKind() == kindMissing || d.GetKind() == kindExtra
		switch {
		case d.GetNewer() == newerThere, onlyOne && b.pull == (d.GetKind() == kindMissing):
			b.remote, b.example = b.remote+1, cmp.Or(b.example, d.GetRepository()+":"+d.GetTag())
		case d.GetNewer() == newerHere, onlyOne:
			b.local++
		default:
			b.unknown++
		}
	}
	return nil
}

func (b *sideCounts) summary(row *metav1.Mirror, err error) string {
	var s strings.Builder
	fmt.Fprintf(&s, "replication rule %s (%s): ", row.GetName(), meta.MirrorRoute(row.GetRule()))
	fmt.Fprintf(&s, "tags that are newer at the target: %d, newer here: %d, identical: %d, unknown: %d",
		b.remote, b.local, b.same, b.unknown)
	if b.remote > 0 && !b.pull {
		fmt.Fprintf(&s, ". THE TARGET IS AHEAD, for example %s; run `pontoon replication pause %s` to avoid overwriting newer tags",
			b.example, row.GetName())
	}
	if err != nil {
		fmt.Fprintf(&s, ". Not all were compared (%v): see `pontoon replication verify %s`", err, row.GetName())
	}
	return s.String()
}
