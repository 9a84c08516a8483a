package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// atOnce is how many tags one mirror works on at a time.
	atOnce = 4
	// patience is the longest that a copy or a comparison waits for a remote that limits it.
	patience = 2 * time.Minute
)

// pair is the two sides of a rule. Safe for concurrent use.
type pair struct {
	rule *metav1.MirrorRule
	// base is the remote's client without the rule's limits.
	base           *remote.Client
	here           here
	there          there
	source, target side
	// Once the remote has asked to slow down, copies wait where they are instead of beginning again: an image may take more
	// requests than the remote allows at a stretch. Else they fail at once, and hold up no other.
	hasty, patient *transfer.Copier
	limited        atomic.Bool
}

// newPair writes nothing if it is given a pinned View.
func newPair(h here, base *remote.Client) *pair {
	rule := h.row.GetRule()
	limited := transfer.ForJob(base, "mirror").Limited(remote.Limits{RequestsPerSecond: rule.GetRequestsPerSecond(), BytesPerSecond: rule.GetBytesPerSecond()})
	p := &pair{rule: rule, base: base, here: h, there: there{transfer.Remote(limited), limited}}
	if p.source, p.target = p.here, p.there; rule.GetPull() {
		p.source, p.target = p.target, p.source
	}
	c := transfer.Config{Source: p.source, Target: landing{p.target, p}, Dry: h.pinned != nil, Sent: func(n int64) { h.m.bytes.Add(uint64(n)) }}
	p.hasty = transfer.New(c)
	c.Patience = patience
	p.patient = transfer.New(c)
	return p
}

// renameOf maps names of this cluster to those of the remote.
func renameOf(rule *metav1.MirrorRule) policy.Rename {
	r, _ := policy.NewRename(rule.GetRepositories(), rule.GetRemoteRepositories()) // Apply has judged them
	return r
}

// route is one repository by its two names.
type route struct{ here, there, from, to string }

func (p *pair) route(repository string) route {
	other, _ := renameOf(p.rule).Apply(repository)
	if p.rule.GetPull() {
		return route{repository, other, other, repository}
	}
	return route{repository, other, repository, other}
}

// place names the repository of the remote as Provenance.source does.
func (p *pair) place(r route) string { return p.rule.GetRemote() + ":" + r.there }

func selects(rule *metav1.MirrorRule, tag string) bool {
	return (len(rule.GetTags()) == 0 || policy.MatchesTag(rule.GetTags(), tag)) && !policy.MatchesTag(rule.GetExceptTags(), tag)
}

// concerns is selects with all tags of signatures, which go by their images.
func concerns(rule *metav1.MirrorRule, tag string) bool {
	return selects(rule, tag) || meta.SubjectOfTag(tag) != ""
}

func digestIn(reference string) (meta.Digest, bool) {
	if !strings.Contains(reference, ":") {
		return "", false
	}
	d, err := meta.ParseDigest(reference)
	return d, err == nil
}

