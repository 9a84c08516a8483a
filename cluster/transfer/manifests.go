package transfer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	godigest "github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
)

// manifest is one that was read and checked.
type manifest struct {
	Manifest
	facts *meta.Facts
	// sizes are those that the descriptors of its blobs give.
	sizes map[meta.Digest]int64
	// there says that the Target has it in the repository of the job.
	there bool
	// gone are its children that neither side has.
	gone []meta.Digest
}

// prepare reads a manifest, and copies all that it names. The caller has its turn.
func (j *imageCopy) prepare(ctx context.Context, d meta.Digest, depth int) (*manifest, error) {
	if depth > maxDepth {
		return nil, fmt.Errorf("%w: indexes and referrers are nested more than %d deep", ErrBounds, maxDepth)
	}
	m, err := j.read(ctx, d)
	if err != nil {
		return nil, fmt.Errorf("read manifest %s: %w", d, err)
	}
	if err := j.count(len(m.facts.Children)); err != nil {
		return nil, err
	}
	if err := j.blobsOf(ctx, m); err != nil {
		return nil, err
	}
	for _, child := range m.facts.Children {
		switch err := j.child(ctx, child, depth+1); {
		case errors.Is(err, ErrGone):
			m.gone = append(m.gone, child)
		case err != nil:
			return nil, err
		}
	}
	if len(m.gone) > 0 {
		j.note("%s", m.lack())
	}
	if !j.seen[d] {
		j.seen[d], j.fresh = true, append(j.fresh, d)
	}
	return m, nil
}

func (m *manifest) lack() string {
	return fmt.Sprintf("the source lacks %d of the %d manifests of index %s, the first is %s", len(m.gone), len(m.facts.Children), m.Digest, m.gone[0])
}

func (j *imageCopy) child(ctx context.Context, d meta.Digest, depth int) error {
	if j.seen[d] {
		return nil
	}
	leave, err := j.turns.take(ctx, d)
	if err != nil {
		return err
	}
	defer leave()
	m, err := j.prepare(ctx, d, depth)
	if err != nil {
		return err
	}
	return j.put(ctx, m, Tag{})
}

// read asks the Target first: Docker Hub counts each manifest that it gives out.
func (j *imageCopy) read(ctx context.Context, d meta.Digest) (*manifest, error) {
	m, err := j.readAt(ctx, j.config.Target, j.To, d)
	if err == nil {
		m.there = true
		j.places.note(d, j.To)
	}
	if !Absent(err) {
		return m, err
	}
	place := j.places.of(d)
	if place != "" && place != j.To {
		if m, err := j.readAt(ctx, j.config.Target, place, d); err == nil {
			return m, nil
		}
	}
	switch m, err = j.readAt(ctx, j.config.Source, j.From, d); {
	case Absent(err):
		return nil, ErrGone
	case err == nil:
		m.there = j.config.Dry && place == j.To // another call has counted it
	}
	return m, err
}

func (j *imageCopy) readAt(ctx context.Context, side Reader, repository string, d meta.Digest) (*manifest, error) {
	var got Manifest
	err := j.insist(ctx, func() (err error) {
		got, err = side.Manifest(ctx, repository, d)
		return err
	})
	if err != nil {
		return nil, err
	}
	got.Digest = d
	return parse(got)
}

// fields is a JSON object by its exact keys, as meta.ParseManifest reads it. A struct would also take "Size", which nobody has checked.
type fields map[string]json.RawMessage

// field is the zero value for one that is absent, or of another type: meta.ParseManifest says better what is wrong.
func field[T any](of fields, key string) (value T) {
	_ = json.Unmarshal(of[key], &value)
	return value
}

// parse checks a manifest against its digest, and by the rules of a push.
func parse(got Manifest) (*manifest, error) {
	var o fields
	_ = json.Unmarshal(got.Body, &o) // as in field
	// The digest of a signed schema 1 is not that of its bytes: it is refused below, by its name.
	if is := algorithm(got.Digest).FromBytes(got.Body); field[int](o, "schemaVersion") != 1 && is.String() != got.Digest.String() {
		return nil, fmt.Errorf("%w: the received content has digest %s", remote.ErrCorrupt, is)
	}
	got.MediaType = o.mediaType(got.MediaType)
	facts, err := meta.ParseManifest(got.MediaType, got.Body)
	if err != nil {
		return nil, err
	}
	m := &manifest{Manifest: got, facts: facts, sizes: map[meta.Digest]int64{}}
	for _, blob := range slices.Concat(field[[]fields](o, "layers"), field[[]fields](o, "blobs"), []fields{field[fields](o, "config")}) {
		if d, err := meta.ParseDigest(field[string](blob, "digest")); err == nil {
			m.sizes[d] = max(0, field[int64](blob, "size"))
		}
	}
	return m, nil
}

// mediaType believes the body before the Source. Early OCI manifests do not say what they are, nor do files or plain web servers.
func (o fields) mediaType(said string) string {
	switch own := field[string](o, "mediaType"); {
	case own != "":
		return own
	case said == meta.MediaTypeDockerManifest, said == meta.MediaTypeDockerList, said == meta.MediaTypeArtifact:
		return said
	case field[fields](o, "config") == nil:
		return meta.MediaTypeIndex
	}
	return meta.MediaTypeImage
}

func algorithm(d meta.Digest) godigest.Algorithm { return godigest.Digest(d.String()).Algorithm() }

// put writes the manifest unless it is there, and the tag if that has a name.
func (j *imageCopy) put(ctx context.Context, m *manifest, tag Tag) error {
	if m.there && tag.Name == "" {
		return nil
	}
	if !j.config.Dry {
		err := j.insist(ctx, func() error { return j.config.Target.PutManifest(ctx, j.To, m.Manifest, tag) })
		if err = j.explain(ctx, m, tag, err); err != nil {
			return fmt.Errorf("put manifest %s (%s): %w", m.Digest, m.MediaType, err)
		}
	}
	if !m.there {
		j.result.Manifests++
	}
	if tag.Name != "" {
		j.result.Tags++
	}
	m.there = true
	j.places.note(m.Digest, j.To)
	return nil
}

// explain looks for the cause of a refusal. A condition fails too after a write whose answer was lost, which is no error.
func (j *imageCopy) explain(ctx context.Context, m *manifest, tag Tag, refusal error) error {
	if refusal == nil || Passing(refusal) || ctx.Err() != nil {
		return refusal
	}
	if tag.Name != "" {
		switch now, err := j.resolve(ctx, j.config.Target, j.To, tag.Name); {
		case err != nil:
		case now == m.Digest:
			return nil
		case now != tag.Was:
			return fmt.Errorf("%w: %s was changed at the target during the copy", ErrDiffers, tag.Name)
		}
	}
	if len(m.gone) > 0 && !m.there {
		return fmt.Errorf("%w: %s, and the target rejects it: %w", ErrIncomplete, m.lack(), refusal)
	}
	return refusal
}
