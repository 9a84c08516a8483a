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

// Upload is an upload as one View saw it. Its row is shared.
type Upload struct {
	ID string
	*metav1.Upload

	epoch string
	// metered: the project has a quota.
	metered bool
}

// Open proposes an upload, whose bytes will be hashed by that algorithm: it is in the ledger before they exist (GC-1).
func (r *Repository) Open(ctx context.Context, algorithm byte) (id string, revision uint64, err error) {
	if err := r.cfg.Admit(ctx); err != nil {
		return "", 0, err
	}
	id = randomName()
	res, err := r.propose(ctx, &metav1.Command{Kind: &metav1.Command_OpenUpload{OpenUpload: &metav1.OpenUpload{
		Repository: r.repository, Id: id, Algorithm: uint32(algorithm), Store: r.cfg.StoreName,
	}}})
	return id, res.GetUpload().GetRevision(), err
}

// own opens an upload that only the attempt will write.
func (r *Repository) own(ctx context.Context, d meta.Digest, length int64) (*Attempt, error) {
	id, revision, err := r.Open(ctx, d.Algorithm())
	if err != nil {
		return nil, err
	}
	u := &Upload{ID: id, Upload: &metav1.Upload{Revision: revision, Algorithm: uint32(d.Algorithm())}}
	// Apply has judged the caller, and this node's state has the opening (CLUSTER-2): no other node need be asked.
	if err := r.cfg.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error { return r.surroundings(v, u) }); err != nil {
		return nil, err
	}
	return r.Attempt(u, length), nil
}

// Upload reads an upload, ended ones included, in a View that must be a fresh one. One of another repository, or one that
// another identity began, is unknown.
func (r *Repository) Upload(v *meta.View, id string) (*Upload, error) {
	row, err := v.Upload(id)
	switch {
	case err != nil:
		return nil, err
	case row.GetRepository() != r.repository || !mayContinue(r.by.Envelope.GetActor(), row):
		return nil, meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_UPLOAD, "upload: got %q, expected an open upload of %s", id, r.repository)
	case row.GetStore() != r.cfg.StoreName:
		return nil, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_STORE,
			"upload %s is in store %q, this node has %q", id, row.GetStore(), r.cfg.StoreName)
	}
	u := &Upload{ID: id, Upload: row}
	return u, r.surroundings(v, u)
}

// mayContinue reports whether the actor began the upload. Anybody may continue an upload that was begun without a login.
//
// The row has the actor's name, which does not depend on the token. A user's name lacks the prefix "user:" while the cluster has
// only the initial rule, so both forms are compared: the rules may change during an upload.
func mayContinue(actor *metav1.Actor, row *metav1.Upload) bool {
	owner := row.GetOpened().GetActor()
	return owner == "" || strings.TrimPrefix(owner, policy.KindUser) == strings.TrimPrefix(actor.GetName(), policy.KindUser)
}

// surroundings fills in what an upload's row does not say.
func (r *Repository) surroundings(v *meta.View, u *Upload) error {
	system, err := v.System()
	if err != nil {
		return err
	}
	s, err := r.standing(v)
	u.epoch, u.metered = system.GetEpoch(), s.Quota != nil
	return err
}

// Cancel ends an upload, and hands what it has saved to garbage collection.
func (r *Repository) Cancel(ctx context.Context, id string) error { return r.cancel(ctx, id) }

func (t *target) cancel(ctx context.Context, id string) error {
	_, err := t.propose(ctx, &metav1.Command{Kind: &metav1.Command_CancelUpload{CancelUpload: &metav1.CancelUpload{
		Id: id, Repository: t.repository,
	}}})
	return err
}

// drop cancels an upload that is of no use any more, also after ctx has ended. If that fails it expires by itself.
func (a *Attempt) drop(ctx context.Context) {
	if a.dropped {
		return
	}
	a.dropped = true
	ctx, cancel := lasting(ctx)
	defer cancel()
	if err := a.cancel(ctx, a.id); err != nil {
		a.cfg.Log.DebugContext(ctx, "upload left to expire", "upload", a.id, "error", err)
	}
}

// conclude ends the attempt of an own upload with its result, and answers that. Where the ledger does not answer, the upload is
// left to expire: a cancellation would wait as long again, and could overtake a commit that is under way.
func (a *Attempt) conclude(ctx context.Context, err error) error {
	if a.Abandon(); err == nil {
		return nil
	}
	kind := meta.KindOf(err)
	silent := kind == metav1.Kind_KIND_OUTCOME_UNKNOWN || kind == metav1.Kind_KIND_UNAVAILABLE && meta.NounOf(err) == metav1.Noun_NOUN_CLUSTER
	if _, source := errors.AsType[*ReadError](err); source || !silent { // a source's error may be of another ledger
		a.drop(ctx)
	}
	return err
}

// progressOf answers what the ledger has of an upload, as the store speaks of it.
func progressOf(row *metav1.Upload) blobs.Progress {
	p := blobs.Progress{
		Size: row.GetOffset(), MultipartKey: row.GetMultipartKey(), MultipartID: row.GetMultipartId(), Next: row.GetNextPart(),
	}
	for _, part := range row.GetParts() {
		p.Parts = append(p.Parts, blobs.Part{
			Number: part.GetNumber(), Size: part.GetSize(), ETag: part.GetEtag(), Checksum: part.GetChecksum(),
		})
	}
	for _, piece := range row.GetPieces() {
		p.Pieces = append(p.Pieces, blobs.Piece{Key: piece.GetKey(), Size: piece.GetSize(), CRC32C: piece.GetCrc32C()})
	}
	return p
}

// newParts answers the parts of now that are above those of before; numbers rise.
func newParts(before, now []blobs.Part) []*metav1.Part {
	last := int32(0)
	if len(before) > 0 {
		last = before[len(before)-1].Number
	}
	var parts []*metav1.Part
	for _, p := range now {
		if p.Number > last {
			parts = append(parts, &metav1.Part{Number: p.Number, Size: p.Size, Etag: p.ETag, Checksum: p.Checksum})
		}
	}
	return parts
}

func pieces(now []blobs.Piece) []*metav1.Piece {
	var out []*metav1.Piece
	for _, p := range now {
		out = append(out, &metav1.Piece{Key: p.Key, Size: p.Size, Crc32C: p.CRC32C})
	}
	return out
}
