package console

import (
	"cmp"
	"slices"
	"strings"

	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// manifestsPage lists all manifests of a repository, including untagged ones.
type manifestsPage struct {
	Head  repositoryHead
	Rows  []*adminv1.Manifest
	Pager pager
}

func (c *Console) manifests(v *visit) error {
	name := v.query("repository")
	head, err := invoke(v, c.api.Repository.ListTags, &adminv1.ListTagsRequest{Repository: name, PageSize: 1})
	if notFound(err) {
		return renderMissing(v, "look.missing.repository", name)
	} else if err != nil {
		return err
	}
	req := &adminv1.ListManifestsRequest{Repository: name, PageSize: listRows, PageToken: v.query("page")}
	res, err := invoke(v, c.api.Repository.ListManifests, req)
	if err != nil {
		return err
	}
	return v.render("browse_manifests", manifestsPage{
		c.repositoryHead(v, "manifests", head),
		res.GetManifests(),
		pagerOf(v, "", res.GetNextPageToken()),
	})
}

// KindKey returns the translation key for a well-known manifest type, and otherwise "".
func (manifestsPage) KindKey(m *adminv1.Manifest) string {
	// cosign stores signatures as images.
	if i := slices.IndexFunc(m.GetTags(), func(tag string) bool { return meta.AttachedTo(m.GetDigest(), tag) != "" }); i >= 0 {
		if strings.HasSuffix(m.GetTags()[i], ".sig") {
			return "look.referrer.signature"
		}
		return "look.kind.other"
	}
	switch cmp.Or(m.GetArtifactType(), m.GetMediaType()) {
	case v1.MediaTypeImageConfig, "application/vnd.docker.container.image.v1+json":
		return "look.kind.image"
	case v1.MediaTypeImageIndex, meta.MediaTypeDockerList:
		return "look.kind.index"
	case "application/vnd.cncf.helm.config.v1+json":
		return "look.kind.chart"
	case "application/vnd.cncf.model.manifest.v1+json", "application/vnd.cncf.model.config.v1+json":
		return "look.kind.model"
	}
	return ""
}
