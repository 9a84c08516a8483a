package mirror

import (
	"context"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// runListing caches the repository and tag lists of a run between rounds. The run's position is kept in the metadata
// store.
type runListing struct {
	// begun is the start time of the run, which identifies it.
	begun        int64
	repositories []string
	// tags caches the tags of the repository tagsOf.
	tagsOf string
	tags   []string
}

// runPage is the part of a run that one round executes.
type runPage struct {
	tasks []*metav1.MirrorTask
	// repository and tag are the run's position after the tasks.
	repository, tag string
	end             bool
}

// afterLastTag sorts after every valid tag.
const afterLastTag = "~"

// next returns the page that follows the run's position. If a repository's tags cannot be listed, the page gets a task
// without a reference, whose failure is handled like any other.
func (w *runListing) next(ctx context.Context, p *pair, run *metav1.MirrorRun) (s runPage, err error) {
	if w.begun != run.GetBegun() {
		names, err := p.repositories(ctx)
		if err != nil {
			return s, err
		}
		*w = runListing{begun: run.GetBegun(), repositories: names}
	}
	s.repository, s.tag = run.GetRepository(), run.GetTag()
	i, _ := slices.BinarySearch(w.repositories, s.repository)
	for listed := 0; i < len(w.repositories); i++ {
		if name := w.repositories[i]; name != s.repository {
			if listed++; listed > tasksPerSource || len(s.tasks) >= tasksPerSource {
				return s, nil
			}
			s.repository, s.tag = name, ""
		}
		if s.tag == afterLastTag {
			continue
		}
		if w.tagsOf != s.repository {
			tags, err := p.sourceTags(ctx, p.route(s.repository))
			if err != nil {
				s.tasks, s.tag = append(s.tasks, &metav1.MirrorTask{Repository: s.repository}), afterLastTag
				return s, nil
			}
			w.tagsOf, w.tags = s.repository, tags
		}
		first, done := slices.BinarySearch(w.tags, s.tag)
		if done {
			first++
		}
		for _, tag := range w.tags[first:] {
			if len(s.tasks) >= tasksPerSource {
				return s, nil
			}
			s.tasks, s.tag = append(s.tasks, &metav1.MirrorTask{Repository: s.repository, Reference: tag}), tag
		}
		s.tag = afterLastTag
	}
	s.end = true
	return s, nil
}
