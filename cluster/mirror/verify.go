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
	// A comparison tells how far it is each verifyEvery, and when it has found verifyBatch differences.
	verifyEvery, verifyBatch = 2 * time.Second, 500
	// newerTime bounds Newer.
	newerTime = 20 * time.Second

	kindMissing, kindDiffers, kindIncomplete, kindExtra, kindUnknown = "missing", "differs", "incomplete", "extra", "unknown"
	newerHere, newerThere                                            = "here", "there"
)

// survey is one comparison of the two sides.
type survey struct {
	*pair
	tagsOnly bool
	send     func(*adminv1.VerifyMirrorResponse) error

	mu sync.Mutex // guards out, and send
	// out has the sums, and the differences that were not sent yet.
	out *adminv1.VerifyMirrorResponse
}

// Verify compares the state of a View with the remote as it is meanwhile, also for a mirror that is halted. It changes nothing.
// Calls of send do not overlap. The error says that the comparison is not whole.
func (m *Mirrors) Verify(ctx context.Context, v *meta.View, row *metav1.Mirror, tagsOnly bool, send func(*adminv1.VerifyMirrorResponse) error) error {
	if _, busy := m.verifying.LoadOrStore(row.GetName(), true); busy {
		return refuse(metav1.Kind_KIND_CONFLICT, "mirror %s: this node is already verifying it: wait until that finishes", row.GetName())
	}
	defer m.verifying.Delete(row.GetName())
	status, err := m.Describe(v, row)
	if err != nil {
		return err
	}
	client, err := m.cfg.Remote(ctx, row.GetRule().GetRemote())
	if err != nil {
		return refuse(metav1.Kind_KIND_UNAVAILABLE, "mirror %s: %v", row.GetName(), err)
	}
	s := &survey{
		pair: newPair(here{m, row, &pinned{v: v}}, client), tagsOnly: tagsOnly, send: send,
		out: &adminv1.VerifyMirrorResponse{Index: v.Index(), EventsBehind: status.GetEventsBehind()},
	}
	g, ctx := errgroup.WithContext(ctx)
	telling, ended := context.WithCancel(ctx)
	g.Go(func() (err error) {
		for err == nil && pace.Sleep(telling, verifyEvery) {
			err = s.tell(false)
		}
		return err
	})
	g.Go(func() error {
		defer ended()
		return s.compareAll(ctx)
	})
	switch err = g.Wait(); {
	case errors.Is(err, remote.ErrDenied): // to ask again does not help
		err = refuse(metav1.Kind_KIND_DENIED, "mirror %s: %v", row.GetName(), err)
	case err != nil:
		err = refuse(metav1.Kind_KIND_UNAVAILABLE, "mirror %s: %v", row.GetName(), err)
	}
	return cmp.Or(err, s.tell(err == nil))
}

func (s *survey) tell(done bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := proto.CloneOf(s.out)
	out.Done, s.out.Differences = done, nil
	return s.send(out)
}

// note counts a tag; nil is one that is the same on both sides.
func (s *survey) note(d *adminv1.MirrorDifference) error {
	s.mu.Lock()
	switch {
	case d == nil:
		s.out.Same++
	case d.GetKind() == kindExtra:
		s.out.Extra, s.out.Differences = s.out.GetExtra()+1, append(s.out.Differences, d)
	default:
		s.out.Different, s.out.Differences = s.out.GetDifferent()+1, append(s.out.Differences, d)
	}
	full := len(s.out.GetDifferences()) >= verifyBatch
	s.mu.Unlock()
	if full {
		return s.tell(false)
	}
	return nil
}

// failed notes what could not be compared, or ends the comparison if nothing can be.
func (s *survey) failed(ctx context.Context, r route, tag string, err error) error {
	if err := cmp.Or(context.Cause(ctx), s.outage(ctx, err)); err != nil {
		return err
	}
	return s.note(&adminv1.MirrorDifference{Repository: r.here, Tag: tag, Kind: kindUnknown, Reason: words(err)})
}

// unhurried repeats a step while the remote asks for short waits.
func (s *survey) unhurried(ctx context.Context, step func() error) error {
	for tries := 1; ; tries++ {
		err := step()
		wait := max(remote.RetryAfter(err), time.Second)
		if !errors.Is(err, remote.ErrLimited) || wait > patience || tries == 10 || !pace.Sleep(ctx, wait) {
			return err
		}
		s.limited.Store(true)
	}
}

func (s *survey) compareAll(ctx context.Context) error {
	if err := s.there.client.Ping(ctx); err != nil {
		return err
	}
	names, err := s.repositories(ctx)
	for i := 0; err == nil && i < len(names); i++ {
		err = s.compareRepository(ctx, s.route(names[i]))
	}
	return err
}

