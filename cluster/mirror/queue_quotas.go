package mirror

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// fullAfter is the number of tasks in a row that must find no space before their project counts as full. A single large
// image says little about the others.
const fullAfter = 4

var errProjectFull = errors.New("not attempted, because the target had no space for other tags of the project")

// quotas tracks the projects that are out of space at the target, so that their layers are not uploaded in vain. In a full
// project, only new events, requested runs and an occasional probe upload layers. It is safe for concurrent use.
type quotas struct {
	mu       sync.Mutex // guards the fields below
	projects map[string]*projectQuota
	// last is the full project with the latest failure, or nil if a tag has been copied since.
	last *projectQuota
}

type projectQuota struct {
	failures int
	err      error
	// since is when the project became full. The first upload after probeAt makes its attempt the probe.
	since, probeAt time.Time
	probe          *attempt
	probes         int
}

// projectOf returns the projects of a task on both sides, either of which may be the scope of a quota.
func (q *queue) projectOf(key taskKey) string {
	other, _ := renameOf(q.row.GetRule()).Apply(key.repository)
	here, _, _ := strings.Cut(key.repository, "/")
	there, _, _ := strings.Cut(other, "/")
	return here + ":" + there
}

// forgetQuotas drops the projects that have no setbacks.
func (q *queue) forgetQuotas() {
	s := &q.quotas
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.projects) == 0 {
		return
	}
	failing := map[string]bool{}
	for key := range q.setbacks {
		failing[q.projectOf(key)] = true
	}
	maps.DeleteFunc(s.projects, func(name string, p *projectQuota) bool {
		if !failing[name] && s.last == p {
			s.last = nil
		}
		return !failing[name]
	})
}

// check returns errProjectFull unless an attempt may upload a layer.
func (s *quotas) check(a *attempt) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch p := s.projects[a.project]; {
	case p == nil, p.failures < fullAfter, p.probe == a, a.urgent.After(p.since):
	case time.Now().Before(p.probeAt):
		return fmt.Errorf("%w: %s", errProjectFull, errorText(p.err))
	default:
		p.probes++
		p.probe, p.probeAt = a, time.Now().Add(fullBackoff.Delay(p.probes))
	}
	return nil
}

// nextProbe returns when a project may upload again.
func (s *quotas) nextProbe(project string) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.projects[project]; p != nil && p.failures >= fullAfter {
		return p.probeAt
	}
	return time.Now()
}

// failed records that the target had no space for a task.
func (s *quotas) failed(project string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.projects == nil {
		s.projects = map[string]*projectQuota{}
	}
	if s.projects[project] == nil {
		s.projects[project] = &projectQuota{}
	}
	p := s.projects[project]
	p.failures, p.err = p.failures+1, err
	if p.failures == fullAfter {
		p.since, p.probeAt = time.Now(), time.Now().Add(fullBackoff.Initial)
	}
	if p.failures >= fullAfter {
		s.last = p
	}
}

// succeeded records a successful attempt, and reports whether it shows that its project is no longer full.
func (s *quotas) succeeded(a *attempt, n *metav1.MirrorCount) (freed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n.GetCopied() == 0 {
		return false
	}
	s.last = nil
	p := s.projects[a.project]
	freed = p != nil && p.probe == a
	if freed || (p != nil && p.failures < fullAfter) {
		delete(s.projects, a.project)
	}
	return freed
}

// failure returns the error of a full project, unless a tag has been copied since.
func (s *quotas) failure() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == nil {
		return ""
	}
	return errorText(s.last.err)
}
