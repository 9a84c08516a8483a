package examine

import "github.com/pontoon-registry/pontoon/meta"

const (
	// A step of a sweep looks at about sweepStep manifests.
	sweepStep = 200
	// everything stands for all repositories.
	everything = ""
)

// sweep is a look at each manifest of a repository, or of all. Only the goroutine of term.work changes it.
type sweep struct {
	all bool
	// It goes on above after in repository; in a sweep of all that is empty at first.
	repository string
	after      meta.Digest
}

// step puts on the agenda those of the next manifests that are due.
func (t *term) step(v *meta.View, s *sweep) error {
	for left := sweepStep; left > 0; left-- {
		if s.repository != everything {
			rows, more, err := v.Manifests(s.repository, s.after, left)
			if err := unlessGone(err); err != nil {
				return err
			}
			for _, row := range rows {
				if err := t.consider(v, image{s.repository, row.Digest}); err != nil {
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
			t.todo.swept(s)
			return nil
		}
		s.repository, s.after = names[0], ""
	}
	return nil
}
