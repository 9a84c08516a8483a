//go:build faults

package faults

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// exitFaults is the exit code of the action "exit".
const exitFaults = 86

// maxPause limits every pause, so that a test that forgets one does not hang forever.
const maxPause = 10 * time.Minute

// rule is a fault to inject at a point. The package comment describes its fields.
type rule struct {
	ID     int      `json:"id"`
	Point  string   `json:"point"`
	Match  string   `json:"match,omitempty"`
	Action string   `json:"action"`
	For    duration `json:"for,omitempty"`
	Error  string   `json:"error,omitempty"`
	Value  string   `json:"value,omitempty"`
	Skip   int      `json:"skip,omitempty"`
	Times  int      `json:"times,omitempty"`

	// Hits counts matches, Acted the matches that triggered the action, and Held the calls that are blocked now. At is
	// the detail of the last match that triggered the action.
	Hits  int    `json:"hits"`
	Acted int    `json:"acted"`
	Held  int    `json:"held"`
	At    string `json:"at,omitempty"`

	// deleted is closed when the rule is removed.
	deleted chan struct{}
}

func (r *rule) check() error {
	switch {
	case r.Point == "":
		return errors.New("rule: point is missing")
	case !slices.Contains([]string{"pause", "sleep", "fail", "panic", "exit"}, r.Action):
		return fmt.Errorf("rule: action is %q, must be pause, sleep, fail, panic or exit", r.Action)
	case r.Action == "sleep" && (r.For <= 0 || time.Duration(r.For) > maxPause):
		return fmt.Errorf("rule: for is %v, must be above 0 and at most %v", time.Duration(r.For), maxPause)
	case r.Skip < 0 || r.Times < 0:
		return fmt.Errorf("rule: skip is %d and times %d, must not be negative", r.Skip, r.Times)
	}
	if _, known := storeErrors[r.Error]; !known {
		return fmt.Errorf("rule: error is %q, which is none", r.Error)
	}
	return nil
}

func (r *rule) covers(point string) bool {
	if prefix, ok := strings.CutSuffix(r.Point, "*"); ok {
		return strings.HasPrefix(point, prefix)
	}
	return r.Point == point
}

// injectedError is the error of the action "fail". kind is the rule's Error field.
type injectedError struct{ point, kind string }

func (e *injectedError) Error() string { return "a test wants it so at " + e.point }

// rules holds a node's rules in creation order. It is safe for concurrent use.
type rules struct {
	// exit ends the process.
	exit func(point, detail string)

	mu     sync.Mutex // guards the fields below
	all    []*rule
	last   int
	points map[string]int
}

// at records a hit of an injection point and runs the action of the rule that choose selects, if any. It calls detail
// only if a rule covers the point.
func (rs *rules) at(point string, detail func() string) error {
	rs.mu.Lock()
	if rs.points == nil {
		rs.points = map[string]int{}
	}
	rs.points[point]++
	r, text := rs.choose(point, detail)
	if r == nil {
		rs.mu.Unlock()
		return nil
	}
	r.Acted++
	r.At = text
	waits := r.Action == "pause" || r.Action == "sleep"
	if waits {
		r.Held++
	}
	action, kind, wait, deleted := r.Action, r.Error, time.Duration(r.For), r.deleted
	rs.mu.Unlock()
	switch action {
	case "exit":
		rs.exit(point, text)
	case "panic":
		panic(text + ": " + r.Value)
	case "fail":
		return &injectedError{point, kind}
	case "pause":
		wait = maxPause
	}
	sleep(wait, deleted)
	rs.mu.Lock()
	r.Held--
	rs.mu.Unlock()
	return nil
}

// choose returns the first matching rule that is past its Skip count and has not used up its Times, and the text that it
// matched. It counts the hit in that rule and in the matching rules before it. The caller must hold mu.
func (rs *rules) choose(point string, detail func() string) (*rule, string) {
	text, haveDetail := "", false
	for _, r := range rs.all {
		if !r.covers(point) {
			continue
		}
		if !haveDetail {
			text, haveDetail = point+" "+detail(), true
		}
		if !strings.Contains(text, r.Match) {
			continue
		}
		r.Hits++
		if r.Hits > r.Skip && (r.Times == 0 || r.Acted < r.Times) {
			return r, text
		}
	}
	return nil, ""
}

func sleep(d time.Duration, deleted <-chan struct{}) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-deleted:
	}
}

// add validates and adds a rule, and returns its ID.
func (rs *rules) add(r rule) (int, error) {
	if err := r.check(); err != nil {
		return 0, err
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.last++
	r.ID, r.Hits, r.Acted, r.Held, r.deleted = rs.last, 0, 0, 0, make(chan struct{})
	rs.all = append(rs.all, &r)
	return r.ID, nil
}

// get returns a copy of a rule.
func (rs *rules) get(id int) (rule, bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, r := range rs.all {
		if r.ID == id {
			return *r, true
		}
	}
	return rule{}, false
}

// remove deletes a rule, releases the calls that it blocks, and returns its final state.
func (rs *rules) remove(id int) (rule, bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for i, r := range rs.all {
		if r.ID == id {
			rs.all = slices.Delete(rs.all, i, i+1)
			close(r.deleted)
			return *r, true
		}
	}
	return rule{}, false
}

func (rs *rules) clear() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, r := range rs.all {
		close(r.deleted)
	}
	rs.all = nil
}

// list returns the rules and the hit count of each point.
func (rs *rules) list() ([]rule, map[string]int) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	all, points := []rule{}, map[string]int{}
	for _, r := range rs.all {
		all = append(all, *r)
	}
	for name, n := range rs.points {
		points[name] = n
	}
	return all, points
}

// exit logs a line and exits without any cleanup.
func (f *Faults) exit(point, detail string) {
	f.log.Warn("the process ends as a test wants", "point", point, "detail", detail)
	os.Exit(exitFaults)
}

// decodeStrict decodes JSON and rejects unknown fields.
func decodeStrict(body []byte, into any) error {
	d := json.NewDecoder(strings.NewReader(string(body)))
	d.DisallowUnknownFields()
	return d.Decode(into)
}
