package examine

import "github.com/pontoon-registry/pontoon/meta"

const (
	// sweepStep is the approximate number of manifests that one step of a sweep checks.
	sweepStep = 200
	// allRepositories is the repository name that selects a full sweep.
	allRepositories = ""
)

// sweep is a walk over the manifests of one repository or of all. Only term.runBackground modifies it.
type sweep struct {
	all bool
	// repository and after are the position of the walk. In a full sweep, repository is "" at first.
	repository string
	after      meta.Digest
}

// advanceSweep checks the next manifests of a sweep and queues those that are due.
func (t *term) advanceSweep(v *meta.View, s *sweep) error {
	for left := sweepStep; left > 0; left-- {
		if s.repository != allRepositories {
			rows, more, err := v.Manifests(s.repository, s.after, left)
			if err := ignoreNotFound(err); err != nil {
				return err
			}
			for _, row := range rows {
				if err := t.queueIfDue(v, image{s.repository, row.Digest}); err != nil {
					return err
				}
				s.after = row.Digest
			}
			if left -= len(rows); more {
				return nil
			}
		}
		names, _, err := v.Repositories(s.repository, 1)
		if err != nil {
			return err
		}
		if !s.all || len(names) == 0 {
			t.todo.finishSweep(s)
			return nil
		}
		s.repository, s.after = names[0], ""
	}
	return nil
}
