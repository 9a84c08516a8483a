package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// concurrency is the number of competing requests or blobs at a gate, and of tags that a verification compares at a time.
	concurrency = 4
	// maxRateLimitWait is the longest time for which a copy or a verification waits for a rate-limiting remote.
	maxRateLimitWait = 2 * time.Minute
)

// pair holds the local and the remote side of a rule, and copies between them. It is safe for concurrent use.
type pair struct {
	rule *metav1.MirrorRule
	// base is the remote's client without the rule's limits.
	base           *remote.Client
	local          localSide
	remote         remoteSide
	source, target side
	// Once the remote has rate-limited the mirror, copies use waitingCopier, which waits instead of starting over: an
	// image may need more requests than the remote allows in a burst. Otherwise they use failFastCopier, so that a
	// failure delays no other task.
	failFastCopier, waitingCopier *transfer.Copier
	limited                       atomic.Bool
	// signatureWrites maps the taskKey of each signature tag that is being written to a channel that is closed afterwards.
	signatureWrites sync.Map
}

// newPair returns the pair for a rule. If the local side has a snapshot, its copies are dry runs.
func newPair(local localSide, base *remote.Client) *pair {
	rule := local.row.GetRule()
	limits := remote.Limits{RequestsPerSecond: rule.GetRequestsPerSecond(), BytesPerSecond: rule.GetBytesPerSecond()}
	limited := transfer.ForJob(base, "mirror").Limited(limits)
	isTarget := !rule.GetPull() && local.snapshot == nil
	if !isTarget {
		limited = limited.SharingTagLists()
	}
	p := &pair{
		rule:  rule,
		base:  base,
		local: local,
		remote: remoteSide{
			Registry:       transfer.Remote(limited),
			client:         limited,
			isTarget:       isTarget,
			ignoresAliases: pullsPattern(rule),
			exceptTags:     rule.GetExceptTags(),
		},
	}
	p.source, p.target = p.local, p.remote
	if rule.GetPull() {
		p.source, p.target = p.target, p.source
	}
	c := transfer.Config{
		Source: p.source,
		Target: copyTarget{p.target, p},
		Dry:    local.snapshot != nil,
		Sent:   func(n int64) { local.m.bytes.Add(uint64(n)) },
	}
	if !rule.GetPull() {
		c.Uploads = transfer.NewUploads(limited, local.m.cfg.Ledger, local.m.cfg.Sealer, local.row.GetName())
	} else {
		c.Resumer = &transfer.Resumer{Put: local.resumeBlob}
	}
	c.Admit = blobSlot
	p.failFastCopier = transfer.New(c)
	c.Patience = maxRateLimitWait
	p.waitingCopier = transfer.New(c)
	return p
}

// pullsPattern reports whether a rule pulls the repositories that it finds in the source's catalog.
func pullsPattern(rule *metav1.MirrorRule) bool {
	return rule.GetPull() && strings.Contains(rule.GetRepositories(), "*")
}

// renameOf returns the mapping from local to remote repository names.
func renameOf(rule *metav1.MirrorRule) policy.Rename {
	r, _ := policy.NewRename(rule.GetRepositories(), rule.GetRemoteRepositories()) // the state machine has validated the patterns
	return r
}

// route holds the names of one repository: by location (local, remote) and by direction (from, to).
type route struct{ local, remote, from, to string }

func (p *pair) route(repository string) route {
	other, _ := renameOf(p.rule).Apply(repository)
	if p.rule.GetPull() {
		return route{repository, other, other, repository}
	}
	return route{repository, other, repository, other}
}

// sourceID returns the remote repository's name in the format of Provenance.source.
func (p *pair) sourceID(r route) string { return p.rule.GetRemote() + ":" + r.remote }

func selects(rule *metav1.MirrorRule, tag string) bool {
	return (len(rule.GetTags()) == 0 || policy.MatchesTag(rule.GetTags(), tag)) && !policy.MatchesTag(rule.GetExceptTags(), tag)
}

// concerns reports whether a tag is selected by the rule or is a signature tag. Signature tags always qualify, because
// signatures are copied with their images.
func concerns(rule *metav1.MirrorRule, tag string) bool {
	return selects(rule, tag) || meta.SubjectOfTag(tag) != ""
}

func asDigest(reference string) (meta.Digest, bool) {
	if !strings.Contains(reference, ":") {
		return "", false
	}
	d, err := meta.ParseDigest(reference)
	return d, err == nil
}

