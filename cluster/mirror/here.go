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

// page is how many rows one view lists.
const page = 1000

// here is this cluster, as far as one mirror may see it (MIRROR-7). Apply keeps its writes to the same bounds.
type here struct {
	m   *Mirrors
	row *metav1.Mirror
	// pinned is nil for the latest state.
	pinned *pinned
}

// pinned is one View for several goroutines. It is read whether or not the mirror is halted.
type pinned struct {
	mu sync.Mutex // guards v
	v  *meta.View
}

func covers(row *metav1.Mirror, repository string) bool {
	return policy.Covers([]string{row.GetRule().GetRepositories()}, repository)
}

func (h here) state(ctx context.Context, fn func(*meta.View) error) error {
	if h.pinned != nil {
		h.pinned.mu.Lock()
		defer h.pinned.mu.Unlock()
		return fn(h.pinned.v)
	}
	return h.m.view(ctx, meta.Read{}, func(v *meta.View) error {
		if _, err := h.m.current(v, h.row); err != nil {
			return err
		}
		return fn(v)
	})
}

func (h here) read(ctx context.Context, repository string, fn func(*meta.View) error) error {
	if !covers(h.row, repository) {
		return refuse(metav1.Kind_KIND_DENIED, "mirror %s: does not apply to %s", h.row.GetName(), repository)
	}
	return h.state(ctx, func(v *meta.View) error {
		if v.Restoring(repository) { // it is hidden, and its tags would count as gone
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_REPOSITORY, "repository %s: is being restored", repository)
		}
		return fn(v)
	})
}

// paged yields the names that next answers, page by page.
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

func (h here) catalog(ctx context.Context) iter.Seq2[string, error] {
	return paged(func(after string) (names []string, more bool, err error) {
		err = h.state(ctx, func(v *meta.View) (err error) {
			names, more, err = v.Mirrors().Repositories(h.row, after, page)
			return err
		})
		return names, more, err
	})
}

func (h here) tags(ctx context.Context, repository string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for _, list := range []lister{(*meta.View).TagNames, (*meta.View).PinnedUntagged} {
			for name, err := range h.names(ctx, repository, list) {
				if !yield(name, err) || err != nil {
					return
				}
			}
		}
	}
}

// lister returns a page of names in a repository.
type lister func(v *meta.View, repository, after string, n int) (names []string, more bool, err error)

func (h here) names(ctx context.Context, repository string, list lister) iter.Seq2[string, error] {
	return paged(func(after string) (names []string, more bool, err error) {
		err = h.read(ctx, repository, func(v *meta.View) (err error) {
			if v.Mirrors().Takes(h.row, repository) {
				names, more, err = list(v, repository, after, page)
			}
			return err
		})
		return names, more, err
	})
}

func (h here) look(ctx context.Context, repository, reference string) (found value, err error) {
	err = h.read(ctx, repository, func(v *meta.View) error {
		if d, ok := digestIn(reference); ok {
			found.digest = d
			_, err := v.Manifest(repository, d)
			return err
		}
		row, err := v.Tag(repository, reference)
		found = value{meta.Digest(row.GetDigest()), meta.ProvenanceOf(row), meta.PushTimeOf(row), v.RecordsPushTimes()}
		return err
	})
	if err != nil {
		return value{}, unlessAbsent(err)
	}
	return found, nil
}

// Resolve implements transfer.Reader.
func (h here) Resolve(ctx context.Context, repository, tag string) (meta.Digest, error) {
	v, err := h.look(ctx, repository, tag)
	return v.digest, err
}

// Manifest implements transfer.Reader.
func (h here) Manifest(ctx context.Context, repository string, d meta.Digest) (transfer.Manifest, error) {
	m := transfer.Manifest{Digest: d}
	var large *metav1.Blob
	err := h.read(ctx, repository, func(v *meta.View) error {
		row, err := v.Manifest(repository, d)
		switch m.MediaType = row.GetMediaType(); {
		case err != nil:
		case row.GetLarge():
			large, err = v.BlobLocation(d)
		default:
			m.Body, err = v.ManifestBody(d)
		}
		return err
	})
	if err == nil && h.pinned == nil && h.row.GetRule().GetPull() { // it is counted on, so its grace is renewed
		_, err = h.into(repository).HasManifest(ctx, d)
	}
	if err != nil || large == nil {
		return m, err
	}
	in, err := h.m.cfg.Open(ctx, large, 0)
	if err != nil {
		return m, fmt.Errorf("read manifest %s: %w", d, err)
	}
	defer in.Close()
	m.Body, err = io.ReadAll(io.LimitReader(in, meta.MaxManifest))
	return m, err
}

