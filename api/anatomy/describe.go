package anatomy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const (
	// A layer names so many manifests that share it, and so many of one repository.
	maxSharers, sharersOfOne = 5, 3
	// maxIndexes bounds those above a manifest that are looked at.
	maxIndexes = 10
)

// Describe answers an outline without its verdict, annotations, layers, configuration, referrers and gaps. The browser is the caller's.
func (r *Reader) Describe(ctx context.Context, b meta.Browser, d meta.Digest) (*adminv1.DescribeImageResponse, error) {
	outline, err := r.Outline(ctx, d)
	if err != nil {
		return nil, err
	}
	m := r.seen[d]
	if m.isIndex() { // the configuration of an image is read whole below
		if err := r.Place(ctx); err != nil {
			return nil, err
		}
	}
	all := annotations[map[string]string](m)
	out := &adminv1.DescribeImageResponse{Outline: outline, Annotations: pairs(all), Gaps: leftOut("annotations", len(all))}
	if m.unread != nil {
		out.Gaps = append(out.Gaps, fmt.Sprintf("the manifest is not shown: %v", m.unread))
	}
	steps := r.configuration(ctx, m, out)
	layers := m.layers()
	if len(steps) != len(layers) { // a step beside the wrong layer would be worse than none
		steps = make([]string, len(layers))
	}
	for i, layer := range layers[:min(len(layers), maxItems)] {
		out.Layers = append(out.Layers, r.layer(b, d, layer, steps[i]))
	}
	out.UnlistedLayers = int32(len(layers) - len(out.Layers))
	out.Referrers, out.MoreReferrers = r.referrers(ctx, m, outline)
	return out, r.err
}

// leftOut is the gap of a list of n items, if it is cut.
func leftOut(what string, n int) []string {
	if n <= maxItems {
		return nil
	}
	return []string{fmt.Sprintf("only %d of %d %s are shown", maxItems, n, what)}
}

// Indexes answers some of those that name a manifest.
func (r *Reader) Indexes(d meta.Digest) ([]meta.Digest, error) {
	return r.v.Indexes(r.repository, d, maxIndexes)
}

func (r *Reader) layer(b meta.Browser, of meta.Digest, d descriptor, step string) *adminv1.Layer {
	_, err := r.v.Blob(r.repository, d.digest())
	out := &adminv1.Layer{
		Digest: d.digest().String(), MediaType: text(d.MediaType), Size: d.size(), CreatedBy: text(step),
		Title: text(d.Annotations.Title), Absent: !r.ok(err),
	}
	if d.digest() == "" {
		return out
	}
	links, more, err := b.Sharers(meta.Link{Blob: d.digest(), Repository: r.repository, Manifest: of}, maxSharers, sharersOfOne)
	out.MoreSharers = r.ok(err) && more
	for _, l := range links {
		out.SharedWith = append(out.SharedWith, &adminv1.Sharer{Repository: l.Repository, Digest: l.Manifest.String(), Tag: r.tagOf(l.Repository, l.Manifest)})
	}
	return out
}

// tagOf answers a tag of a manifest, or else of the first index above it.
func (r *Reader) tagOf(repository string, d meta.Digest) string {
	tags, err := r.v.TagsOf(repository, d, 1)
	if r.ok(err) && len(tags) == 0 {
		if above, err := r.v.Indexes(repository, d, 1); r.ok(err) && len(above) > 0 {
			tags, err = r.v.TagsOf(repository, above[0], 1)
			r.ok(err)
		}
	}
	return cmp.Or(tags...)
}

// imageConfig is what is shown of one. Created is a text, since a time that does not parse would cost all the rest.
type imageConfig struct {
	platform
	Created, Author string
	Config          ocispec.ImageConfig
	History         []struct {
		CreatedBy  string `json:"created_by"`
		EmptyLayer bool   `json:"empty_layer"`
	}
}

// configuration describes that of an image or a chart, and answers the steps of its history that made a layer.
func (r *Reader) configuration(ctx context.Context, m *manifest, out *adminv1.DescribeImageResponse) (steps []string) {
	config := m.body.Config
	if m.isIndex() || config.digest() == "" {
		return nil
	}
	into := &adminv1.Configuration{Digest: config.Digest, MediaType: text(config.MediaType), Size: config.size()}
	out.Configuration = into
	var err error
	switch out.GetOutline().GetKind() {
	case adminv1.ImageKind_IMAGE_KIND_CHART:
		var c struct{ Name, Version, AppVersion, Description string }
		if err = r.stored(ctx, config.digest(), &c); err == nil {
			into.Chart = &adminv1.Chart{Name: text(c.Name), Version: text(c.Version), AppVersion: text(c.AppVersion), Description: text(c.Description)}
		}
	case adminv1.ImageKind_IMAGE_KIND_IMAGE:
		var c imageConfig
		err = r.stored(ctx, config.digest(), &c)
		c.describe(out.GetOutline().GetPlatforms()[0])
		steps = c.show(into)
		run := c.Config
		out.Gaps = slices.Concat(out.Gaps, leftOut("labels", len(run.Labels)), leftOut("variables", len(run.Env)), leftOut("ports", len(run.ExposedPorts)),
			leftOut("volumes", len(run.Volumes)), leftOut("words of the entrypoint", len(run.Entrypoint)), leftOut("words of the command", len(run.Cmd)))
	}
	if err != nil {
		out.Gaps = append(out.Gaps, fmt.Sprintf("the configuration is not shown: %v", err))
	}
	return steps
}

func (c *imageConfig) show(into *adminv1.Configuration) (steps []string) {
	// Reproducible builds state 1970 or the year 1, which is to say none.
	if t, err := time.Parse(time.RFC3339, c.Created); err == nil && t.Unix() > 0 && timestamppb.New(t).IsValid() {
		into.Created = timestamppb.New(t)
	}
	run := c.Config
	into.Author, into.User, into.WorkingDirectory = text(c.Author), text(run.User), text(run.WorkingDir)
	into.Entrypoint, into.Command, into.Environment = texts(run.Entrypoint), texts(run.Cmd), texts(run.Env)
	into.Ports, into.Volumes = texts(slices.Sorted(maps.Keys(run.ExposedPorts))), texts(slices.Sorted(maps.Keys(run.Volumes)))
	into.Labels = pairs(run.Labels)
	for _, step := range c.History {
		if !step.EmptyLayer {
			steps = append(steps, step.CreatedBy)
		}
	}
	return steps
}
