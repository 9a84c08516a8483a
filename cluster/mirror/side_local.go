package mirror

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"iter"
	"slices"
	"sync"

	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// pageSize is the number of rows that one view lists.
const pageSize = 1000

// localSide is this cluster, restricted to the repositories of one mirror (MIRROR-7). The state machine enforces the same
// restriction on the mirror's writes.
type localSide struct {
	m   *Mirrors
	row *metav1.Mirror
	// snapshot is the fixed state to read. If it is nil, reads use the latest state.
	snapshot *snapshot
}

// snapshot shares one view between goroutines. It can be read even if the mirror is halted.
type snapshot struct {
	mu sync.Mutex // guards v
	v  *meta.View
}

func covers(row *metav1.Mirror, repository string) bool {
	return policy.Covers([]string{row.GetRule().GetRepositories()}, repository)
}

func (s localSide) view(ctx context.Context, fn func(*meta.View) error) error {
	if s.snapshot != nil {
		s.snapshot.mu.Lock()
		defer s.snapshot.mu.Unlock()
		return fn(s.snapshot.v)
	}
	return s.m.view(ctx, meta.Read{}, func(v *meta.View) error {
		if _, err := s.m.current(v, s.row); err != nil {
			return err
		}
		return fn(v)
	})
}

func (s localSide) read(ctx context.Context, repository string, fn func(*meta.View) error) error {
	if !covers(s.row, repository) {
		return mirrorError(metav1.Kind_KIND_DENIED, "replication rule %s: does not apply to %s", s.row.GetName(), repository)
	}
	return s.view(ctx, func(v *meta.View) error {
		if v.Restoring(repository) { // the repository is hidden, and its tags would appear to be deleted
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_REPOSITORY, "repository %s: is being restored", repository)
		}
		return fn(v)
	})
}

// paged yields the names of all pages that next returns.
func paged(next func(after string) (names []string, more bool, err error)) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for after := ""; ; {
			names, more, err := next(after)
			if err != nil {
				yield("", err)
				return
			}
			for _, after = range names {
				if !yield(after, nil) {
					return
				}
			}
			if !more {
				return
			}
		}
	}
}

func (s localSide) catalog(ctx context.Context) iter.Seq2[string, error] {
	return paged(func(after string) (names []string, more bool, err error) {
		err = s.view(ctx, func(v *meta.View) (err error) {
			names, more, err = v.Mirrors().Repositories(s.row, after, pageSize)
			return err
		})
		return names, more, err
	})
}

func (s localSide) tags(ctx context.Context, repository string) iter.Seq2[string, error] {
	pinned := func(v *meta.View, repository, after string, n int) ([]string, bool, error) {
		return v.PinnedExcept(repository, s.row.GetRule().GetExceptTags(), after, n)
	}
	return func(yield func(string, error) bool) {
		for _, list := range []lister{(*meta.View).TagNames, pinned} {
			for name, err := range s.names(ctx, repository, list) {
				if !yield(name, err) || err != nil {
					return
				}
			}
		}
	}
}

// lister returns a page of names in a repository.
type lister func(v *meta.View, repository, after string, n int) (names []string, more bool, err error)

func (s localSide) names(ctx context.Context, repository string, list lister) iter.Seq2[string, error] {
	return paged(func(after string) (names []string, more bool, err error) {
		err = s.read(ctx, repository, func(v *meta.View) (err error) {
			if v.Mirrors().Takes(s.row, repository) {
				names, more, err = list(v, repository, after, pageSize)
			}
			return err
		})
		return names, more, err
	})
}

func (s localSide) lookup(ctx context.Context, repository, reference string) (found tagValue, err error) {
	err = s.read(ctx, repository, func(v *meta.View) error {
		if !s.row.GetRule().GetPull() && !v.Mirrors().Takes(s.row, repository) { // it has become a cache since the task was queued
			return nil
		}
		if d, ok := asDigest(reference); ok {
			found.digest = d
			_, err := v.Manifest(repository, d)
			return err
		}
		row, err := v.Tag(repository, reference)
		if transfer.Absent(err) && s.row.GetRule().GetPull() {
			found.written, err = v.Mirrors().QueuedDeletion(repository, reference)
			return err
		}
		found = tagValue{meta.Digest(row.GetDigest()), meta.ProvenanceOf(row), meta.PushTimeOf(row), v.RecordsPushTimes()}
		return err
	})
	if err != nil {
		return tagValue{}, ignoreNotFound(err)
	}
	return found, nil
}