// repositories lists those of the source that the rule matches, sorted, by their names in this cluster.
func (p *pair) repositories(ctx context.Context) (names []string, err error) {
	if !strings.Contains(p.rule.GetRepositories(), "*") {
		return []string{p.rule.GetRepositories()}, nil
	}
	back := renameOf(p.rule).Reverse()
	for name, err := range p.source.catalog(ctx) {
		ok := true
		switch {
		case err != nil && p.rule.GetPull() && !transfer.Passing(err):
			return nil, fmt.Errorf("a pattern needs the catalog of the source, which many registries do not expose; specify one repository instead: %w", err)
		case err != nil:
			return nil, err
		case p.rule.GetPull():
			name, ok = back.Apply(name)
		}
		if ok && meta.ParseRepository(name) == nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// tags lists the tags of a side that concern the rule, and the digests of its pinned images without a tag, sorted.
func (p *pair) tags(ctx context.Context, of side, repository string) (tags []string, err error) {
	for tag, err := range of.tags(ctx, repository) {
		if err != nil {
			return nil, err
		}
		if _, pinned := digestIn(tag); pinned && copiesPinned(p.rule) || meta.ParseTag(tag) == nil && concerns(p.rule, tag) {
			tags = append(tags, tag)
		}
	}
	slices.Sort(tags)
	return slices.Compact(tags), nil
}

// sourceTags takes a repository that is not there for an empty one, unless the rule pulls it by name: that may be misspelled.
func (p *pair) sourceTags(ctx context.Context, r route) ([]string, error) {
	tags, err := p.tags(ctx, p.source, r.from)
	if p.rule.GetPull() && r.here == p.rule.GetRepositories() {
		return tags, err
	}
	return tags, unlessAbsent(err)
}

// carry does one task, and counts it. Bytes count also with an error.
func (p *pair) carry(ctx context.Context, t *metav1.MirrorTask) (*metav1.MirrorCount, error) {
	r, count := p.route(t.GetRepository()), &metav1.MirrorCount{}
	if t.GetReference() == "" {
		_, err := p.sourceTags(ctx, r)
		return count, err
	}
	if d, ok := digestIn(t.GetReference()); ok {
		return count, p.carryDigest(ctx, r, d, count)
	}
	subject, err := p.subjectOf(ctx, r, t.GetReference())
	switch {
	case err != nil:
		return count, err
	case subject != "":
		return count, p.attach(ctx, r, subject, count)
	}
	for range 3 {
		if err = p.carryTag(ctx, r, t, count); !errors.Is(err, errMoved) {
			break
		}
	}
	return count, err
}

// subjectOf answers the image whose signatures or referrers a reference stands for; nothing for a tag that travels by itself.
// Such are also a signature that is kept apart from its image, and an image that is tagged with its own digest.
func (p *pair) subjectOf(ctx context.Context, r route, reference string) (meta.Digest, error) {
	subject := meta.SubjectOfTag(reference)
	if subject == "" || !selects(p.rule, reference) {
		return subject, nil
	}
	if strings.Contains(reference, ".") {
		image, err := p.source.look(ctx, r.from, subject.String())
		return image.digest, err
	}
	named, err := p.source.look(ctx, r.from, reference)
	if named.digest == subject {
		return "", err
	}
	return subject, err
}

// attach brings what is attached to a manifest, if the target has that. Else it all comes with the image.
func (p *pair) attach(ctx context.Context, r route, subject meta.Digest, count *metav1.MirrorCount) error {
	if has, err := p.target.look(ctx, r.to, subject.String()); has.digest == "" {
		return err
	}
	changed, err := p.copy(ctx, r, subject, count)
	if changed && err == nil {
		count.Copied++
	}
	if errors.Is(err, transfer.ErrGone) {
		return nil
	}
	return err
}

// transfer lets landing decide on the tags of signatures.
func (p *pair) transfer(ctx context.Context, r route, d meta.Digest) (transfer.Result, error) {
	copier := p.hasty
	if p.limited.Load() {
		copier = p.patient
	}
	return copier.Copy(ctx, transfer.Image{From: r.from, To: r.to, Digest: d, Overwrite: true})
}

func (p *pair) copy(ctx context.Context, r route, d meta.Digest, count *metav1.MirrorCount) (changed bool, err error) {
	result, err := p.transfer(ctx, r, d)
	if count.Bytes += result.Bytes; result.Changed() && len(result.Notes) > 0 {
		p.here.m.cfg.Log.Warn("a mirror copied an image without some of its parts",
			"mirror", p.here.row.GetName(), "repository", r.here, "digest", d.String(), "why", strings.Join(result.Notes, "; "))
	}
	return result.Changed(), err
}

func (p *pair) carryTag(ctx context.Context, r route, t *metav1.MirrorTask, count *metav1.MirrorCount) error {
	tag := t.GetReference()
	from, err := p.source.look(ctx, r.from, tag)
	switch {
	case err != nil, from.digest == "" && t.GetDeletion() == nil:
		return err
	case from.digest == "":
		return p.remove(ctx, r, t, count)
	}
	to, keep, err := p.judge(ctx, r, tag, from)
	changed := false
	if err == nil && !keep {
		changed, err = p.copy(ctx, r, from.digest, count) // also where the tag is equal: it may have gained a signature
	}
	if before := to; err == nil && changed { // that may have taken long
		if to, keep, err = p.judge(ctx, r, tag, from); err == nil && to.digest != before.digest && to.digest != from.digest {
			return errMoved // that write may have reached the source by now, and from would undo it
		}
	}
	switch {
	case err != nil, keep:
	case to.digest != from.digest:
		changed, err = true, p.setTag(ctx, r, tag, from, to)
	default:
		err = p.syncPushTime(ctx, r, tag, from, to)
	}
	switch {
	case err != nil:
	case keep:
		count.Kept++
	case changed:
		count.Copied++
	default:
		count.Same++
	}
	return err
}

// judge looks at the target's tag, and says whether it stays although it differs.
func (p *pair) judge(ctx context.Context, r route, tag string, from value) (to value, keep bool, err error) {
	if to, err = (landing{p.target, p}).look(ctx, r.to, tag); err != nil || to.digest == from.digest {
		return to, false, err
	}
	if to.digest != "" && !p.replaces(r, from, to) {
		return to, true, nil
	}
	if keep, err = p.echo(ctx, r, tag, from); keep || err != nil || !p.rule.GetPull() {
		return to, keep, err
	}
	if to.digest != "" && from.written == nil && to.written.GetSource() != p.place(r) {
		if keep, err = p.here.unsent(ctx, r.here, r.there, tag); keep || err != nil {
			return to, keep, err
		}
	}
	return to, false, p.here.admits(ctx, r.here, tag, to)
}

// replaces says whether one value of a tag goes over another at the target (MIRROR-6).
//
// Between Pontoons the later write wins, and its time travels with it. A rule that always overwrites makes an exception only for
// what was written at its source, so a value that mirrors pass round can only ever be replaced by a later one. Other registries
// tell no times: there it is enough that no value goes back to where it was pulled from.
func (p *pair) replaces(r route, from, to value) bool {
	switch {
	case p.rule.GetOverwrite() == metav1.Overwrite_OVERWRITE_NEVER, from.written.GetSource() == p.place(r):
		return false
	case from.written == nil, to.written == nil:
		return true
	case p.rule.GetOverwrite() == metav1.Overwrite_OVERWRITE_ALWAYS && !from.written.GetRelayed():
		return true
	}
	return later(from, to)
}

// later orders all values whose times are known in the same way on both sides.
func later(a, b value) bool {
	return cmp.Or(cmp.Compare(a.written.GetTime(), b.written.GetTime()), cmp.Compare(a.digest, b.digest)) > 0
}

// onward is the provenance that a value has at the target.
func (p *pair) onward(r route, from value) *metav1.Provenance {
	if p.rule.GetPull() {
		return &metav1.Provenance{Time: from.written.GetTime(), Relayed: from.written != nil, Source: p.place(r)}
	}
	return &metav1.Provenance{Time: max(from.written.GetTime(), 1)}
}

func (p *pair) setTag(ctx context.Context, r route, tag string, from, to value) error {
	m, pushed, err := p.manifestAndTime(ctx, r, from)
	if err != nil {
		return err
	}
	return p.target.set(ctx, r.to, tag, m, to, p.onward(r, from), pushed)
}

// remove takes a deletion for a value that replaces the target's. A rule that never overwrites deletes only what was deleted here.
func (p *pair) remove(ctx context.Context, r route, t *metav1.MirrorTask, count *metav1.MirrorCount) error {
	to, err := p.there.look(ctx, r.there, t.GetReference())
	if to.digest == "" {
		return err
	}
	gone := value{written: t.GetDeletion()}
	unchanged := to.digest == meta.Digest(t.GetDeleted()) && (to.written == nil || later(gone, to))
	if !unchanged && !p.replaces(r, gone, to) {
		count.Kept++
		return nil
	}
	if err = p.there.remove(ctx, r.there, t.GetReference(), to, p.onward(r, gone)); err == nil {
		count.Deleted++
	}
	return err
}
