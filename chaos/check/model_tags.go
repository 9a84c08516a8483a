package check

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/anishathalye/porcupine"
)

// This file models tags (META-6). Tags that one request wrote together share a partition, because the registry writes
// them atomically. Every other tag is a partition of its own.

// separator separates the digests in a state string. It cannot occur in a digest.
const separator = "\x00"

// tagModel returns a model of the tags in keys, which start with the digests in initial.
func tagModel(keys []string, initial []string) porcupine.Model {
	m := &tagStates{keys: keys}
	return porcupine.Model{
		Init:              func() any { return strings.Join(initial, separator) },
		Step:              func(state, input, _ any) (bool, any) { return m.step(state.(string), input.(*Operation)) },
		DescribeOperation: func(input, _ any) string { return input.(*Operation).brief() },
		DescribeState:     m.describe,
	}
}

type tagStates struct{ keys []string }

func (m *tagStates) describe(state any) string {
	var b strings.Builder
	for i, digest := range strings.Split(state.(string), separator) {
		fmt.Fprintf(&b, "%s=%s ", m.keys[i], shortDigest(digest))
	}
	return b.String()
}

func (m *tagStates) step(state string, o *Operation) (bool, string) {
	tags := strings.Split(state, separator)
	switch o.Kind {
	case TagGet:
		return m.all(tags, o, func(now string) bool { return now == o.Output }), state
	case TagPut:
		holds := m.all(tags, o, func(now string) bool { return meetsPrecondition(now, o.Expect) })
		if o.Outcome == Refused {
			return m.explainsRejection(tags, o), state
		}
		if !holds {
			return o.Outcome == Unknown, state
		}
		return true, m.set(tags, o, o.Input)
	case TagDelete:
		exists := m.all(tags, o, func(now string) bool { return now != "" })
		holds := exists && m.all(tags, o, func(now string) bool { return meetsPrecondition(now, o.Expect) })
		switch {
		case o.Outcome == Refused && o.Status == http.StatusNotFound:
			return !exists, state
		case o.Outcome == Refused:
			return exists && m.explainsRejection(tags, o), state
		case !holds:
			return o.Outcome == Unknown, state
		}
		return true, m.set(tags, o, "")
	case ManifestDelete:
		named := slices.Contains(tags, o.Input)
		if o.Outcome == Refused {
			return !named, state // a tagged manifest exists
		}
		for i := range tags {
			if tags[i] == o.Input {
				tags[i] = ""
			}
		}
		return true, strings.Join(tags, separator)
	}
	return false, state
}

// explainsRejection reports whether one of the tags has the digest that the response reported, and that digest fails the
// precondition.
func (m *tagStates) explainsRejection(tags []string, o *Operation) bool {
	return !m.all(tags, o, func(now string) bool { return now != o.Output || meetsPrecondition(now, o.Expect) })
}

// all reports whether the current digest of every tag in o satisfies want.
func (m *tagStates) all(tags []string, o *Operation, want func(now string) bool) bool {
	for key := range strings.SplitSeq(o.Key, ",") {
		if !want(tags[slices.Index(m.keys, key)]) {
			return false
		}
	}
	return true
}

func (m *tagStates) set(tags []string, o *Operation, digest string) string {
	for key := range strings.SplitSeq(o.Key, ",") {
		tags[slices.Index(m.keys, key)] = digest
	}
	return strings.Join(tags, separator)
}

// meetsPrecondition reports whether a tag's current digest satisfies expect.
func meetsPrecondition(now, expect string) bool {
	switch expect {
	case "":
		return true
	case Absent:
		return now == ""
	}
	return now == expect
}

// constrainsTags reports whether o gives information about tags. A rejection does so only if the cause was a failed
// precondition or "not found". A read does so only if it succeeded and was not stale.
func constrainsTags(o *Operation) bool {
	switch o.Kind {
	case TagGet:
		return o.Outcome == Done && !o.Stale
	case TagPut:
		return o.Outcome != Refused || o.Status == http.StatusPreconditionFailed
	case TagDelete:
		return o.Outcome != Refused || o.Status == http.StatusPreconditionFailed || o.Status == http.StatusNotFound
	case ManifestDelete:
		return o.Outcome != Refused || o.Status == http.StatusNotFound
	}
	return false
}

// tagPartitions splits the operations of one repository by tag.
func tagPartitions(repo string, ops []*Operation) []*partition {
	groups := newDisjointSets()
	for _, o := range ops {
		if o.Kind != ManifestDelete {
			groups.join(strings.Split(o.Key, ","))
		}
	}
	parts, writes := map[string]*partition{}, map[string][]*partition{}
	for _, keys := range groups.all() {
		p := &partition{model: "tags", name: repo + ":" + strings.Join(keys, ","), keys: keys}
		for _, key := range keys {
			parts[key] = p
		}
	}
	for _, o := range ops {
		if o.Kind == ManifestDelete {
			continue
		}
		key, _, _ := strings.Cut(o.Key, ",")
		p := parts[key]
		p.ops = append(p.ops, o)
		if o.Kind == TagPut && !slices.Contains(writes[o.Input], p) {
			writes[o.Input] = append(writes[o.Input], p)
		}
	}
	for _, o := range ops {
		if o.Kind == ManifestDelete {
			for _, p := range writes[o.Input] {
				p.ops = append(p.ops, o)
			}
		}
	}
	var out []*partition
	for _, keys := range groups.all() {
		p := parts[keys[0]]
		p.build = func(initial []string) porcupine.Model { return tagModel(p.keys, initial) }
		p.bound = boundTags
		if len(keys) == 1 {
			p.stateAfter = tagStateAfter
		}
		out = append(out, p)
	}
	return out
}

// tagStateAfter returns the tag's digest after o, and whether o determines it.
func tagStateAfter(o *Operation) (string, bool) {
	switch {
	case o.Kind == TagGet:
		return o.Output, true
	case o.Kind == TagPut && o.Outcome == Done:
		return o.Input, true
	case o.Kind == TagDelete && o.Outcome == Done:
		return "", true
	}
	return "", false
}

// disjointSets is a union-find structure over keys.
type disjointSets struct{ parent map[string]string }

func newDisjointSets() *disjointSets { return &disjointSets{parent: map[string]string{}} }

func (g *disjointSets) root(key string) string {
	if _, known := g.parent[key]; !known {
		g.parent[key] = key
	}
	for g.parent[key] != key {
		g.parent[key] = g.parent[g.parent[key]]
		key = g.parent[key]
	}
	return key
}

func (g *disjointSets) join(keys []string) {
	for _, key := range keys {
		g.parent[g.root(key)] = g.root(keys[0])
	}
}

// all returns the sets, each sorted, in order of their first keys.
func (g *disjointSets) all() [][]string {
	members := map[string][]string{}
	for key := range g.parent {
		members[g.root(key)] = append(members[g.root(key)], key)
	}
	var out [][]string
	for _, keys := range members {
		slices.Sort(keys)
		out = append(out, keys)
	}
	slices.SortFunc(out, func(a, b []string) int { return strings.Compare(a[0], b[0]) })
	return out
}
