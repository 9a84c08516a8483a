package adopt

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Harbor stores layers and manifests in distribution's layout, but its database is authoritative. Since 2.15 it writes no
// tags to the store, and earlier versions left deleted tags there. A deleted artifact stays in the store until Harbor
// collects garbage. The requests below follow Harbor's api/v2.0/swagger.yaml.

// harborPage is the maximum page size of Harbor's lists.
const harborPage = 100

type harbor struct {
	*pass
	client *remote.Client
	// isCache has an entry for each visible project, which is true for a proxy cache.
	isCache map[string]bool
}

// artifact holds the fields of a Harbor artifact that the import needs.
type artifact struct {
	Digest string    `json:"digest"`
	Pulled time.Time `json:"pull_time"`
	Tags   []struct {
		Name   string    `json:"name"`
		Pushed time.Time `json:"push_time"`
		Pulled time.Time `json:"pull_time"`
	} `json:"tags"`
	References []struct {
		Child string `json:"child_digest"`
	} `json:"references"`
}

// openHarbor checks that the remote really is Harbor, because a 404 from any other server would not mean that a tag was
// deleted.
func (p *pass) openHarbor(ctx context.Context, name string) (*harbor, error) {
	client, err := p.Remote(ctx, name)
	if err != nil {
		return nil, err
	}
	h := &harbor{pass: p, client: client, isCache: map[string]bool{}}
	err = h.loadProjects(ctx)
	if err == nil && len(h.isCache) == 0 {
		err = errors.New("no projects are visible to these credentials")
	}
	if err != nil && ctx.Err() == nil {
		return nil, meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_STORE,
			"remote %s: expected Harbor 2 and credentials that can read its projects: %v", name, err)
	}
	return h, err
}

// loadProjects fills isCache.
func (h *harbor) loadProjects(ctx context.Context) error {
	for n := 1; ; n++ {
		var projects []struct {
			Name     string `json:"name"`
			Upstream int64  `json:"registry_id"`
		}
		path := fmt.Sprintf("/api/v2.0/projects?with_detail=false&sort=project_id&page_size=%d&page=%d", harborPage, n)
		if err := h.read(ctx, func() error { return h.client.GetJSON(ctx, path, &projects) }); err != nil {
			return err
		}
		before := len(h.isCache)
		for _, project := range projects {
			h.isCache[project.Name] = project.Upstream != 0
		}
		switch {
		case len(projects) < harborPage:
			return nil
		case len(h.isCache) == before, len(h.isCache) > maxKeys:
			return errors.New("the list of projects has too many pages")
		}
	}
}

// inHarborCache reports whether the repository belongs to a proxy cache project. Importing it would prevent the creation of
// a pull-through cache with the project's name.
func (r *repository) inHarborCache() bool {
	project, _, _ := strings.Cut(r.name, "/")
	return r.harbor != nil && r.harbor.isCache[project]
}

// get requests a path below a repository's artifacts. If Harbor does not have it, found is false and into is unchanged.
func (h *harbor) get(ctx context.Context, repository, rest string, into any) (found bool, err error) {
	project, name, ok := strings.Cut(repository, "/")
	if !ok {
		return false, nil
	}
	path := "/api/v2.0/projects/" + project + "/repositories/" + strings.ReplaceAll(name, "/", "%252F") + "/artifacts" + rest
	switch err := h.read(ctx, func() error { return h.client.GetJSON(ctx, path, into) }); {
	case errors.Is(err, remote.ErrNotFound):
		return false, nil
	case err == nil, isTransient(err), ctx.Err() != nil:
		return err == nil, err
	default:
		return false, skipf(noteRejected, "Harbor returned no information about it: %v", err)
	}
}

// artifact looks up a tag or digest. It returns nil if Harbor does not have it.
func (h *harbor) artifact(ctx context.Context, repository, reference string) (found *artifact, err error) {
	_, err = h.get(ctx, repository, "/"+reference+"?with_tag=true", &found)
	return found, err
}

