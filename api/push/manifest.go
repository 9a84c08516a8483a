package push

import (
	"cmp"
	"context"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Manifest is a parsed and validated manifest.
type Manifest struct {
	Digest meta.Digest
	Body   []byte
	*meta.Facts
}

// ParseManifest parses body and verifies it against the claimed digest. If claimed is empty, it computes a SHA-256
// digest. An unsupported manifest type is rejected with KIND_UNSUPPORTED. The caller must not modify body afterwards.
func ParseManifest(claimed meta.Digest, mediaType string, body []byte) (*Manifest, error) {
	if len(body) > meta.MaxManifest {
		return nil, meta.Refuse(metav1.Kind_KIND_TOO_LARGE, metav1.Noun_NOUN_MANIFEST,
			"manifest: expected at most %d bytes, got %d", meta.MaxManifest, len(body))
	}
	m := &Manifest{Digest: claimed, Body: body}
	var err error
	if claimed == "" {
		m.Digest, err = digestOf(meta.SHA256, body)
	} else {
		err = Verify(claimed, body)
	}
	if err != nil {
		return nil, err
	}
	// The specification requires ignoring Content-Type parameters.
	mediaType, _, _ = strings.Cut(mediaType, ";")
	if m.Facts, err = meta.ParseManifest(strings.TrimSpace(mediaType), body); err != nil {
		return nil, err
	}
	return m, nil
}

// Manifest validates the repository and tag names, calls ParseManifest and Put, and returns the manifest's digest.
func (r *Repository) Manifest(
	ctx context.Context, d meta.Digest, mediaType string, body []byte, tags []string, condition *metav1.TagCondition,
) (meta.Digest, error) {
	if err := meta.ParseRepository(r.repository); err != nil {
		return "", err
	}
	for _, tag := range tags {
		if err := meta.ParseTag(tag); err != nil {
			return "", err
		}
	}
	m, err := ParseManifest(d, mediaType, body)
	if err != nil {
		return "", err
	}
	return m.Digest, r.Put(ctx, m, tags, condition)
}

// Put commits a manifest and sets its tags atomically. condition applies to each tag and may be nil. If referenced
// content is missing, the error is KIND_UNKNOWN (META-4). A tag under a signature or vulnerability policy may wait up to
// await.Longest for the result.
func (r *Repository) Put(ctx context.Context, m *Manifest, tags []string, condition *metav1.TagCondition) (err error) {
	put := putCommand(r.repository, m.Digest, m.Facts, int64(len(m.Body)))
	put.Tags, put.Condition = tags, condition
	cmd := &metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: put}}
	if len(m.Body) > meta.MaxInlineBody {
		err = r.putLarge(ctx, m, cmd)
	} else {
		put.Body = m.Body
		_, err = r.waiting.Propose(ctx, r.cfg.Ledger, cmd, r.proposeManifest)
		r.releaseIfOverQuota(ctx, err)
	}
	if err == nil {
		r.cfg.Metrics.Pushed("manifests")
	}
	return err
}

// proposeManifest proposes a command, and calls Caller.BeforeWait if a policy's result is pending.
func (r *Repository) proposeManifest(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	result, err := copyWaiter{r.cfg.Ledger, r.cfg.Regions}.proposeWith(ctx, cmd, r.propose)
	if meta.KindOf(err) == metav1.Kind_KIND_PENDING && r.caller.BeforeWait != nil {
		return nil, cmp.Or(r.caller.BeforeWait(), err)
	}
	return result, err
}

// putLarge stores a body that is too large for the Raft log as an upload, which the manifest's command commits.
func (r *Repository) putLarge(ctx context.Context, m *Manifest, cmd *metav1.Command) error {
	if err := r.cfg.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		put := cmd.GetPutManifest()
		put.Nature, put.SignatureHashes = v.NatureOf(m.Body), v.SignatureHashes(put.GetTags(), m.Body)
		return nil
	}); err != nil {
		return err
	}
	a, err := r.openPrivate(ctx, m.Digest, int64(len(m.Body)))
	if err != nil {
		return err
	}
	defer a.End()
	if err := a.write(ctx, m.Body); err != nil {
		return a.endPrivate(ctx, err)
	}
	commit, err := a.finishBytes(ctx, m.Digest)
	if err != nil {
		return a.endPrivate(ctx, err)
	}
	cmd.GetPutManifest().Upload = commit
	if len(commit.GetCopies()) == 1 && a.needsSecondCopy(ctx) {
		// Only a committed blob can be copied. The manifest's command then repeats the commit, and a rejection must not delete the object.
		if err := a.proposeCommit(ctx, commit); err != nil {
			return a.endPrivate(ctx, err)
		}
		_, err = r.waiting.Propose(ctx, r.cfg.Ledger, cmd, r.proposeManifest)
		r.releaseIfOverQuota(ctx, err)
		return err
	}
	_, err = r.waiting.Propose(ctx, r.cfg.Ledger, cmd, r.proposeManifest)
	return a.endPrivate(ctx, a.cancelIfOverQuota(ctx, err, commit.GetKey()))
}

func putCommand(repository string, d meta.Digest, facts *meta.Facts, size int64) *metav1.PutManifest {
	put := &metav1.PutManifest{
		Repository: repository, Digest: d.Bytes(), MediaType: facts.MediaType, Size: size,
		Blobs: packDigests(facts.Blobs), Children: packDigests(facts.Children),
		ArtifactType: facts.ArtifactType, OptionalBlobs: packDigests(facts.Optional),
	}
	if facts.Subject != "" {
		put.Subject = facts.Subject.Bytes()
	}
	if size <= meta.MaxInlineBody {
		put.Annotations = facts.Annotations
	}
	return put
}

func packDigests(digests []meta.Digest) [][]byte {
	var out [][]byte
	for _, d := range digests {
		out = append(out, d.Bytes())
	}
	return out
}
