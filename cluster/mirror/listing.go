package mirror

import (
	"cmp"
	"context"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// pageTasks limits the tasks and the repositories of one page of a run.
const pageTasks = 32

// runListing caches the repository and tag lists of a run between pages.
type runListing struct {
	loaded bool
	coverage
	// tags caches the tags of the repository tagsOf.
	tagsOf string
	tags   []string
}

// runPosition is a place in a run: a repository, by its name in this cluster, and the last tag before that place.
type runPosition struct{ repository, tag string }

func (p runPosition) compare(other runPosition) int {
	return cmp.Or(cmp.Compare(p.repository, other.repository), cmp.Compare(p.tag, other.tag))
}

// runPage holds consecutive tasks of a run, and the position after them.
type runPage struct {
	tasks []*metav1.MirrorTask
	runPosition
	end bool
}

// afterLastTag sorts after every valid tag.
const afterLastTag = "~"

// next returns the page that follows a position. If a repository's tags cannot be listed, the page gets a task without a
// reference, whose failure is handled like any other. An error affects the whole mirror.
func (l *runListing) next(ctx context.Context, p *pair, from runPosition) (page runPage, err error) {
	if !l.loaded {
		covered, err := p.coverage(ctx)
		if err != nil {
			return page, err
		}
		*l = runListing{loaded: true, coverage: covered}
	}
	page.runPosition = from
	i, _ := slices.BinarySearch(l.names, page.repository)
	for listed := 0; i < len(l.names); i++ {
		if name := l.names[i]; name != page.repository {
			listed++
			if listed > pageTasks || len(page.tasks) >= pageTasks {
				return page, nil
			}
			page.repository, page.tag = name, ""
		}
		if page.tag == afterLastTag {
			continue
		}
		if l.tagsOf != page.repository {
			tags, err := p.coveredTags(ctx, l.coverage, p.route(page.repository))
			if err != nil {
				page.tasks, page.tag = append(page.tasks, &metav1.MirrorTask{Repository: page.repository}), afterLastTag
				return page, p.checkOutage(ctx, err)
			}
			l.tagsOf, l.tags = page.repository, tags
		}
		first, done := slices.BinarySearch(l.tags, page.tag)
		if done {
			first++
		}
		for _, tag := range l.tags[first:] {
			if len(page.tasks) >= pageTasks {
				return page, nil
			}
			page.tasks, page.tag = append(page.tasks, &metav1.MirrorTask{Repository: page.repository, Reference: tag}), tag
		}
		page.tag = afterLastTag
	}
	page.end = true
	return page, nil
}
