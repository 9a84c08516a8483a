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
func (l *runListing) next(ctx context.Context, p *pair, run *metav1.MirrorRun) (page runPage, err error) {
	if l.begun != run.GetBegun() {
		names, err := p.repositories(ctx)
		if err != nil {
			return page, err
		}
		*l = runListing{begun: run.GetBegun(), repositories: names}
	}
	page.repository, page.tag = run.GetRepository(), run.GetTag()
	i, _ := slices.BinarySearch(l.repositories, page.repository)
	for listed := 0; i < len(l.repositories); i++ {
		if name := l.repositories[i]; name != page.repository {
			if listed++; listed > tasksPerSource || len(page.tasks) >= tasksPerSource {
				return page, nil
			}
			page.repository, page.tag = name, ""
		}
		if page.tag == afterLastTag {
			continue
		}
		if l.tagsOf != page.repository {
			tags, err := p.sourceTags(ctx, p.route(page.repository))
			if err != nil {
				page.tasks, page.tag = append(page.tasks, &metav1.MirrorTask{Repository: page.repository}), afterLastTag
				return page, nil
			}
			l.tagsOf, l.tags = page.repository, tags
		}
		first, done := slices.BinarySearch(l.tags, page.tag)
		if done {
			first++
		}
		for _, tag := range l.tags[first:] {
			if len(page.tasks) >= tasksPerSource {
				return page, nil
			}
			page.tasks, page.tag = append(page.tasks, &metav1.MirrorTask{Repository: page.repository, Reference: tag}), tag
		}
		page.tag = afterLastTag
	}
	page.end = true
	return page, nil
}
