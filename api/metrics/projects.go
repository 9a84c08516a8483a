package metrics

import (
	"cmp"
	"iter"
	"slices"
)

type projectSize struct {
	project string
	bytes   int64
}

// WatchProjects registers the metric for the stored bytes of each project. Each scrape calls source. The 500 largest projects
// have their own series, and the others are summed under the name "_other" (API-8).
func (r *Registry) WatchProjects(source func() iter.Seq2[string, int64]) error {
	return watch(r, func() []projectSize { return largestProjects(source()) }, func(out Samples, sizes []projectSize) {
		for _, s := range Each(out, sizes) {
			out.With("project", s.project).Gauge("registry_storage_size_bytes",
				"Bytes of layers and manifests that the project's repositories reference.", float64(s.bytes))
		}
	})
}

func largestProjects(projects iter.Seq2[string, int64]) (sizes []projectSize) {
	for project, bytes := range projects {
		sizes = append(sizes, projectSize{project, bytes})
	}
	slices.SortFunc(sizes, func(a, b projectSize) int {
		return cmp.Or(cmp.Compare(b.bytes, a.bytes), cmp.Compare(a.project, b.project))
	})
	n, rest := min(len(sizes), maxProjects), projectSize{project: "_other"}
	for _, s := range sizes[n:] {
		rest.bytes += s.bytes
	}
	if rest.bytes > 0 {
		return append(sizes[:n], rest)
	}
	return sizes[:n]
}
