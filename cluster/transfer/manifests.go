package transfer

import (
	"context"
	"errors"
	"fmt"
	"sync"

	godigest "github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// manifest is a manifest that has been read and validated.
type manifest struct {
	Manifest
	facts *meta.Facts
	// sizes holds the sizes that the manifest declares. They may be wrong; see Sized.
	sizes map[meta.Digest]int64
	// atTarget is true if the target repository has the manifest.
	atTarget bool
	// missing lists the children that neither the Source nor the Target has.
	missing []meta.Digest
}

// prepare reads a manifest and copies everything that it references. The caller must hold the lock for d.
func (ic *imageCopy) prepare(ctx context.Context, d meta.Digest, depth int) (*manifest, error) {
	if depth > maxDepth {
		return nil, fmt.Errorf("%w: indexes and referrers are nested too deeply: "+
			"the limit is %d levels, or fewer for manifests above %d KiB", ErrBounds, maxDepth, levelSize>>10)
	}
	m, err := ic.read(ctx, d)
	if err != nil {
		return nil, fmt.Errorf("read manifest %s: %w", d, err)
	}
	if err := ic.count(len(m.facts.Children)); err != nil {
		return nil, err
	}
	if err := ic.copyBlobs(ctx, m); err != nil {
		return nil, err
	}
	for _, child := range m.facts.Children {
		switch err := ic.copyChild(ctx, child, depth+m.levels()); {
		case errors.Is(err, ErrGone):
			m.missing = append(m.missing, child)
		case err != nil:
			return nil, err
		}
	}
	if len(m.missing) > 0 {
		ic.note("%s", m.describeMissing())
	}
	if !ic.seen[d] {
		ic.seen[d], ic.pendingSubjects = true, append(ic.pendingSubjects, d)
	}
	return m, nil
}

// levels returns how much the manifest counts towards maxDepth.
func (m *manifest) levels() int { return 1 + (len(m.Body)-1)/levelSize }

func (m *manifest) describeMissing() string {
	return fmt.Sprintf("the source lacks %d of the %d manifests of index %s, the first is %s",
		len(m.missing), len(m.facts.Children), m.Digest, m.missing[0])
}

func (ic *imageCopy) copyChild(ctx context.Context, d meta.Digest, depth int) error {
	if ic.seen[d] {
		return nil
	}
	unlock, err := ic.locks.lock(ctx, d)
	if err != nil {
		return err
	}
	defer unlock()
	m, err := ic.prepare(ctx, d, depth)
	if err != nil {
		return err
	}
	return ic.put(ctx, m, Tag{})
}

// read reads a manifest. It tries the Target first, because Docker Hub counts every manifest download against its rate
// limit.
func (ic *imageCopy) read(ctx context.Context, d meta.Digest) (*manifest, error) {
	m, err := ic.readAt(ctx, ic.config.Target, ic.To, d)
	if err == nil {
		m.atTarget = true
		ic.locations.set(d, ic.To)
	}
	if !Absent(err) {
		return m, err
	}
	location := ic.locations.get(d)
	if location != "" && location != ic.To {
		if m, err := ic.readAt(ctx, ic.config.Target, location, d); err == nil {
			return m, nil
		}
	}
	switch m, err = ic.readAt(ctx, ic.config.Source, ic.From, d); {
	case Absent(err):
		return nil, ErrGone
	case err == nil:
		m.atTarget = ic.config.Dry && location == ic.To // In a dry run, another call has already counted it.
	}
	return m, err
}

func (ic *imageCopy) readAt(ctx context.Context, reader Reader, repository string, d meta.Digest) (*manifest, error) {
	var got Manifest
	err := ic.retry(ctx, func() (err error) {
		got, err = reader.Manifest(ctx, repository, d)
		return err
	})
	if err != nil {
		return nil, err
	}
	got.Digest = d
	return parse(got)
}

// largeParsing lets parseFacts parse one large manifest at a time. That can take 20 times the manifest's size, and each of many
// mirrors copies several images at once.
var largeParsing sync.Mutex

// parseFacts is meta.ParseCopiedManifest with limited memory. Of the annotations, it keeps only the creation date.
func parseFacts(m Manifest) (*meta.Facts, map[meta.Digest]int64, error) {
	if len(m.Body) > meta.MaxInlineBody {
		largeParsing.Lock()
		defer largeParsing.Unlock()
	}
	facts, sizes, err := meta.ParseCopiedManifest(m.MediaType, m.Body)
	if err != nil {
		return nil, nil, err
	}
	var kept []*metav1.Annotation
	for _, a := range facts.Annotations {
		if a.GetKey() == v1.AnnotationCreated {
			kept = append(kept, a)
		}
	}
	facts.Annotations = kept
	return facts, sizes, nil
}

// parse verifies a manifest's digest and validates it like a pushed manifest.
func parse(got Manifest) (*manifest, error) {
	facts, sizes, err := parseFacts(got)
	// The digest of a signed schema 1 manifest is not the hash of its bytes. The parser's error is clearer.
	actual := algorithm(got.Digest).FromBytes(got.Body)
	if meta.KindOf(err) != metav1.Kind_KIND_UNSUPPORTED && actual.String() != got.Digest.String() {
		return nil, fmt.Errorf("%w: the received content has digest %s", remote.ErrCorrupt, actual)
	}
	if err != nil {
		return nil, err
	}
	got.MediaType = facts.MediaType
	return &manifest{Manifest: got, facts: facts, sizes: sizes}, nil
}

func algorithm(d meta.Digest) godigest.Algorithm { return godigest.Digest(d.String()).Algorithm() }

// put writes the manifest unless the Target has it, and sets the tag if it has a name.
func (ic *imageCopy) put(ctx context.Context, m *manifest, tag Tag) error {
	if m.atTarget && tag.Name == "" {
		return nil
	}
	if !ic.config.Dry {
		err := ic.retry(ctx, func() error { return ic.config.Target.PutManifest(ctx, ic.To, m.Manifest, tag) })
		if err = ic.explainRejection(ctx, m, tag, err); err != nil {
			return fmt.Errorf("put manifest %s (%s): %w", m.Digest, m.MediaType, err)
		}
	}
	if !m.atTarget {
		ic.result.Manifests++
	}
	if tag.Name != "" {
		ic.result.Tags++
	}
	m.atTarget = true
	ic.locations.set(m.Digest, ic.To)
	return nil
}

// explainRejection determines why the Target rejected a write. It returns nil if the tag already points to m, because a
// conditional write also fails when it is retried after a lost response.
func (ic *imageCopy) explainRejection(ctx context.Context, m *manifest, tag Tag, rejection error) error {
	if rejection == nil || Passing(rejection) || ctx.Err() != nil {
		return rejection
	}
	if tag.Name != "" {
		switch current, err := ic.resolve(ctx, ic.config.Target, ic.To, tag.Name); {
		case err != nil:
		case current == m.Digest:
			return nil
		case current != tag.Was:
			return fmt.Errorf("%w: %s was changed at the target during the copy", ErrDiffers, tag.Name)
		}
	}
	if len(m.missing) > 0 && !m.atTarget {
		return fmt.Errorf("%w: %s, and the target rejects it: %w", ErrIncomplete, m.describeMissing(), rejection)
	}
	return rejection
}
