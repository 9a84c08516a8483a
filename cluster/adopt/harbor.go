package adopt

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Harbor keeps layers and manifests in distribution's layout, and the truth in its database. From 2.15 on it writes no tag to
// the store, and before that it left deleted ones there. A deleted artifact stays in the store until Harbor collects garbage.
// The calls are those of its api/v2.0/swagger.yaml.

// harborPage is the most artifacts that Harbor lists at once.
const harborPage = 100

type harbor struct {
	*pass
	client *remote.Client
}

// artifact has what is needed of one.
type artifact struct {
	Digest string `json:"digest"`
	Tags   []struct {
		Name   string    `json:"name"`
		Pushed time.Time `json:"push_time"`
	} `json:"tags"`
	References []struct {
		Child string `json:"child_digest"`
	} `json:"references"`
}

// openHarbor makes sure that Harbor answers: from any other server a 404 would not mean that a tag is gone.
func (p *pass) openHarbor(ctx context.Context, name string) (*harbor, error) {
	client, err := p.Remote(ctx, name)
	if err != nil {
		return nil, err
	}
	var projects []struct{}
	err = p.read(ctx, func() error { return client.GetJSON(ctx, "/api/v2.0/projects?page_size=1", &projects) })
	if err == nil && len(projects) == 0 {
		err = errors.New("no projects are visible to these credentials")
	}
	if err != nil && ctx.Err() == nil {
		return nil, meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_STORE,
			"remote %s: expected Harbor 2 and credentials that can read its projects: %v", name, err)
	}
	return &harbor{p, client}, err
}

// get asks about the artifacts of a repository. What Harbor does not have leaves into as it is.
func (h *harbor) get(ctx context.Context, repository, rest string, into any) (found bool, err error) {
	project, name, ok := strings.Cut(repository, "/")
	if !ok {
		return false, nil
	}
	path := "/api/v2.0/projects/" + project + "/repositories/" + strings.ReplaceAll(name, "/", "%252F") + "/artifacts" + rest
	switch err := h.read(ctx, func() error { return h.client.GetJSON(ctx, path, into) }); {
	case errors.Is(err, remote.ErrNotFound):
		return false, nil
	case err == nil, passing(err), ctx.Err() != nil:
		return err == nil, err
	default:
		return false, flawed(refused, "Harbor returned no information about it: %v", err)
	}
}

// artifact answers nil for a tag or digest that Harbor does not have.
func (h *harbor) artifact(ctx context.Context, repository, reference string) (found *artifact, err error) {
	_, err = h.get(ctx, repository, "/"+reference+"?with_tag=true", &found)
	return found, err
}

// artifacts lists those of a repository by digest, without children that have no tag, and without signatures and SBOMs. It
// answers nil if Harbor has no such repository.
func (h *harbor) artifacts(ctx context.Context, repository string) (map[string]*artifact, error) {
	all := map[string]*artifact{}
	for n := 1; ; n++ {
		var some []artifact
		found, err := h.get(ctx, repository, fmt.Sprintf("?with_tag=true&sort=id&page_size=%d&page=%d", harborPage, n), &some)
		if !found {
			return nil, err
		}
		before := len(all)
		for i := range some {
			all[some[i].Digest] = &some[i]
		}
		switch {
		case len(some) < harborPage:
			return all, nil
		case len(all) == before, len(all) > maxKeys:
			return nil, flawed(refused, "Harbor's list of its artifacts has too many pages")
		}
	}
}

// askHarbor puts Harbor's manifests and tags in the place of the store's.
func (r *repository) askHarbor(ctx context.Context) error {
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
	r.tags = map[string]*metav1.SeenTag{}
	for _, a := range all {
		d, err := meta.ParseDigest(a.Digest)
		if err != nil {
			return flawed(damaged, "list its artifacts in Harbor: %v", err)
		}
		for _, tag := range a.Tags {
			r.tags[tag.Name] = &metav1.SeenTag{Digest: d.Bytes(), Date: max(0, tag.Pushed.UnixMilli()) * 1e6, Harbor: r.req.GetHarbor()}
		}
	}
	for name := range stored {
		if r.tags[name] == nil {
			r.report.stale.Add(1)
		}
	}
	if gone := before - len(r.manifests); gone > 0 {
		return r.tell("", flawed(deleted, "skipped manifests that are in the store but deleted in Harbor: %d", gone), nil)
	}
	return nil
}

// addUnlisted adds the children of the artifacts, and asks for each other manifest of the store: it is a signature, which may
// have a tag, or was deleted.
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
	type question struct {
		digest string
		answer *artifact
	}
	var open []*question
	for d := range r.manifests {
		if all[d.String()] == nil {
			open = append(open, &question{digest: d.String()})
		}
	}
	err := each(ctx, open, func(ctx context.Context, q *question) (err error) {
		q.answer, err = r.harbor.artifact(ctx, r.name, q.digest)
		return err
	})
	for _, q := range open {
		if q.answer != nil {
			all[q.digest] = q.answer
		}
	}
	return err
}