// hasMoved reports whether a tag is absent only because its repository was renamed. An earlier deletion of the tag is then obsolete.
func (s localSide) hasMoved(ctx context.Context, repository, tag string) (moved bool, err error) {
	err = s.read(ctx, repository, func(v *meta.View) error {
		if current := v.Access().Resolve(repository); current != repository {
			_, err := v.Tag(current, tag)
			moved = err == nil
			return ignoreNotFound(err)
		}
		return nil
	})
	return moved, err
}

// Resolve implements transfer.Reader.
func (s localSide) Resolve(ctx context.Context, repository, tag string) (meta.Digest, error) {
	v, err := s.lookup(ctx, repository, tag)
	return v.digest, err
}

// Manifest implements transfer.Reader.
func (s localSide) Manifest(ctx context.Context, repository string, d meta.Digest) (transfer.Manifest, error) {
	m := transfer.Manifest{Digest: d}
	var large *metav1.Blob
	err := s.read(ctx, repository, func(v *meta.View) error {
		row, err := v.Manifest(repository, d)
		m.MediaType = row.GetMediaType()
		switch {
		case err != nil:
		case row.GetLarge():
			large, err = v.BlobLocation(d)
		default:
			m.Body, err = v.ManifestBody(d)
		}
		return err
	})
	if err == nil && s.snapshot == nil && s.row.GetRule().GetPull() { // the pull will rely on this manifest, so renew its grace period
		_, err = s.pusher(repository).HasManifest(ctx, d)
	}
	if err != nil || large == nil {
		return m, err
	}
	in, err := s.m.cfg.Open(ctx, large, 0)
	if err != nil {
		return m, fmt.Errorf("read manifest %s: %w", d, err)
	}
	defer in.Close()
	m.Body, err = io.ReadAll(io.LimitReader(in, meta.MaxManifest))
	return m, err
}

// Referrers implements transfer.Source.
func (s localSide) Referrers(ctx context.Context, repository string, subject meta.Digest) (all []meta.Digest, err error) {
	const limit = 16 * pageSize // more than one copy operation accepts
	err = s.read(ctx, repository, func(v *meta.View) error {
		rows, err := v.ReferrerSummaries(repository, subject, "", limit)
		for _, row := range rows {
			all = append(all, row.Digest)
		}
		return err
	})
	return all, err
}

func (s localSide) layer(ctx context.Context, repository string, d meta.Digest) (row *metav1.Blob, err error) {
	err = s.read(ctx, repository, func(v *meta.View) (err error) {
		row, err = v.Layer(repository, d)
		return err
	})
	return row, err
}

// OpenBlob implements transfer.Source.
func (s localSide) OpenBlob(ctx context.Context, repository string, d meta.Digest, offset int64) (io.ReadCloser, error) {
	row, err := s.layer(ctx, repository, d)
	if err != nil {
		return nil, err
	}
	in, err := s.m.cfg.Open(ctx, row, offset)
	return transfer.Sized(in, row.GetSize()), err
}

func (s localSide) envelope() *metav1.Envelope {
	return &metav1.Envelope{Actor: actorOf(s.row.GetName()), Mirror: s.row.GetName()}
}

func (s localSide) pusher(repository string) Pusher { return s.m.cfg.Into(repository, s.envelope()) }

// HasBlob implements transfer.Target.
func (s localSide) HasBlob(ctx context.Context, repository string, d meta.Digest) (bool, error) {
	if _, err := s.layer(ctx, repository, d); err != nil || s.snapshot != nil {
		return err == nil, ignoreNotFound(err)
	}
	return s.pusher(repository).HasBlob(ctx, d)
}

