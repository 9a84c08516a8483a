package model

import (
	"path"
	"slices"
	"strings"
)

// Operator is the registry-wide admin, whom no operation restricts. Anonymous has no login.
const (
	Operator  = "admin"
	Anonymous = "anonymous"
)

// There are few names, so that operations collide.
var (
	Users    = []string{Operator, "ann", "ben", Anonymous}
	Projects = []string{"team", "prod"}
	Repos    = []string{"team/app", "team/lib", "prod/app"}
	Tags     = []string{"v1", "v2", "dev"}
	Taggable = []string{"a", "b", "c", "ab", "bc"}
)

// platforms lists the taggable images that are no index.
var platforms = []string{"a", "b", "c"}

// LayerSize is the size of each layer. All other blobs of a project must together be smaller than half of it.
const LayerSize = 32 << 10

// Image describes a manifest.
type Image struct {
	Layers   []string
	Children []string // the platforms of an index
	Subject  string   // the image that a referrer is attached to
	Key      string   // the key that made a signature
}

// Images has all manifests by name.
var Images = withSignatures(map[string]Image{
	"a":       {Layers: []string{"base", "a"}},
	"b":       {Layers: []string{"base", "b"}},
	"c":       {Layers: []string{"c"}},
	"ab":      {Children: []string{"a", "b"}},
	"bc":      {Children: []string{"b", "c"}},
	"sbom-a":  {Layers: []string{"sbom"}, Subject: "a"},
	"sbom-ab": {Layers: []string{"sbom"}, Subject: "ab"},
})

// withChildren returns the platforms of an image, and then the image.
func withChildren(image string) []string { return append(slices.Clone(Images[image].Children), image) }

func projectOf(repo string) string {
	project, _, _ := strings.Cut(repo, "/")
	return project
}

// match reports whether a pattern covers a repository, a tag or a narrower pattern.
func match(pattern, name string) bool {
	if prefix, ok := strings.CutSuffix(pattern, "**"); ok {
		return strings.HasPrefix(name, prefix)
	}
	matched, err := path.Match(pattern, name)
	return err == nil && matched
}
