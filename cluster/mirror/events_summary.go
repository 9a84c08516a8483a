package mirror

import (
	"cmp"
	"sort"
	"strings"
	"sync"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxSummarized is the number of events above which an eventSummary starts again. Each takes 16 bytes.
const maxSummarized = 50_000

// eventSummary describes a range of events, so that mirrors need not each read the events of all other projects.
type eventSummary struct {
	mu          sync.Mutex // guards the fields below
	incarnation uint64
	// events has the positions of all events after from, up to and including to.
	from, to meta.EventCursor
	events   []meta.EventCursor
	// last has the position of each project's last event for which mayNeedTask is true. The key "" covers all projects.
	last map[string]meta.EventCursor
}

// skip advances a feed to the end of the summary, if no event up to there can concern the mirror. The events after the feed's cursor
// must not have been trimmed.
func (s *eventSummary) skip(v *meta.View, row *metav1.Mirror, f *eventFeed) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.extend(v, f.cursor); err != nil {
		return err
	}
	var project string
	if strings.Contains(row.GetName(), "/") {
		project = policy.CommonProject(row.GetName(), row.GetRule().GetRepositories())
	}
	countThrough := func(c meta.EventCursor) int {
		return sort.Search(len(s.events), func(i int) bool { return s.events[i].Compare(c) > 0 })
	}
	first, end := countThrough(f.cursor), countThrough(meta.EndOf(v.Index()))
	if first < end && s.last[project].Compare(f.cursor) <= 0 {
		f.cursor, f.read = s.events[end-1], f.read+end-first
	}
	return nil
}

// extend adds the next events. Afterwards, the summary starts no later than cursor.
func (s *eventSummary) extend(v *meta.View, cursor meta.EventCursor) error {
	system, err := v.System()
	gap, trimErr := job.SkipTrimmed(v, new(s.to))
	if err := cmp.Or(err, trimErr); err != nil {
		return err
	}
	isOutdated := s.last == nil || gap != nil || s.incarnation != system.GetIncarnation()
	if isOutdated || cursor.Compare(s.from) < 0 || len(s.events) > maxSummarized {
		s.from, s.to, s.incarnation = cursor, cursor, system.GetIncarnation()
		s.events, s.last = nil, map[string]meta.EventCursor{}
	}
	if s.to.Index > v.Index() { // a newer view has extended the summary
		return nil
	}
	_, err = job.ReadEvents(v, &s.to, pageSize, feedPages, func(e meta.EventItem) bool {
		s.events = append(s.events, e.EventCursor)
		if mayNeedTask(e.GetAction()) {
			s.last[""], s.last[policy.CommonProject(e.GetRepository())] = e.EventCursor, e.EventCursor
		}
		return true
	})
	return err
}