// repositories returns the sorted local names of the source repositories that the rule matches.
func (p *pair) repositories(ctx context.Context) (names []string, err error) {
	if !strings.Contains(p.rule.GetRepositories(), "*") {
		return []string{p.rule.GetRepositories()}, nil
	}
	toLocal := renameOf(p.rule).Reverse()
	for name, err := range p.source.catalog(ctx) {
		ok := true
		switch {
		case err != nil && p.rule.GetPull() && !transfer.Passing(err):
			return nil, fmt.Errorf("a pattern needs the catalog of the source, which many registries do not expose; "+
				"specify one repository instead: %w", err)
		case err != nil:
			return nil, err
		case p.rule.GetPull():
			name, ok = toLocal.Apply(name)
		}
		if ok && meta.ParseRepository(name) == nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// tags returns a side's tags that concern the rule and the digests of its pinned untagged images, sorted.
func (p *pair) tags(ctx context.Context, s side, repository string) (tags []string, err error) {
	for tag, err := range s.tags(ctx, repository) {
		if err != nil {
			return nil, err
		}
		if _, pinned := asDigest(tag); (pinned && copiesPinned(p.rule)) || (meta.ParseTag(tag) == nil && concerns(p.rule, tag)) {
			tags = append(tags, tag)
		}
	}
	slices.Sort(tags)
	return slices.Compact(tags), nil
}

// sourceTags lists the source's tags. A missing repository counts as empty, unless the rule pulls it by name, which may
// be misspelled.
func (p *pair) sourceTags(ctx context.Context, r route) ([]string, error) {
	tags, err := p.tags(ctx, p.source, r.from)
	if p.rule.GetPull() && r.local == p.rule.GetRepositories() {
		return tags, err
	}
	return tags, ignoreNotFound(err)
}

// applies reports whether the rule covers a task. A setback may be from before an update of the rule.
func (p *pair) applies(t *metav1.MirrorTask) bool {
	reference := t.GetReference()
	return covers(p.local.row, t.GetRepository()) && (reference == "" || isAttachment(reference) || selects(p.rule, reference))
}

// execute performs one task and returns its counts. The byte count is valid even after an error.
func (p *pair) execute(ctx context.Context, t *metav1.MirrorTask) (*metav1.MirrorCount, error) {
	r, count := p.route(t.GetRepository()), &metav1.MirrorCount{}
	if !p.applies(t) {
		return count, nil
	}
	if t.GetReference() == "" {
		_, err := p.sourceTags(ctx, r)
		return count, err
	}
	if d, ok := asDigest(t.GetReference()); ok {
		return count, p.copyDigest(ctx, r, d, count)
	}
	subject, err := p.subjectOf(ctx, r, t.GetReference())
	switch {
	case err != nil:
		return count, err
	case subject != "":
		return count, p.copyAttachments(ctx, r, subject, count)
	}
	for range 3 {
		if err = p.copyTag(ctx, r, t, count); !errors.Is(err, errMoved) {
			break
		}
	}
	return count, err
}

// subjectOf returns the image whose signatures or referrers a tag holds. It returns "" for a tag that is copied on its
// own, which includes a signature stored apart from its image and an image tagged with its own digest.
func (p *pair) subjectOf(ctx context.Context, r route, reference string) (meta.Digest, error) {
	subject := meta.SubjectOfTag(reference)
	if subject == "" || !selects(p.rule, reference) {
		return subject, nil
	}
	if strings.Contains(reference, ".") {
		image, err := p.source.lookup(ctx, r.from, subject.String())
		return image.digest, err
	}
	if len(p.rule.GetExceptTags()) > 0 && copiesPinned(p.rule) {
		return subject, nil // `cosign copy` also tags an excluded image with its digest, possibly before it sets the excluded tag
	}
	tagged, err := p.source.lookup(ctx, r.from, reference)
	if tagged.digest == subject {
		return "", err
	}
	return subject, err
}

var errNoSubject = errors.New("the target does not have the image of the attachment")

// copyAttachments copies a manifest's signatures and referrers if the target has the manifest. Otherwise it returns
// errNoSubject, and they are copied with the image.
func (p *pair) copyAttachments(ctx context.Context, r route, subject meta.Digest, count *metav1.MirrorCount) error {
	if has, err := p.target.lookup(ctx, r.to, subject.String()); has.digest == "" {
		return cmp.Or(err, errNoSubject)
	}
	if gone, err := p.hasLeftRule(ctx, r, subject); gone || err != nil {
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

// hasLeftRule reports whether a rule that pulls by pattern no longer finds a manifest, for example after a rename at the source.
func (p *pair) hasLeftRule(ctx context.Context, r route, d meta.Digest) (bool, error) {
	if !pullsPattern(p.rule) {
		return false, nil
	}
	found, err := p.source.lookup(ctx, r.from, d.String())
	return found.digest == "", err
}

// transfer copies a manifest and its content. It sets Overwrite so that copyTarget decides on signature tags. tag is empty,
// except for a signature list that is stored apart from its image.
func (p *pair) transfer(ctx context.Context, r route, d meta.Digest, tag string) (transfer.Result, error) {
	copier := p.failFastCopier
	if p.limited.Load() {
		copier = p.waitingCopier
	}
	ctx, done := interruptible(ctx)
	defer done()
	result, err := copier.Copy(ctx, transfer.Image{From: r.from, To: r.to, Digest: d, Tag: tag, Overwrite: true})
	pushes, sent := !p.rule.GetPull() && p.local.snapshot == nil, result.Changed() || result.Bytes > 0
	if exported := p.local.m.cfg.Exported; exported != nil && pushes && sent {
		exported(p.local.row, r.local, d)
	}
	if _, ok := errors.AsType[rejectedAttachment](err); ok {
		err = fmt.Errorf("the target rejects a signature or referrer, and an image is not tagged without its attachments: %w", err)
	}
	return result, err
}

func (p *pair) copy(ctx context.Context, r route, d meta.Digest, count *metav1.MirrorCount) (changed bool, err error) {
	result, err := p.transfer(ctx, r, d, "")
	count.Bytes += result.Bytes
	if result.Changed() && len(result.Notes) > 0 {
		p.local.m.cfg.Log.Warn("a replication rule copied an image without some of its parts",
			"mirror", p.local.row.GetName(), "repository", r.local, "digest", d.String(), "why", strings.Join(result.Notes, "; "))
	}
	return result.Changed(), err
}

func (p *pair) copyTag(ctx context.Context, r route, t *metav1.MirrorTask, count *metav1.MirrorCount) error {
	tag := t.GetReference()
	from, err := p.source.lookup(ctx, r.from, tag)
	switch {
	case err != nil, from.digest == "" && (t.GetDeletion() == nil || !p.rule.GetDeletes()):
		return err
	case from.digest == "":
		return p.remove(ctx, r, t, count)
	case meta.IsSignatureList(tag):
		return p.copyDetached(ctx, r, tag, from, count)
	}
	to, keep, err := p.checkTarget(ctx, r, tag, from)
	if err == nil && !keep && to.digest != from.digest {
		err = p.checkNotRevoked(ctx, r, from.digest)
	}
	changed, checked := false, time.Now()
	if err == nil && !keep {
		changed, err = p.copy(ctx, r, from.digest, count) // even if the tag is equal, the image may have a new signature
	}
	// Check the target again after a copy, or after a wait for another attempt that copied the same image.
	if before := to; err == nil && (changed || (!keep && to.digest != from.digest && time.Since(checked) >= slowAfter)) {
		if to, keep, err = p.checkTarget(ctx, r, tag, from); err == nil && to.digest != before.digest && to.digest != from.digest {
			return errMoved // the target's new value may have reached the source by now, and writing the old value would undo it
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

// checkNotRevoked keeps a rule from pushing a revoked image, whose signatures would be valid at the target.
func (p *pair) checkNotRevoked(ctx context.Context, r route, d meta.Digest) error {
	if p.rule.GetPull() {
		return nil
	}
	return p.local.read(ctx, r.local, func(v *meta.View) error { return v.CheckNotRevoked(r.local, d, time.Now().UnixNano()) })
}

// checkTarget returns the target's value of a tag, and reports whether to keep it although it differs from the source's.
func (p *pair) checkTarget(ctx context.Context, r route, tag string, from tagValue) (to tagValue, keep bool, err error) {
	if to, err = (copyTarget{p.target, p}).lookup(ctx, r.to, tag); err != nil || to.digest == from.digest {
		return to, false, err
	}
	keep, err = p.keepsTarget(ctx, r, tag, from, to)
	if keep || err != nil {
		return to, keep, err
	}
	if keep, err = p.isEcho(ctx, r, tag, from); keep || err != nil || !p.rule.GetPull() {
		return to, keep, err
	}
	if to.digest != "" && from.written == nil && to.written.GetSource() != p.sourceID(r) {
		if keep, err = p.local.hasUnpushedWrite(ctx, r.local, r.remote, tag); keep || err != nil {
			return to, keep, err
		}
	}
	return to, false, p.local.checkWritable(ctx, r.local, tag, to)
}

// keepsTarget reports whether the target's value or deletion of a tag takes precedence over a different value of the source.
func (p *pair) keepsTarget(ctx context.Context, r route, tag string, from, to tagValue) (bool, error) {
	if to.digest == "" {
		return to.written != nil && isLater(to, from), nil
	}
	if !p.replaces(r, from, to) {
		return true, nil
	}
	if outdated, err := p.isOutdatedImport(ctx, r, tag, from, to); outdated || err != nil {
		return outdated, err
	}
	return p.wasLostInFailover(ctx, r, tag, from, to)
}

// wasLostInFailover reports whether the target's value may be a later write of the old site, which a push must not undo.
func (p *pair) wasLostInFailover(ctx context.Context, r route, tag string, from, to tagValue) (lost bool, err error) {
	if p.rule.GetPull() || to.digest == "" {
		return false, nil
	}
	err = p.local.m.view(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		lost, err = v.LostInFailover(p.local.row, r.local, tag, to.digest, from.written, to.written)
		return err
	})
	return lost, err
}

// replaces reports whether the value from may overwrite the target's value to (MIRROR-6).
//
// Between Pontoon clusters the later write wins, and its time is replicated with it. A rule that always overwrites
// ignores the times only for a value that was written directly at its source, so a value that mirrors relay can only
// replace an earlier one. Other registries report no times. For them it is enough that no value is copied back to where
// it was pulled or imported from.
func (p *pair) replaces(r route, from, to tagValue) bool {
	switch {
	case p.rule.GetOverwrite() == metav1.Overwrite_OVERWRITE_NEVER, from.written.GetSource() == p.sourceID(r):
		return false
	case to.written == nil && from.written.GetSource() == meta.ImportSourcePrefix+p.base.Host()+"/"+r.remote:
		return false
	case from.written == nil, to.written == nil:
		return true
	case p.rule.GetOverwrite() == metav1.Overwrite_OVERWRITE_ALWAYS && !from.written.GetRelayed():
		return true
	}
	return isLater(from, to)
}

// isLater reports whether a was written after b. Digests break ties, so both sides agree on the order.
func isLater(a, b tagValue) bool {
	return cmp.Or(cmp.Compare(a.written.GetTime(), b.written.GetTime()), cmp.Compare(a.digest, b.digest)) > 0
}

// targetProvenance returns the provenance to record for a value at the target.
func (p *pair) targetProvenance(r route, from tagValue) *metav1.Provenance {
	if p.rule.GetPull() {
		return &metav1.Provenance{Time: from.written.GetTime(), Relayed: from.written != nil, Source: p.sourceID(r)}
	}
	return &metav1.Provenance{Time: max(from.written.GetTime(), 1)}
}

func (p *pair) setTag(ctx context.Context, r route, tag string, from, to tagValue) error {
	m, pushed, err := p.manifestAndTime(ctx, r, from)
	if err != nil {
		return err
	}
	return p.target.setTag(ctx, r.to, tag, m, to, p.targetProvenance(r, from), pushed)
}

// remove replicates a tag deletion, which competes with the target's value like any other write. A rule that never
// overwrites deletes the tag only if it still has the digest that was deleted locally.
func (p *pair) remove(ctx context.Context, r route, t *metav1.MirrorTask, count *metav1.MirrorCount) error {
	if moved, err := p.local.hasMoved(ctx, r.local, t.GetReference()); moved || err != nil {
		return err
	}
	to, err := p.remote.lookup(ctx, r.remote, t.GetReference())
	if to.digest == "" {
		return err
	}
	deletion := tagValue{written: t.GetDeletion()}
	unchanged := to.digest == meta.Digest(t.GetDeleted()) && (to.written == nil || isLater(deletion, to))
	lost, err := p.wasLostInFailover(ctx, r, t.GetReference(), deletion, to)
	if err != nil {
		return err
	}
	if !unchanged && (lost || !p.replaces(r, deletion, to)) {
		count.Kept++
		return nil
	}
	if err = p.remote.remove(ctx, r.remote, t.GetReference(), to, p.targetProvenance(r, deletion)); err == nil {
		count.Deleted++
	}
	return err
}