// artifacts returns a repository's artifacts by digest, or nil if Harbor has no such repository. Harbor's list omits
// untagged children, signatures and SBOMs.
func (h *harbor) artifacts(ctx context.Context, repository string) (map[string]*artifact, error) {
	all := map[string]*artifact{}
	for n := 1; ; n++ {
		var chunk []artifact
		found, err := h.get(ctx, repository, fmt.Sprintf("?with_tag=true&sort=id&page_size=%d&page=%d", harborPage, n), &chunk)
		if !found {
			return nil, err
		}
		before := len(all)
		for i := range chunk {
			all[chunk[i].Digest] = &chunk[i]
		}
		switch {
		case len(chunk) < harborPage:
			return all, nil
		case len(all) == before, len(all) > maxKeys:
			return nil, skipf(noteRejected, "Harbor's list of its artifacts has too many pages")
		}
	}
}

// loadFromHarbor replaces the manifests and tags listed in the store with those that Harbor reports.
func (r *repository) loadFromHarbor(ctx context.Context) error {
	if r.harbor == nil {
		return nil
	}
	all, err := r.harbor.artifacts(ctx, r.name)
	if err == nil && all != nil {
		err = r.addUnlisted(ctx, all)
	}
	if err != nil {
		return err
	}
	stored, before := r.tags, len(r.manifests)
	for d := range r.manifests {
		if all[d.String()] == nil {
			delete(r.manifests, d)
		}
	}
	r.tags, r.pulled = map[string]*metav1.SeenTag{}, map[meta.Digest]int64{}
	for _, a := range all {
		d, err := meta.ParseDigest(a.Digest)
		if err != nil {
			return skipf(noteDamaged, "list its artifacts in Harbor: %v", err)
		}
		pulled := dateOf(a.Pulled)
		for _, tag := range a.Tags {
			r.tags[tag.Name] = &metav1.SeenTag{Digest: d.Bytes(), Date: dateOf(tag.Pushed), Harbor: r.req.GetHarbor()}
			pulled = max(pulled, dateOf(tag.Pulled))
		}
		if pulled > 0 {
			r.pulled[d] = pulled
		}
	}
	for name := range stored {
		if r.tags[name] == nil {
			r.report.stale.Add(1)
		}
	}
	if removed := before - len(r.manifests); removed > 0 {
		return r.reportSkip("", skipf(noteDeleted, "skipped manifests that are in the store but deleted in Harbor: %d", removed), nil)
	}
	return nil
}

// dateOf converts a time of Harbor to Unix nanoseconds. Harbor reports the year 1 for none, which becomes 0.
func dateOf(t time.Time) int64 { return max(0, t.UnixMilli()) * 1e6 }

// importPulls records the pulls from Harbor that are later than the last known pull, because retention keeps images by their pulls.
func (r *repository) importPulls(ctx context.Context) error {
	later, err := r.filter(ctx, slices.Sorted(maps.Keys(r.pulled)), func(v *meta.View, d meta.Digest) (bool, error) {
		return v.Seen(r.req.GetStore()).IsNewPull(r.name, d, r.pulled[d])
	})
	if err != nil {
		return err
	}
	for _, d := range later {
		if err := r.add(ctx, item{manifest: &metav1.AdoptManifest{Digest: d.Bytes(), Pulled: r.pulled[d]}}); err != nil {
			return err
		}
	}
	return r.flush(ctx)
}

// addUnlisted adds the children of the artifacts, and looks up each remaining manifest of the store in Harbor. Such a
// manifest is either a signature, which may have a tag, or was deleted.
func (r *repository) addUnlisted(ctx context.Context, all map[string]*artifact) error {
	var children []string
	for _, a := range all {
		for _, reference := range a.References {
			children = append(children, reference.Child)
		}
	}
	for _, d := range children {
		if all[d] == nil {
			all[d] = &artifact{Digest: d}
		}
	}
	type lookup struct {
		digest string
		result *artifact
	}
	var lookups []*lookup
	for d := range r.manifests {
		if all[d.String()] == nil {
			lookups = append(lookups, &lookup{digest: d.String()})
		}
	}
	err := forEachParallel(ctx, lookups, func(ctx context.Context, q *lookup) (err error) {
		q.result, err = r.harbor.artifact(ctx, r.name, q.digest)
		return err
	})
	for _, q := range lookups {
		if q.result != nil {
			all[q.digest] = q.result
		}
	}
	return err
}
