package push

import (
	"context"
	"errors"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Upload is an upload as read from one View. Its row is shared and must not be modified.
type Upload struct {
	ID string
	*metav1.Upload

	// epoch is the cluster's epoch, the first element of every key that the cluster writes to the store.
	epoch string
	// hasQuota is true if the project has a quota.
	hasQuota bool
	// incremental is true if all nodes support blobs.Progress.Incremental.
	incremental bool
	// regions lists the regional stores. It is read only if Config.Regions is set.
	regions meta.RegionStores
	// deferred is nil unless the upload has no row yet.
	deferred *deferral
}

// Open records a new upload that will be hashed with the given algorithm. The record precedes any bytes in the store
// (GC-1).
func (r *Repository) Open(ctx context.Context, algorithm byte) (id string, revision uint64, err error) {
	if err := r.cfg.Admit(ctx); err != nil {
		return "", 0, err
	}
	id = randomName()
	res, err := r.propose(ctx, r.openCommand(id, algorithm))
	return id, res.GetUpload().GetRevision(), err
}

func (t *target) openCommand(id string, algorithm byte) *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_OpenUpload{OpenUpload: &metav1.OpenUpload{
		Repository: t.repository, Id: id, Algorithm: uint32(algorithm), Store: t.cfg.StoreName,
	}}}
}

// openPrivate opens a private upload, which only the returned attempt will write. The caller must end the attempt with
// endPrivate, and call End.
func (r *Repository) openPrivate(ctx context.Context, d meta.Digest, length int64) (*Attempt, error) {
	id, revision, err := r.Open(ctx, d.Algorithm())
	if err != nil {
		return nil, err
	}
	u := &Upload{ID: id, Upload: &metav1.Upload{Revision: revision, Algorithm: uint32(d.Algorithm())}}
	// The state machine has authorized the caller and the local state includes the new upload (CLUSTER-2), so a local
	// read suffices.
	if err := r.cfg.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error { return r.loadEpochAndQuota(v, u) }); err != nil {
		return nil, err
	}
	a := r.Attempt(u, length)
	a.last, a.claimed = true, d
	return a, nil
}

// Upload reads an upload, even a finished one, from v, which must be a linearizable view. An upload of another repository
// or identity is reported as unknown.
func (r *Repository) Upload(v *meta.View, id string) (*Upload, error) {
	row, err := v.Upload(id)
	switch {
	case meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN:
		if u, err := r.startedUpload(v, id); u != nil || err != nil {
			return u, err
		}
		return nil, err
	case err != nil:
		return nil, err
	case row.GetRepository() != r.repository || !mayContinue(r.caller.Envelope.GetActor(), row):
		return nil, meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_UPLOAD,
			"upload: got %q, expected an open upload of %s", id, r.repository)
	case row.GetStore() != r.cfg.StoreName:
		return nil, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
			"upload %s is in store %q, this node has %q", id, row.GetStore(), r.cfg.StoreName)
	}
	u := &Upload{ID: id, Upload: row}
	return u, r.loadEpochAndQuota(v, u)
}

// mayContinue reports whether the actor may continue the upload: either the actor started it, or it was started without a
// login.
//
// The row has the actor's name, which does not depend on the token. A user's name lacks the prefix "user:" while the
// cluster has only its initial access rule. The prefix is ignored because the rules may change during an upload.
func mayContinue(actor *metav1.Actor, row *metav1.Upload) bool {
	owner := row.GetOpened().GetActor()
	return owner == "" || strings.TrimPrefix(owner, policy.KindUser) == strings.TrimPrefix(actor.GetName(), policy.KindUser)
}

// loadEpochAndQuota sets the fields of u that are not in its row.
func (r *Repository) loadEpochAndQuota(v *meta.View, u *Upload) error {
	system, err := v.System()
	if err != nil {
		return err
	}
	if r.cfg.Regions != nil {
		u.regions = v.RegionStores()
	}
	s, err := r.quotaUsage(v)
	u.epoch, u.hasQuota, u.incremental = system.GetEpoch(), s.Quota != nil, v.IncrementalUploads()
	return err
}

// Cancel cancels an upload and leaves its saved bytes to garbage collection.
func (r *Repository) Cancel(ctx context.Context, id string) error { return r.cancel(ctx, id) }

func (t *target) cancel(ctx context.Context, id string) error {
	_, err := t.propose(ctx, &metav1.Command{Kind: &metav1.Command_CancelUpload{CancelUpload: &metav1.CancelUpload{
		Id: id, Repository: t.repository,
	}}})
	return err
}

// cancelUpload cancels the upload once, even if ctx is done. If that fails, the upload expires later.
func (a *Attempt) cancelUpload(ctx context.Context) {
	if a.cancelled {
		return
	}
	a.cancelled = true
	ctx, cancel := cleanupContext(ctx)
	defer cancel()
	if err := a.recordAndCancel(ctx); err != nil {
		a.cfg.Log.DebugContext(ctx, "upload left to expire", "upload", a.id, "error", err)
	}
}