// Referrers implements transfer.Source.
func (h here) Referrers(ctx context.Context, repository string, subject meta.Digest) (all []meta.Digest, err error) {
	const most = 16 * page // more than one copy takes
	err = h.read(ctx, repository, func(v *meta.View) error {
		rows, _, err := v.Referrers(repository, subject, "", meta.ReferrerCursor{}, most)
		for _, row := range rows {
			all = append(all, row.Digest)
		}
		return err
	})
	return all, err
}

func (h here) layer(ctx context.Context, repository string, d meta.Digest) (row *metav1.Blob, err error) {
	err = h.read(ctx, repository, func(v *meta.View) (err error) {
		row, err = v.Layer(repository, d)
		return err
	})
	return row, err
}

// OpenBlob implements transfer.Source.
func (h here) OpenBlob(ctx context.Context, repository string, d meta.Digest, offset int64) (io.ReadCloser, error) {
	row, err := h.layer(ctx, repository, d)
	if err != nil {
		return nil, err
	}
	return h.m.cfg.Open(ctx, row, offset)
}

func (h here) envelope() *metav1.Envelope {
	return &metav1.Envelope{Actor: actorOf(h.row.GetName()), Mirror: h.row.GetName()}
}

func (h here) into(repository string) Pusher { return h.m.cfg.Into(repository, h.envelope()) }

// HasBlob implements transfer.Target.
func (h here) HasBlob(ctx context.Context, repository string, d meta.Digest) (bool, error) {
	if _, err := h.layer(ctx, repository, d); err != nil || h.pinned != nil {
		return err == nil, unlessAbsent(err)
	}
	return h.into(repository).HasBlob(ctx, d)
}

// MountBlob implements transfer.Target. It looks only among the mirror's own repositories: a remote that names the digest of
// another project's layer must bring its bytes.
func (h here) MountBlob(ctx context.Context, repository string, d meta.Digest, _ string) (bool, error) {
	var from string
	err := h.read(ctx, repository, func(v *meta.View) (err error) {
		from, err = v.MountSource(d, func(name string) bool { return covers(h.row, name) })
		return err
	})
	if err != nil {
		return false, unlessAbsent(err)
	}
	return h.into(repository).Mount(ctx, d, from)
}

// PutBlob implements transfer.Target.
func (h here) PutBlob(ctx context.Context, repository string, d meta.Digest, size int64, content io.Reader) error {
	return h.into(repository).Blob(ctx, d, size, content)
}

// PutManifest implements transfer.Target for manifests without a tag. Tags go through set.
func (h here) PutManifest(ctx context.Context, repository string, m transfer.Manifest, _ transfer.Tag) error {
	_, err := h.into(repository).Manifest(ctx, m.Digest, m.MediaType, m.Body, nil, nil)
	return err
}

func (h here) set(ctx context.Context, repository, tag string, m transfer.Manifest, was value, written *metav1.Provenance, pushed *metav1.PushTime) error {
	by := h.envelope()
	by.Provenance = written
	err := h.read(ctx, repository, func(v *meta.View) error {
		if v.RecordsPushTimes() {
			by.PushTime = pushed
		}
		return nil
	})
	if err != nil {
		return err
	}
	condition := &metav1.TagCondition{Absent: was.digest == "", Digest: was.digest.Bytes()}
	_, err = h.m.cfg.Into(repository, by).Manifest(ctx, m.Digest, m.MediaType, m.Body, []string{tag}, condition)
	if meta.KindOf(err) == metav1.Kind_KIND_PRECONDITION && meta.NounOf(err) == metav1.Noun_NOUN_TAG {
		return errMoved
	}
	return err
}

// admits refuses before a byte travels what Apply would refuse at the end.
func (h here) admits(ctx context.Context, repository, tag string, was value) error {
	return h.read(ctx, repository, func(v *meta.View) error {
		if was.digest == "" {
			return v.Frozen(repository)
		}
		nobody := v.Access().Rules().For(policy.Identity{}, nil)
		return cmp.Or(v.Frozen(repository), v.Access().Guard(nobody, repository).MoveTag(tag))
	})
}

// unsent says whether the last write of a tag still waits for a mirror that pushes it to where this one pulls from.
func (h here) unsent(ctx context.Context, repository, remoteName, tag string) (waits bool, err error) {
	err = h.read(ctx, repository, func(v *meta.View) error {
		rows, err := v.Mirrors().All()
		written, _ := v.Tag(repository, tag) // one that is gone has nothing to lose
		waits = written != nil && slices.ContainsFunc(rows, func(row *metav1.Mirror) bool {
			r := row.GetRule()
			if name, _ := renameOf(r).Apply(repository); !r.GetEvents() || r.GetRemote() != h.row.GetRule().GetRemote() || name != remoteName || !selects(r, tag) {
				return false
			}
			at, _ := v.Mirrors().Cursor(row.GetName())
			return at.Index < written.GetRevision() || v.Mirrors().HasSetback(row.GetName(), repository, tag)
		})
		return err
	})
	return waits, err
}
