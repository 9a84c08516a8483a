package adopt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// repository is the state of importing one repository. Only its reads run concurrently, and they do not modify it.
type repository struct {
	*pass
	*inventory
	settings *metav1.Settings
	// pulled has the times of the last pulls from Harbor, in Unix nanoseconds.
	pulled map[meta.Digest]int64
	// seenManifests and seenTags are what the previous pass recorded.
	seenManifests map[meta.Digest]bool
	seenTags      map[string]*metav1.SeenTag
	// deleted has the deletions here from before the cluster recorded them.
	deleted meta.EarlierDeletions
	// done holds the processed manifests. The value is nil if the manifest is in Pontoon or in the batch, and otherwise
	// the reason why it was skipped.
	done  map[meta.Digest]*skipError
	batch batch
}

// adoptRepository imports one repository. It returns an error only if the pass cannot continue.
func (p *pass) adoptRepository(ctx context.Context, in *inventory) error {
	r := &repository{pass: p, inventory: in, done: map[meta.Digest]*skipError{}}
	err := r.adopt(ctx)
	p.report.add(in.name, &adminv1.AdoptCounts{Repositories: 1})
	if skip, ok := errors.AsType[*skipError](err); ok {
		return r.reportSkip("", skip, &adminv1.AdoptCounts{FailedRepositories: 1})
	}
	return err
}

func (r *repository) adopt(ctx context.Context) error {
	if r.inHarborCache() {
		return r.reportSkip("", skipf(noteCache, "Harbor's proxy caches are not imported: create a pull-through cache instead"), nil)
	}
	if err := meta.ParseRepository(r.name); err != nil {
		return skipf(noteBadName, "%v", err)
	}
	if r.keys > maxKeys {
		return skipf(noteRejected, "it has %d keys, and at most %d are read: copy it with pontoon import registry", r.keys, maxKeys)
	}
	steps := []func(context.Context) error{r.loadSeen, r.loadFromHarbor, r.importChanges, r.forgetDeleted, r.flush, r.importPulls}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if r.uploads > 0 {
		return r.reportSkip("", skipf(noteUploads, "unfinished uploads are not imported: %d", r.uploads), nil)
	}
	return nil
}

// loadSeen reads what the previous pass recorded. If that pass read the tags from Harbor, it rejects a different source
// of tags, which would delete them.
func (r *repository) loadSeen(ctx context.Context) error {
	err := r.view(ctx, func(v *meta.View) error {
		system, err := v.System()
		r.settings = system.GetSettings()
		if err == nil {
			r.seenManifests, r.seenTags, err = v.Seen(r.req.GetStore()).In(r.name)
		}
		if err == nil && !r.req.GetAgain() {
			r.deleted, err = v.Seen(r.req.GetStore()).EarlierDeletions(r.name)
		}
		return err
	})
	for _, seen := range r.seenTags {
		if from := seen.GetHarbor(); from != "" && from != r.req.GetHarbor() {
			return skipf(noteRejected, "its tags came from Harbor's API: start with `pontoon import in-place %s --harbor %s --dry-run`",
				r.req.GetStore(), from)
		}
	}
	return err
}

// inUse reports whether the repository is known to be in use here. It may read all of the repository's tags.
func (r *repository) inUse(ctx context.Context) (used bool, err error) {
	err = r.view(ctx, func(v *meta.View) (err error) {
		used, err = v.Seen(r.req.GetStore()).InUse(r.req.GetHarbor(), r.name)
		return err
	})
	return used, err
}