// discardIfStoreFull cancels an upload that has filled the store, and deletes its bytes, which would otherwise block other pushes
// until it expires.
func (a *Attempt) discardIfStoreFull(ctx context.Context, cause error) {
	if !errors.Is(cause, blobs.ErrNoRoom) || a.saved.Size == 0 {
		return
	}
	a.Abandon()
	ctx, cancel := cleanupContext(ctx)
	defer cancel()
	if a.cancel(ctx, a.id) != nil {
		return // Another request may have committed the upload.
	}
	a.cancelled = true
	// Garbage collection repeats a deletion that fails.
	_ = a.deleteUnsaved(ctx, a.store, a.written, nil)
	if a.saved.MultipartID != "" { // This cannot affect a completed object.
		_ = a.store.AbortMultipart(ctx, a.saved.MultipartKey, a.saved.MultipartID)
	} else if a.mayBeInherited(ctx) {
		a.cfg.Log.WarnContext(ctx, "the store is full, and a cancelled upload keeps its space, because a copy of this cluster may have "+
			"completed it: enlarge the store, or see `pontoon gc status`", "upload", a.id, "bytes", a.saved.Size)
		return
	}
	for _, piece := range a.saved.Pieces {
		_ = a.store.Delete(ctx, piece.Key)
	}
}

// mayBeInherited reports whether a copy of the cluster may have committed the upload's first piece as a layer (GC-11). That is
// impossible if this attempt wrote it, or if the upload was opened in the current timeline.
func (a *Attempt) mayBeInherited(ctx context.Context) bool {
	if a.from.GetOffset() == 0 {
		return false
	}
	var timelines []*metav1.Timeline
	err := a.cfg.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		_, timelines, err = v.Timelines()
		return err
	})
	return err != nil || len(timelines) == 0 || a.from.GetOpened().GetIndex() <= timelines[len(timelines)-1].GetAfter()
}

// endPrivate ends the attempt of a private upload and returns err. It cancels a failed upload. If the cluster did not
// respond, the upload is left to expire instead: a cancellation would wait just as long, and could overtake a pending commit.
func (a *Attempt) endPrivate(ctx context.Context, err error) error {
	a.Abandon()
	if err == nil {
		return nil
	}
	kind := meta.KindOf(err)
	noResponse := kind == metav1.Kind_KIND_OUTCOME_UNKNOWN ||
		(kind == metav1.Kind_KIND_UNAVAILABLE && meta.NounOf(err) == metav1.Noun_NOUN_CLUSTER)
	if _, isReadErr := errors.AsType[*ReadError](err); isReadErr || !noResponse { // a reader's error may come from another cluster
		a.cancelUpload(ctx)
	}
	return err
}

// progressOf converts an upload's row to the store's representation.
func progressOf(row *Upload) blobs.Progress {
	p := blobs.Progress{
		Size: row.GetOffset(), MultipartKey: row.GetMultipartKey(), MultipartID: row.GetMultipartId(), Next: row.GetNextPart(),
		Parts: partsFromProto(row.GetParts()), Incremental: row.incremental,
	}
	for _, piece := range row.GetPieces() {
		p.Pieces = append(p.Pieces, blobs.Piece{Key: piece.GetKey(), Size: piece.GetSize(), CRC32C: piece.GetCrc32C()})
	}
	return p
}

func partsFromProto(parts []*metav1.Part) (out []blobs.Part) {
	for _, p := range parts {
		out = append(out, blobs.Part{Number: p.GetNumber(), Size: p.GetSize(), ETag: p.GetEtag(), Checksum: p.GetChecksum()})
	}
	return out
}

// keptPieces returns how many pieces at the start of after need not be sent, because before has them too.
func keptPieces(before, after blobs.Progress) (n int) {
	for before.Incremental && n < min(len(before.Pieces), len(after.Pieces)) && before.Pieces[n] == after.Pieces[n] {
		n++
	}
	return n
}

// newParts returns the parts of after that are numbered above those of before. Part numbers are ascending.
func newParts(before, after []blobs.Part) []*metav1.Part {
	last := lastPart(before)
	var parts []*metav1.Part
	for _, p := range after {
		if p.Number > last {
			parts = append(parts, &metav1.Part{Number: p.Number, Size: p.Size, Etag: p.ETag, Checksum: p.Checksum})
		}
	}
	return parts
}

// lastPart returns the highest part number, or 0.
func lastPart(parts []blobs.Part) int32 {
	if len(parts) == 0 {
		return 0
	}
	return parts[len(parts)-1].Number
}

func piecesToProto(pieces []blobs.Piece) []*metav1.Piece {
	var out []*metav1.Piece
	for _, p := range pieces {
		out = append(out, &metav1.Piece{Key: p.Key, Size: p.Size, Crc32C: p.CRC32C})
	}
	return out
}
