package anatomy

import (
	"cmp"
	"regexp"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// This file interprets CNCF ModelPack artifacts. It follows the manifest, configuration and annotations that are specified in
// https://github.com/modelpack/model-spec at commit d78bf3231b4f26196c4a955e1007ccc47e19a77c.

const (
	modelArtifact = "application/vnd.cncf.model.manifest.v1+json"
	modelConfig   = "application/vnd.cncf.model.config.v1+json"
)

var modelLayer = regexp.MustCompile(`^application/vnd\.cncf\.model\.(weight|weight\.config|doc|code|dataset)\.v1\.` +
	`(raw|tar|tar\+gzip|tar\+zstd)$`)

// modelContents maps the middle of a layer's media type to Layer.content.
var modelContents = map[string]string{
	"weight": "weights", "weight.config": "configuration", "doc": "documentation", "code": "code", "dataset": "dataset",
}

// isModel reports whether the manifest has the artifact type or the configuration type of a model. The specification requires
// both, but either is enough to show what the manifest has.
func (m *manifest) isModel() bool {
	return !m.isIndex() && (m.row.GetArtifactType() == modelArtifact || m.body.Config.MediaType == modelConfig)
}

// describeModelFile adds the path and the kind of content to a layer of a model.
func describeModelFile(d descriptor, out *adminv1.Layer) {
	out.Title = limitText(cmp.Or(d.Annotations.ModelFile, d.Annotations.Title))
	if match := modelLayer.FindStringSubmatch(d.MediaType); match != nil {
		out.Content = modelContents[match[1]]
	}
}

// modelConfiguration holds the displayed fields of a model's configuration.
type modelConfiguration struct {
	Descriptor struct {
		CreatedAt, Name, Version, Title, Description, Family, Vendor, DocURL, SourceURL string
		Authors, Licenses                                                               []string
	}
	Config struct {
		Architecture, Format, ParamSize, Precision, Quantization string
		Capabilities                                             struct{ InputTypes, OutputTypes []string }
	}
}

func (c *modelConfiguration) fill(dst *adminv1.Configuration) {
	d, config := c.Descriptor, c.Config
	dst.Created = creationTime(d.CreatedAt)
	dst.Model = &adminv1.Model{
		Name: limitText(d.Name), Version: limitText(d.Version), Title: limitText(d.Title), Description: limitText(d.Description),
		Family: limitText(d.Family), Vendor: limitText(d.Vendor), Authors: limitList(d.Authors), Licenses: limitList(d.Licenses),
		DocumentationUrl: limitText(d.DocURL), SourceUrl: limitText(d.SourceURL),
		Architecture: limitText(config.Architecture), Format: limitText(config.Format), Parameters: limitText(config.ParamSize),
		Precision: limitText(config.Precision), Quantization: limitText(config.Quantization),
		InputTypes: limitList(config.Capabilities.InputTypes), OutputTypes: limitList(config.Capabilities.OutputTypes),
	}
}
