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
	// A layer lists at most maxSharers other manifests that use it, and at most maxSharersPerRepository from one
	// repository.
	maxSharers, maxSharersPerRepository = 5, 3
	// maxIndexes is the maximum number of parent indexes that are considered for a manifest.
	maxIndexes = 10
)

// Describe returns the details of an image: its outline (without scan and signature results), annotations, layers,
// configuration and referrers, and notes about omitted information. b must be the caller's browser, because it determines
// which other repositories are named.
func (r *Reader) Describe(ctx context.Context, b meta.Browser, d meta.Digest) (*adminv1.DescribeImageResponse, error) {
	outline, err := r.Outline(ctx, d)
	if err != nil {
		return nil, err
	}
	m := r.manifests[d]
	if m.isIndex() { // for a single image, the whole configuration is read below
		if err := r.Place(ctx); err != nil {
			return nil, err
		}
	}
	all := annotations[map[string]string](m)
	out := &adminv1.DescribeImageResponse{Outline: outline, Annotations: limitMap(all), Gaps: truncationNote("annotations", len(all))}
	if m.readErr != nil {
		out.Gaps = append(out.Gaps, fmt.Sprintf("the manifest is not shown: %v", m.readErr))
	}
	steps := r.describeConfig(ctx, m, out)
	layers := m.layers()
	if len(steps) != len(layers) { // showing no build steps is better than showing them next to the wrong layers
		steps = make([]string, len(layers))
	}
	for i, layer := range layers[:min(len(layers), maxItems)] {
		out.Layers = append(out.Layers, r.describeLayer(b, d, layer, steps[i]))
		if m.isModel() {
			describeModelFile(layer, out.Layers[i])
		}
	}
	out.UnlistedLayers = int32(len(layers) - len(out.Layers))
	out.Referrers, out.MoreReferrers = r.referrers(ctx, m, outline)
	return out, r.err
}

// truncationNote returns a note if a list of n items is truncated, and nil otherwise.
func truncationNote(noun string, n int) []string {
	if n <= maxItems {
		return nil
	}
	return []string{fmt.Sprintf("only %d of %d %s are shown", maxItems, n, noun)}
}

// Indexes returns up to ten indexes that reference the manifest d.
func (r *Reader) Indexes(d meta.Digest) ([]meta.Digest, error) {
	return r.view.Indexes(r.repository, d, maxIndexes)
}

func (r *Reader) describeLayer(b meta.Browser, image meta.Digest, d descriptor, step string) *adminv1.Layer {
	_, err := r.view.Blob(r.repository, d.digest())
	out := &adminv1.Layer{
		Digest: d.digest().String(), MediaType: limitText(d.MediaType), Size: d.size(), CreatedBy: limitText(step),
		Title: limitText(d.Annotations.Title), Absent: !r.found(err),
	}
	if d.digest() == "" {
		return out
	}
	link := meta.Link{Blob: d.digest(), Repository: r.repository, Manifest: image}
	links, more, err := b.Sharers(link, maxSharers, maxSharersPerRepository)
	out.MoreSharers = r.found(err) && more
	for _, l := range links {
		sharer := &adminv1.Sharer{Repository: l.Repository, Digest: l.Manifest.String(), Tag: r.tagOf(l.Repository, l.Manifest)}
		out.SharedWith = append(out.SharedWith, sharer)
	}
	return out
}

// tagOf returns a tag of the manifest, or else a tag of its first parent index.
func (r *Reader) tagOf(repository string, d meta.Digest) string {
	tags, err := r.view.TagsOf(repository, d, 1)
	if r.found(err) && len(tags) == 0 {
		if parents, err := r.view.Indexes(repository, d, 1); r.found(err) && len(parents) > 0 {
			tags, err = r.view.TagsOf(repository, parents[0], 1)
			r.found(err)
		}
	}
	return cmp.Or(tags...)
}

// imageConfig holds the displayed fields of an image configuration. Created is a string, because an invalid time would
// make the whole document fail to decode.
type imageConfig struct {
	platform
	Created, Author string
	Config          ocispec.ImageConfig
	History         []struct {
		CreatedBy  string `json:"created_by"`
		EmptyLayer bool   `json:"empty_layer"`
	}
}

// describeConfig adds the configuration of an image, chart or model to out. It returns the build steps that created a layer.
func (r *Reader) describeConfig(ctx context.Context, m *manifest, out *adminv1.DescribeImageResponse) (steps []string) {
	config := m.body.Config
	if m.isIndex() || config.digest() == "" {
		return nil
	}
	dst := &adminv1.Configuration{Digest: config.Digest, MediaType: limitText(config.MediaType), Size: config.size()}
	out.Configuration = dst
	var err error
	switch out.GetOutline().GetKind() {
	case adminv1.ImageKind_IMAGE_KIND_CHART:
		var c struct{ Name, Version, AppVersion, Description string }
		if err = r.readBlob(ctx, config.digest(), &c); err == nil {
			dst.Chart = &adminv1.Chart{
				Name:        limitText(c.Name),
				Version:     limitText(c.Version),
				AppVersion:  limitText(c.AppVersion),
				Description: limitText(c.Description),
			}
		}
	case adminv1.ImageKind_IMAGE_KIND_MODEL:
		var c modelConfiguration
		if config.MediaType != modelConfig {
			break
		}
		if err = r.readBlob(ctx, config.digest(), &c); err == nil {
			c.fill(dst)
		}
	case adminv1.ImageKind_IMAGE_KIND_IMAGE:
		var c imageConfig
		err = r.readBlob(ctx, config.digest(), &c)
		c.describe(out.GetOutline().GetPlatforms()[0])
		steps = c.fill(dst)
		runtime := c.Config
		out.Gaps = slices.Concat(
			out.Gaps,
			truncationNote("labels", len(runtime.Labels)),
			truncationNote("variables", len(runtime.Env)),
			truncationNote("ports", len(runtime.ExposedPorts)),
			truncationNote("volumes", len(runtime.Volumes)),
			truncationNote("words of the entrypoint", len(runtime.Entrypoint)),
			truncationNote("words of the command", len(runtime.Cmd)),
		)
	}
	if err != nil {
		out.Gaps = append(out.Gaps, fmt.Sprintf("the configuration is not shown: %v", err))
	}
	return steps
}

// creationTime parses a time, or returns nil. Reproducible builds use the year 1970 or 1 to mean that there is none.
func creationTime(text string) *timestamppb.Timestamp {
	if t, err := time.Parse(time.RFC3339, text); err == nil && t.Unix() > 0 && timestamppb.New(t).IsValid() {
		return timestamppb.New(t)
	}
	return nil
}

func (c *imageConfig) fill(dst *adminv1.Configuration) (steps []string) {
	dst.Created = creationTime(c.Created)
	runtime := c.Config
	dst.Author, dst.User, dst.WorkingDirectory = limitText(c.Author), limitText(runtime.User), limitText(runtime.WorkingDir)
	dst.Entrypoint, dst.Command, dst.Environment = limitList(runtime.Entrypoint), limitList(runtime.Cmd), limitList(runtime.Env)
	dst.Ports, dst.Volumes = limitList(slices.Sorted(maps.Keys(runtime.ExposedPorts))), limitList(slices.Sorted(maps.Keys(runtime.Volumes)))
	dst.Labels = limitMap(runtime.Labels)
	for _, step := range c.History {
		if !step.EmptyLayer {
			steps = append(steps, step.CreatedBy)
		}
	}
	return steps
}
