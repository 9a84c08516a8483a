package examine

import (
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
)

const (
	// sweepStep is the approximate number of manifests that one step of a sweep checks.
	sweepStep = 200
	// allRepositories is the repository name that selects a full sweep.
	allRepositories = ""
)

// sweep is a walk over the manifests of one repository, of a project or of all repositories. Only term.runBackground modifies it.
type sweep struct {
	// several is true if the walk covers all repositories whose names start with prefix.
	several bool
	prefix  string
	// repository and after are the position of the walk. At first, repository is prefix if several is true.
	repository string
	after      meta.Digest
}

// newSweep returns the sweep of a repository, or of a project given as PROJECT/**.
func newSweep(name string) *sweep {
	prefix, several := strings.CutSuffix(name, "**")
	return &sweep{several: several, prefix: prefix, repository: prefix}
}

// advanceSweep checks the next manifests of a sweep and queues those that are due.
func (t *term) advanceSweep(v *meta.View, s *sweep) error {
	for left := sweepStep; left > 0; left-- {
		policy, err := v.PolicyOf(s.repository)
		if err != nil {
			return err
		}
		if len(policy.GetSigners()) > 0 && (!s.several || s.repository != s.prefix) {
			rows, more, err := v.ManifestSummaries(s.repository, s.after, left)
			if err := ignoreNotFound(err); err != nil {
				return err
			}
			for _, row := range rows {
				if err := t.queueIfDue(v, image{repository: s.repository, digest: row.Digest}); err != nil {
					return err
				}
				s.after = row.Digest
			}
			left -= len(rows)
			if more {
				return nil
			}
		}
		names, _, err := v.Repositories(s.repository, 1)
		if err != nil {
			return err
		}
		if !s.several || len(names) == 0 || !strings.HasPrefix(names[0], s.prefix) {
			t.todo.finishSweep(s)
			return nil
		}
		s.repository, s.after = names[0], ""
	}
	return nil
}