// importChanges writes the new manifests and then the tags (ADOPT-4).
func (r *repository) importChanges(ctx context.Context) error {
	if slices.ContainsFunc(slices.Collect(maps.Values(r.manifests)), r.deleted.MayOmit) {
		switch used, err := r.inUse(ctx); {
		case err != nil:
			return err
		case used:
			return r.reportDeletedHere("", "it may have been deleted here before the upgrade")
		}
	}
	if r.harbor == nil && len(r.tags) == 0 && len(r.manifests) > 0 {
		r.report.tagless.Add(1)
	}
	changes, err := r.changedTags(ctx)
	if err != nil {
		return err
	}
	wanted, err := r.newManifests(ctx)
	if err != nil {
		return err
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

// reportDeletedHere reports an item that is skipped because of a deletion here, with the command that imports it.
func (r *repository) reportDeletedHere(reference, reason string) error {
	command := fmt.Sprintf("`pontoon import in-place %s --reimport-deleted --repositories %s`", r.req.GetStore(), r.name)
	if r.harbor != nil {
		command = fmt.Sprintf("`pontoon import in-place %s --harbor %s --reimport-deleted --repositories %s`",
			r.req.GetStore(), r.req.GetHarbor(), r.name)
	}
	return r.reportSkip(reference, skipf(noteKept, "%s; to import it, run %s", reason, command), nil)
}

// newManifests returns the manifests that no pass has seen, and that were not deleted here (ADOPT-5).
func (r *repository) newManifests(ctx context.Context) ([]meta.Digest, error) {
	all := slices.Collect(maps.Keys(r.manifests))
	if r.req.GetAgain() {
		return all, nil
	}
	all = slices.DeleteFunc(all, func(d meta.Digest) bool { return r.seenManifests[d] })
	deleted, err := r.deletedEarlier(ctx, all)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(d meta.Digest) bool { return deleted[d] })
	mayBeNewer := map[meta.Digest]bool{}
	all, err = r.filter(ctx, all, func(v *meta.View, d meta.Digest) (bool, error) {
		at, err := v.Seen(r.req.GetStore()).DeletedAt(r.name, d)
		if at != 0 && at < r.manifests[d] {
			mayBeNewer[d] = true
		}
		return at == 0, err
	})
	for _, d := range slices.Sorted(maps.Keys(mayBeNewer)) {
		err = cmp.Or(err, r.reportDeletedHere(d.String(), "it was deleted here"))
	}
	return all, err
}

// deletedEarlier returns the manifests that are in r.deleted, together with their children.
func (r *repository) deletedEarlier(ctx context.Context, all []meta.Digest) (map[meta.Digest]bool, error) {
	deleted := map[meta.Digest]bool{}
	next := slices.DeleteFunc(slices.Clone(all), func(d meta.Digest) bool { return !r.deleted.Since("", d, r.manifests[d]) })
	for ; len(next) > 0; next = next[1:] {
		m := &manifest{digest: next[0]}
		if deleted[m.digest] {
			continue
		}
		deleted[m.digest] = true
		if _, err := classifyError(ctx, r.fetch(ctx, m)); err != nil {
			return nil, err
		}
		if m.facts != nil {
			next = append(next, m.facts.Children...)
		}
	}
	return deleted, nil
}

// filter returns the digests for which keep returns true. It opens one view for each page of digests.
func (p *pass) filter(ctx context.Context, all []meta.Digest, keep func(*meta.View, meta.Digest) (bool, error)) ([]meta.Digest, error) {
	var kept []meta.Digest
	for chunk := range slices.Chunk(all, page) {
		before := len(kept)
		err := p.view(ctx, func(v *meta.View) error {
			kept = kept[:before]
			for _, d := range chunk {
				ok, err := keep(v, d)
				if err != nil {
					return err
				}
				if ok {
					kept = append(kept, d)
				}
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return kept, nil
}

// forgetDeleted reports the manifests that the old registry has deleted since the previous pass. They stay in Pontoon,
// because a client may already rely on them.
func (r *repository) forgetDeleted(ctx context.Context) error {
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

func (r *repository) reportSkip(reference string, skip *skipError, counts *adminv1.AdoptCounts) error {
	r.report.add(r.name, counts)
	return r.report.note(r.name, reference, skip)
}

// locate returns the key of a blob, if the repository has a link to it (ADOPT-2). If listed is true, the link is known to
// exist.
func (r *repository) locate(ctx context.Context, folder string, d meta.Digest, listed bool) (key string, err error) {
	if !listed {
		err = r.read(ctx, func() error {
			_, err := r.store.source.Stat(ctx, linkKey(r.name, folder, d))
			return err
		})
	}
	switch {
	case errors.Is(err, blobs.ErrNotFound):
		return "", skipf(noteMissing, "the repository does not have it")
	case err == nil && d.Algorithm() != meta.SHA256:
		return "", skipf(noteRejected, "distribution stores it under its SHA-256 digest instead: copy it with pontoon import registry")
	}
	return dataKey(d), err
}
