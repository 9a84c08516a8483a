package adopt

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// repository is the work of a pass on one. Only its reads run side by side, and they change nothing here.
type repository struct {
	*pass
	*inventory
	settings *metav1.Settings
	// seenManifests and seenTags are what the pass before found.
	seenManifests map[meta.Digest]bool
	seenTags      map[string]*metav1.SeenTag
	// done has the manifests that were dealt with: nil for one that is here or in the batch, else why it is not.
	done  map[meta.Digest]*flaw
	batch batch
}

// adoptRepository answers an error only if the pass cannot go on.
func (p *pass) adoptRepository(ctx context.Context, in *inventory) error {
	r := &repository{pass: p, inventory: in, done: map[meta.Digest]*flaw{}}
	err := r.adopt(ctx)
	p.report.add(in.name, &adminv1.AdoptCounts{Repositories: 1})
	if f, ok := errors.AsType[*flaw](err); ok {
		return r.tell("", f, &adminv1.AdoptCounts{FailedRepositories: 1})
	}
	return err
}

func (r *repository) adopt(ctx context.Context) error {
	if err := meta.ParseRepository(r.name); err != nil {
		return flawed(badName, "%v", err)
	}
	if r.keys > maxKeys {
		return flawed(refused, "it has %d keys, and at most %d are read: copy it with pontoon import registry", r.keys, maxKeys)
	}
	for _, step := range []func(context.Context) error{r.recall, r.askHarbor, r.follow, r.forget, r.flush} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if r.uploads > 0 {
		return r.tell("", flawed(uploads, "unfinished uploads are not imported: %d", r.uploads), nil)
	}
	return nil
}

// recall reads what the pass before saw. It refuses to take the tags from elsewhere than that did, which would delete them.
func (r *repository) recall(ctx context.Context) error {
	err := r.view(ctx, func(v *meta.View) error {
		system, err := v.System()
		if r.settings = system.GetSettings(); err == nil {
			r.seenManifests, r.seenTags, err = v.Seen(r.req.GetStore()).In(r.name)
		}
		return err
	})
	for _, seen := range r.seenTags {
		if from := seen.GetHarbor(); from != "" && from != r.req.GetHarbor() {
			return flawed(refused, "its tags came from Harbor's API: repeat with --harbor %s", from)
		}
	}
	return err
}

// follow writes the new manifests, and then the tags (ADOPT-4).
func (r *repository) follow(ctx context.Context) error {
	if r.harbor == nil && len(r.tags) == 0 && len(r.manifests) > 0 {
		r.report.tagless.Add(1)
	}
	changes, err := r.changedTags(ctx)
	if err != nil {
		return err
	}
	var wanted []meta.Digest
	for d := range r.manifests {
		if !r.seenManifests[d] || r.req.GetAgain() {
			wanted = append(wanted, d)
		}
	}
	slices.SortFunc(wanted, func(a, b meta.Digest) int {
		return cmp.Or(cmp.Compare(r.manifests[a], r.manifests[b]), cmp.Compare(a, b))
	})
	for _, c := range changes {
		if c.writes() {
			wanted = append(wanted, c.digest())
		}
	}
	if err := r.adoptManifests(ctx, wanted, 0); err != nil {
		return err
	}
	for _, c := range changes {
		if err := r.adoptTag(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// forget tells of the manifests that the old registry has deleted since the pass before. They stay: somebody may have been
// told here that they exist.
func (r *repository) forget(ctx context.Context) error {
	for _, d := range slices.Sorted(maps.Keys(r.seenManifests)) {
		_, listed := r.manifests[d]
		if _, needed := r.done[d]; listed || needed || r.layers[d] {
			continue
		}
		if err := r.add(ctx, item{forget: d}); err != nil {
			return err
		}
	}
	return nil
}

func (r *repository) tell(reference string, f *flaw, counts *adminv1.AdoptCounts) error {
	r.report.add(r.name, counts)
	return r.report.note(r.name, reference, f)
}

// locate answers the key of a digest that the repository has a link to (ADOPT-2). listed spares the look at the link.
func (r *repository) locate(ctx context.Context, in string, d meta.Digest, listed bool) (key string, err error) {
	if !listed {
		err = r.read(ctx, func() error {
			_, err := r.store.source.Stat(ctx, linkKey(r.name, in, d))
			return err
		})
	}
	switch {
	case errors.Is(err, blobs.ErrNotFound):
		return "", flawed(missing, "the repository does not have it")
	case err == nil && d.Algorithm() != meta.SHA256:
		return "", flawed(refused, "distribution stores it under its SHA-256 digest instead: copy it with pontoon import registry")
	}
	return dataKey(d), err
}
