package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// copyTarget adapts the target side for transfer.Copier. The copier writes only cosign's tags, and copyTarget decides whether
// to replace, merge or keep them.
type copyTarget struct {
	side
	p *pair
}

// routeTo returns the route of a repository, given its name at the target.
func (t copyTarget) routeTo(repository string) route {
	if !t.p.rule.GetPull() {
		repository, _ = renameOf(t.p.rule).Reverse().Apply(repository)
	}
	return t.p.route(repository)
}

// deniedMeansAbsent reports whether a denied lookup at the remote should be treated as "not found", so that the following
// write decides. Artifactory responds with 403 for missing content, and Quay with 401 until the first upload has created
// the repository.
func (p *pair) deniedMeansAbsent(err error) bool {
	return errors.Is(err, remote.ErrDenied) && !p.rule.GetPull() && p.local.snapshot == nil
}

// lookup looks up a reference that will be written if it is absent. A rule that never overwrites cannot assume that a tag
// is absent.
func (t copyTarget) lookup(ctx context.Context, repository, reference string) (tagValue, error) {
	v, err := t.side.lookup(ctx, repository, reference)
	if t.p.deniedMeansAbsent(err) && meta.SubjectOfTag(reference) != "" { // an unreadable attachment must not be overwritten
		listed, listErr := t.p.remote.client.HasTag(ctx, repository, reference)
		if ignoreNotFound(listErr) != nil {
			return v, err
		}
		if listed {
			return t.side.lookup(ctx, repository, reference)
		}
	}
	_, byDigest := asDigest(reference)
	if t.p.deniedMeansAbsent(err) && (byDigest || t.p.rule.GetOverwrite() != metav1.Overwrite_OVERWRITE_NEVER) {
		return tagValue{}, nil
	}
	return v, err
}

// HasBlob implements transfer.Target.
func (t copyTarget) HasBlob(ctx context.Context, repository string, d meta.Digest) (bool, error) {
	has, err := t.side.HasBlob(ctx, repository, d)
	if t.p.deniedMeansAbsent(err) {
		return false, nil
	}
	return has, err
}

// Manifest implements transfer.Target. It only checks that a remote has the manifest and reads the content locally,
// because Docker Hub counts every manifest download.
func (t copyTarget) Manifest(ctx context.Context, repository string, d meta.Digest) (transfer.Manifest, error) {
	if t.p.rule.GetPull() {
		return t.side.Manifest(ctx, repository, d)
	}
	m, err := t.p.local.Manifest(ctx, t.routeTo(repository).local, d)
	if err != nil {
		return m, err
	}
	has, err := t.lookup(ctx, repository, d.String())
	listed := has.digest != ""
	// If the remote lists referrers in a fallback tag, a copy may have been interrupted between the manifest and the tag.
	if subject := subjectOf(m); listed && subject != "" {
		var referrers []meta.Digest
		referrers, err = t.Referrers(ctx, repository, subject)
		listed = slices.Contains(referrers, d)
	}
	if err == nil && !listed {
		err = remote.ErrNotFound
	}
	return m, err
}

// Resolve implements transfer.Target. It returns transfer.ErrDiffers for a tag that must not be overwritten.
func (t copyTarget) Resolve(ctx context.Context, repository, tag string) (meta.Digest, error) {
	r := t.routeTo(repository)
	to, err := t.lookup(ctx, r.to, tag)
	if to.digest == "" {
		return "", err
	}
	from, err := t.p.source.lookup(ctx, r.from, tag)
	if err != nil || from.digest == to.digest {
		return to.digest, err
	}
	_, err = t.p.planSignatures(ctx, r, tag, from, to)
	if errors.Is(err, errNotOverwritten) && t.p.local.snapshot != nil { // a verification counts the tag as missing
		return to.digest, nil
	}
	return to.digest, err
}

// rejectedAttachment is the error with which a remote rejects the manifest of a signature or a referrer.
type rejectedAttachment struct{ error }

func (e rejectedAttachment) Unwrap() error { return e.error }

// PutManifest implements transfer.Target.
func (t copyTarget) PutManifest(ctx context.Context, repository string, m transfer.Manifest, tag transfer.Tag) error {
	err := t.putManifest(ctx, repository, m, tag)
	rejected := errors.Is(err, remote.ErrRejected) || errors.Is(err, remote.ErrUnsupported)
	if rejected && !t.p.rule.GetPull() && (tag.Name != "" || subjectOf(m) != "") {
		return rejectedAttachment{err}
	}
	return err
}

func (t copyTarget) putManifest(ctx context.Context, repository string, m transfer.Manifest, tag transfer.Tag) error {
	if tag.Name == "" {
		return t.side.PutManifest(ctx, repository, m, tag)
	}
	r := t.routeTo(repository)
	unlock, err := t.p.lockSignatureTag(ctx, taskKey{r.local, tag.Name})
	if err != nil {
		return err
	}
	defer unlock()
	return t.putSignatures(ctx, r, tag.Name, m)
}

// lockSignatureTag waits until no other attempt is writing a signature tag. The queue cannot order these writes, because
// every task that copies the image also copies its signatures (MIRROR-3).
func (p *pair) lockSignatureTag(ctx context.Context, key taskKey) (unlock func(), err error) {
	done := make(chan struct{})
	for {
		other, busy := p.signatureWrites.LoadOrStore(key, done)
		if !busy {
			return func() { p.signatureWrites.Delete(key); close(done) }, nil
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// subjectOf returns the digest of a manifest's subject, or "".
func subjectOf(m transfer.Manifest) meta.Digest {
	var fields struct{ Subject struct{ Digest string } }
	_ = json.Unmarshal(m.Body, &fields) // the copier validates manifests
	d, _ := asDigest(fields.Subject.Digest)
	return d
}
