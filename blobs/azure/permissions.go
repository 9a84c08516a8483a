package azure

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
	"github.com/pontoon-registry/pontoon/blobs/s3"
)

// Keys of the test blobs, relative to the trial's prefix, and their content.
const trialPlain, trialBlocks, trialBody = "trial/plain/1", "trial/blocks/1", "pontoon tests its permissions\n"

// Try tests the store's permissions by making each kind of call that a registry makes, under a unique prefix that holds no
// layers. It writes only after confirming that it can clean up, and stops at the first call that gets no response.
func (s *Store) Try(ctx context.Context) s3.Trial {
	t := &trial{s: *s}
	t.s.prefix += "pontoon-probe/" + strings.ToLower(rand.Text()) + "/"
	var settings containerSettings
	t.try("Get Container Properties", func() (err error) { settings, err = t.s.containerSettings(ctx); return err })
	t.try("List Blobs", func() error { _, err := t.s.Holds(ctx, ""); return err })
	switch {
	case settings.immutable:
		t.skip("writing and deleting, because the container's immutability policy would keep the test blobs")
	case !t.try("Delete Blob", func() error { return t.s.Delete(ctx, trialPlain) }):
		t.skip("writing, because the test blobs could not be deleted")
	default:
		t.write(ctx)
	}
	t.try("Get User Delegation Key", func() error {
		_, err := t.s.Presign(ctx, trialPlain, time.Minute)
		if errors.Is(err, blobs.ErrUnsupported) { // pulls still work
			t.skip("redirects, because the identity lacks the role " + delegatorRole +
				" on the storage account; the nodes serve all layers themselves")
			return nil
		}
		return err
	})
	return t.Trial
}

// trial holds the state of one call to Try.
type trial struct {
	s3.Trial
	// s is a copy of the store that uses the trial's prefix.
	s Store
	// unresponsive is set once a call gets no response.
	unresponsive bool
}

// try runs one call, records a failure, and reports whether the call succeeded.
func (t *trial) try(call string, fn func() error) bool {
	if t.unresponsive {
		return false
	}
	err := fn()
	if err == nil {
		return true
	}
	failed := s3.FailedCall{Call: call, Err: err}
	if Denied(err) {
		failed.Right = contributorRole
	}
	t.Failed, t.unresponsive = append(t.Failed, failed), isNoResponse(err)
	return false
}

func (t *trial) skip(description string) {
	if !t.unresponsive {
		t.Untried = append(t.Untried, description)
	}
}

func (t *trial) write(ctx context.Context) {
	if t.try("Put Blob", func() error { _, err := t.s.putIfAbsent(ctx, trialPlain, []byte(trialBody)); return err }) {
		t.try("Get Blob", func() error { _, _, err := t.s.fetch(ctx, trialPlain, int64(len(trialBody))); return err })
	}
	p := blobs.Progress{MultipartKey: trialBlocks, Size: int64(len(trialBody)), Parts: make([]blobs.Part, 1)}
	if t.try("Put Block", func() (err error) {
		p.Parts[0], err = t.s.putBlock(ctx, trialBlocks, "", 1, objstore.BytesContent([]byte(trialBody)))
		return err
	}) {
		t.try("Put Block List", func() error { return t.s.commit(ctx, p, ifAbsent()) })
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s3.TidyTime)
	defer cancel()
	if err := t.s.Delete(ctx, trialPlain, trialBlocks); err != nil {
		t.Left = t.s.prefix
		t.try("Delete Blob", func() error { return err }) // an immutability policy of the account rejects it only for existing blobs
	}
}