func (s *survey) compareRepository(ctx context.Context, r route) error {
	var ours, theirs []string
	err := s.unhurried(ctx, func() (err error) {
		if ours, err = s.sourceTags(ctx, r); err != nil {
			return err
		}
		theirs, err = s.tags(ctx, s.target, r.to)
		return unlessAbsent(err)
	})
	if err != nil {
		return s.failed(ctx, r, "", err)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(atOnce)
	for i := 0; i < len(ours) && ctx.Err() == nil; i++ {
		g.Go(func() error {
			if err := s.unhurried(ctx, func() error { return s.compareTag(ctx, r, ours[i]) }); err != nil {
				return s.failed(ctx, r, ours[i], err)
			}
			return nil
		})
	}
	err = context.Cause(ctx)
	err = cmp.Or(g.Wait(), err)
	for _, tag := range theirs {
		if _, both := slices.BinarySearch(ours, tag); err == nil && !both && !attaches(tag) {
			err = s.note(&adminv1.MirrorDifference{Repository: r.here, Tag: tag, Kind: kindExtra})
		}
	}
	return err
}

func (s *survey) compareTag(ctx context.Context, r route, tag string) error {
	if d, ok := digestIn(tag); ok {
		return s.comparePinned(ctx, r, d)
	}
	if subject, err := s.subjectOf(ctx, r, tag); err != nil || subject != "" { // it is compared with its image
		return err
	}
	ours, err := s.here.look(ctx, r.here, tag)
	if err != nil {
		return err
	}
	theirs, err := s.there.look(ctx, r.there, tag)
	if err != nil {
		return err
	}
	from := ours
	if s.rule.GetPull() {
		from = theirs
	}
	if ours.digest != theirs.digest {
		if echo, err := s.echo(ctx, r, tag, from); echo || err != nil { // it is not meant to travel
			return err
		}
	}
	d := &adminv1.MirrorDifference{Repository: r.here, Tag: tag, Here: ours.digest.String(), There: theirs.digest.String()}
	switch {
	case ours.digest == "" || theirs.digest == "":
		d.Kind = kindMissing
	case ours.digest != theirs.digest:
		d.Kind = kindDiffers
		d.Newer, err = s.newer(ctx, r, tag, ours, theirs)
	case !s.tagsOnly:
		d.Kind = kindIncomplete
		d.Reason, err = s.lack(ctx, r, ours.digest)
	}
	switch {
	case err != nil:
		return err
	case ours.digest == theirs.digest && d.GetReason() == "":
		return s.note(nil)
	}
	return s.note(d)
}

// lack says what a copy would bring.
func (s *survey) lack(ctx context.Context, r route, d meta.Digest) (string, error) {
	would, err := s.transfer(ctx, r, d)
	if would.Changed() {
		return fmt.Sprintf("the target lacks layers (%d), platforms or referrers (%d), tags of signatures (%d)",
			would.Blobs+would.Mounted, would.Manifests, would.Tags), err
	}
	return "", err
}

// newer goes by the times where the remote tells its own. Else the remote is behind if it has what the tag once named here.
func (s *survey) newer(ctx context.Context, r route, tag string, ours, theirs value) (side string, err error) {
	switch {
	case theirs.written != nil && later(ours, theirs):
		return newerHere, nil
	case theirs.written != nil:
		return newerThere, nil
	}
	err = s.here.read(ctx, r.here, func(v *meta.View) error {
		if had, err := v.Mirrors().OnceNamed(r.here, tag, theirs.digest); had || err != nil {
			side = newerHere
			return err
		}
		if _, err := v.Manifest(r.here, theirs.digest); err != nil { // never seen here, so it came after this state, or from elsewhere
			side = newerThere
		}
		return nil
	})
	return side, err
}

// Newer has a sentence for each mirror on which of its sides is newer. It changes nothing, and works while the cluster is paused.
// It ends after 20 s, with what it has compared by then.
func (m *Mirrors) Newer(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, newerTime)
	defer cancel()
	var rows []*metav1.Mirror
	if err := m.view(ctx, meta.Read{}, func(v *meta.View) (err error) { rows, err = v.Mirrors().All(); return err }); err != nil {
		return nil, err
	}
	lines := make([]string, len(rows))
	var g errgroup.Group
	g.SetLimit(4 * atOnce)
	for i, row := range rows {
		g.Go(func() error {
			b := balance{pull: row.GetRule().GetPull()}
			err := m.cfg.Ledger.View(ctx, meta.Read{}, func(v *meta.View) error { return m.Verify(ctx, v, row, true, b.add) })
			if err != nil && ctx.Err() != nil {
				err = errors.New("timed out")
			}
			lines[i] = b.sentence(row, err)
			return nil
		})
	}
	return lines, g.Wait()
}

// balance counts the tags of a comparison by the side that is ahead.
type balance struct {
	pull                       bool
	here, there, unknown, same int64
	example                    string
}

func (b *balance) add(r *adminv1.VerifyMirrorResponse) error {
	b.same = r.GetSame()
	for _, d := range r.GetDifferences() {
		onlyOne := d.GetKind() == kindMissing || d.GetKind() == kindExtra
		switch {
		case d.GetNewer() == newerThere, onlyOne && b.pull == (d.GetKind() == kindMissing):
			b.there, b.example = b.there+1, cmp.Or(b.example, d.GetRepository()+":"+d.GetTag())
		case d.GetNewer() == newerHere, onlyOne:
			b.here++
		default:
			b.unknown++
		}
	}
	return nil
}

func (b *balance) sentence(row *metav1.Mirror, err error) string {
	var s strings.Builder
	fmt.Fprintf(&s, "mirror %s (%s): ", row.GetName(), meta.MirrorRoute(row.GetRule()))
	fmt.Fprintf(&s, "tags that are newer at the target: %d, newer here: %d, identical: %d, unknown: %d", b.there, b.here, b.same, b.unknown)
	if b.there > 0 && !b.pull {
		fmt.Fprintf(&s, ". THE TARGET IS AHEAD, for example %s; run `pontoon mirror pause %s` to avoid overwriting newer tags", b.example, row.GetName())
	}
	if err != nil {
		fmt.Fprintf(&s, ". Not all were compared (%v): see `pontoon mirror verify %s`", err, row.GetName())
	}
	return s.String()
}
