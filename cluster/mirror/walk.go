package mirror

import (
	"context"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// walk keeps the lists of a run between its rounds. Where the run is, the ledger says.
type walk struct {
	// begun tells one run from the next.
	begun        int64
	repositories []string
	// tags are those of one repository.
	of   string
	tags []string
}

// step is a page of a run.
type step struct {
	tasks []*metav1.MirrorTask
	// repository and tag are where the run is after them.
	repository, tag string
	end             bool
}

// pastAll sorts after each tag.
const pastAll = "~"

// next reads the page that follows on the place of a run. For a repository whose tags cannot be listed it has the task without a
// reference, whose failure is judged as any other.
func (w *walk) next(ctx context.Context, p *pair, run *metav1.MirrorRun) (s step, err error) {
	if w.begun != run.GetBegun() {
		names, err := p.repositories(ctx)
		if err != nil {
			return s, err
		}
		*w = walk{begun: run.GetBegun(), repositories: names}
	}
	s.repository, s.tag = run.GetRepository(), run.GetTag()
	i, _ := slices.BinarySearch(w.repositories, s.repository)
	for listed := 0; i < len(w.repositories); i++ {
		if name := w.repositories[i]; name != s.repository {
			if listed++; listed > share || len(s.tasks) >= share {
				return s, nil
			}
			s.repository, s.tag = name, ""
		}
		if s.tag == pastAll {
			continue
		}
		if w.of != s.repository {
			tags, err := p.sourceTags(ctx, p.route(s.repository))
			if err != nil {
				s.tasks, s.tag = append(s.tasks, &metav1.MirrorTask{Repository: s.repository}), pastAll
				return s, nil
			}
			w.of, w.tags = s.repository, tags
		}
		first, done := slices.BinarySearch(w.tags, s.tag)
		if done {
			first++
		}
		for _, tag := range w.tags[first:] {
			if len(s.tasks) >= share {
				return s, nil
			}
			s.tasks, s.tag = append(s.tasks, &metav1.MirrorTask{Repository: s.repository, Reference: tag}), tag
		}
		s.tag = pastAll
	}
	s.end = true
	return s, nil
}
