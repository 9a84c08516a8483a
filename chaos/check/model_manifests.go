package check

import (
	"net/http"

	"github.com/anishathalye/porcupine"
)

// This file models the set of manifests in a repository. The model treats manifests as independent, so each digest is a
// partition. Only clients delete manifests: a garbage collection that may delete an untagged manifest must be recorded as
// a ManifestDelete with an unknown outcome.

func manifestModel(initial []string) porcupine.Model {
	return porcupine.Model{
		Init:              func() any { return initial[0] != "" },
		Step:              func(state, input, _ any) (bool, any) { return manifestStep(state.(bool), input.(*Operation)) },
		DescribeOperation: func(input, _ any) string { return input.(*Operation).brief() },
		DescribeState: func(state any) string {
			if state.(bool) {
				return "there"
			}
			return "not there"
		},
	}
}

func manifestStep(exists bool, o *Operation) (bool, bool) {
	switch o.Kind {
	case ManifestGet:
		return exists == (o.Output != ""), exists
	case ManifestPut, TagPut:
		return true, true
	case ManifestDelete:
		if o.Outcome == Refused {
			return !exists, exists
		}
		return exists || o.Outcome == Unknown, false
	case TagGet:
		return exists, exists // the partition has only reads that found this manifest
	}
	return false, exists
}

// manifestOf returns the digest of the manifest that o gives information about, or "" if there is none. A conditional
// write with an unknown outcome counts as a possible write.
func manifestOf(o *Operation) string {
	switch o.Kind {
	case ManifestGet:
		if o.Outcome == Done && !o.Stale {
			return o.Input
		}
	case TagGet:
		if o.Outcome == Done && !o.Stale {
			return o.Output
		}
	case ManifestPut, TagPut:
		if o.Outcome != Refused {
			return o.Input
		}
	case ManifestDelete:
		if o.Outcome != Refused || o.Status == http.StatusNotFound {
			return o.Input
		}
	}
	return ""
}

// manifestPartitions splits the operations of one repository by digest.
func manifestPartitions(repo string, ops []*Operation) []*partition {
	parts := map[string]*partition{}
	var out []*partition
	for _, o := range ops {
		digest := manifestOf(o)
		if digest == "" {
			continue
		}
		p := parts[digest]
		if p == nil {
			p = &partition{model: "manifests", name: repo + "@" + digest, keys: []string{digest},
				build: manifestModel, stateAfter: manifestStateAfter, bound: boundManifests}
			parts[digest] = p
			out = append(out, p)
		}
		p.ops = append(p.ops, o)
	}
	return out
}

func manifestStateAfter(o *Operation) (string, bool) {
	switch o.Kind {
	case ManifestGet, TagGet:
		return o.Output, true
	case ManifestPut, TagPut:
		return "there", o.Outcome == Done
	case ManifestDelete:
		return "", o.Outcome != Unknown
	}
	return "", false
}
