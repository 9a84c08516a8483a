package producttest

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
)

const (
	pulledTagsAreKept   model.Invariant = "last_pulled keeps the tags that were pulled last"
	imagesAreNoReferrer model.Invariant = "an image without a subject is not listed as a referrer"
)

// pullReportTime is the longest delay with which a node records a pull.
const pullReportTime = time.Minute

// pushArtifact pushes content that is not in model.Images. The tag may be empty.
func (c claimCall) pushArtifact(ctx context.Context, tag string, a *artifact) error {
	for _, blob := range a.blobs {
		if err := c.upload(ctx, blob); err != nil {
			return err
		}
	}
	_, err := c.request(ctx, http.MethodPut, "/manifests/"+cmp.Or(tag, blobDigest(a.body)), http.Header{"Content-Type": {a.mediaType}}, a.body)
	return err
}

// build pushes a new index with the platform Image and a manifest of its own. The mode deploy also pulls it, and plans retention.
func (c claimCall) build(ctx context.Context) error {
	children := []string{c.Image, c.Tag}
	for _, child := range children {
		if err := c.pushArtifact(ctx, "", artifactOf(child)); err != nil {
			return err
		}
	}
	err := c.pushArtifact(ctx, c.Tag, buildImage(c.Tag, model.Image{Children: children}, artifactOf))
	if err != nil || c.Mode != "deploy" {
		return err
	}
	for _, reference := range []string{c.Tag, digestOf(c.Image)} {
		if _, err := c.readManifest(ctx, http.MethodGet, reference); err != nil {
			return err
		}
	}
	c.deployed = append(c.deployed, c.Repo+":"+c.Tag)
	time.Sleep(pullReportTime)
	awaitJobs()
	c.Project, _, _ = strings.Cut(c.Repo, "/")
	deleted := c.list(ctx, "plan-retention")
	if len(deleted) == 0 {
		return nil
	}
	for _, tag := range c.deployed[max(len(c.deployed)-model.KeptByPull, 0):] {
		c.check(pulledTagsAreKept, !slices.Contains(deleted, tag), "the plan deletes %s after pulls of %q", tag, c.deployed)
	}
	return nil
}

// addSelfTags tags Image and its platforms with their own digests, as `cosign copy` does. Lists of referrers have the same tags.
func (c claimCall) addSelfTags(ctx context.Context) error {
	for _, image := range slices.Concat(model.Images[c.Image].Children, []string{c.Image}) {
		if err := c.pushArtifact(ctx, strings.Replace(digestOf(image), ":", "-", 1), artifactOf(image)); err != nil {
			return err
		}
	}
	referrers := c.list(ctx, "referrers")
	isImage := func(name string) bool { return slices.Contains(model.ClaimImages, name) }
	c.check(imagesAreNoReferrer, !slices.ContainsFunc(referrers, isImage), "the referrers are %q", referrers)
	return nil
}