// MountBlob implements transfer.Target. It mounts only from the mirror's own repositories, so a remote that references
// the digest of another project's layer must supply the content.
func (s localSide) MountBlob(ctx context.Context, repository string, d meta.Digest, _ string) (bool, error) {
	var from string
	err := s.read(ctx, repository, func(v *meta.View) (err error) {
		from, err = v.MountSource(d, func(name string) bool { return covers(s.row, name) })
		return err
	})
	if err != nil {
		return false, ignoreNotFound(err)
	}
	return s.pusher(repository).Mount(ctx, d, from)
}

// PutBlob implements transfer.Target.
func (s localSide) PutBlob(ctx context.Context, repository string, d meta.Digest, size int64, content io.Reader) error {
	return s.pusher(repository).Blob(ctx, d, size, content)
}

// resumeBlob is like PutBlob, but continues an unfinished upload if the Pusher can.
func (s localSide) resumeBlob(ctx context.Context, repository string, d meta.Digest, size int64, content transfer.Content) error {
	if pusher, ok := s.pusher(repository).(resumingPusher); ok {
		return pusher.ResumeBlob(ctx, d, size, content)
	}
	in, err := content(0, nil)
	if err != nil {
		return err
	}
	return s.PutBlob(ctx, repository, d, size, in)
}

// PutManifest implements transfer.Target for manifests without a tag. Tags are written by setTag.
func (s localSide) PutManifest(ctx context.Context, repository string, m transfer.Manifest, _ transfer.Tag) error {
	_, err := s.pusher(repository).Manifest(ctx, m.Digest, m.MediaType, m.Body, nil, nil)
	return err
}

func (s localSide) setTag(
	ctx context.Context,
	repository, tag string,
	m transfer.Manifest,
	previous tagValue,
	written *metav1.Provenance,
	pushed *metav1.PushTime,
) error {
	envelope := s.envelope()
	envelope.Provenance = written
	err := s.read(ctx, repository, func(v *meta.View) error {
		if v.RecordsPushTimes() {
			envelope.PushTime = pushed
		}
		return nil
	})
	if err != nil {
		return err
	}
	condition := &metav1.TagCondition{Absent: previous.digest == "", Digest: previous.digest.Bytes()}
	_, err = s.m.cfg.Into(repository, envelope).Manifest(ctx, m.Digest, m.MediaType, m.Body, []string{tag}, condition)
	if meta.KindOf(err) == metav1.Kind_KIND_PRECONDITION && meta.NounOf(err) == metav1.Noun_NOUN_TAG {
		return errMoved
	}
	return err
}

// checkWritable fails before any data is copied if the state machine would reject the tag update at the end.
func (s localSide) checkWritable(ctx context.Context, repository, tag string, previous tagValue) error {
	return s.read(ctx, repository, func(v *meta.View) error {
		if previous.digest == "" {
			return v.Frozen(repository)
		}
		noRights := v.Access().Rules().For(policy.Identity{}, nil)
		return cmp.Or(v.Frozen(repository), v.Access().Guard(noRights, repository).MoveTag(tag))
	})
}

// hasUnpushedWrite reports whether a tag's last write has yet to be copied by a push mirror to the repository that this
// mirror pulls from.
func (s localSide) hasUnpushedWrite(ctx context.Context, repository, remoteName, tag string) (pending bool, err error) {
	err = s.read(ctx, repository, func(v *meta.View) error {
		rows, err := v.Mirrors().Using(s.row.GetRule().GetRemote())
		written, _ := v.Tag(repository, tag) // a deleted tag has no write to lose
		pending = written != nil && slices.ContainsFunc(rows, func(row *metav1.Mirror) bool {
			r := row.GetRule()
			if name, _ := renameOf(r).Apply(repository); !r.GetEvents() || name != remoteName || !selects(r, tag) {
				return false
			}
			at, _ := v.Mirrors().Cursor(row.GetName())
			return at.Index < written.GetRevision() || v.Mirrors().HasSetback(row.GetName(), repository, tag)
		})
		return err
	})
	return pending, err
}
