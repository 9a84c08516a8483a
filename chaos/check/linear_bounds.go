package check

import (
	"net/http"
	"strings"
	"time"
)

// This file uses other operations' responses to bound when an operation with an unknown outcome can take effect. Each
// unbounded operation doubles the cost of a search. The bounds lose no linearization: after its bound an operation could
// only be a no-op, and it is then also a no-op at the bound.

func rankOps(ops []*Operation, rank func(*Operation) int) []boundedOp {
	out := make([]boundedOp, len(ops))
	for i, o := range ops {
		out[i] = boundedOp{Operation: o, until: o.end()}
		if o.Outcome == Unknown {
			out[i].rank = rank(o)
		}
	}
	return out
}

// limitTo lowers the operation's time bound, but not below its call time.
func (s *boundedOp) limitTo(bound time.Duration) {
	s.until = min(s.until, max(bound, s.Call))
}

func boundManifests(ops []*Operation) []boundedOp {
	return rankOps(ops, func(*Operation) int { return rankOptional })
}

// boundLocks bounds lock operations. A request with a token has no effect once a higher token has been granted or has
// written to the register.
func boundLocks(ops []*Operation) []boundedOp {
	out := rankOps(ops, func(o *Operation) int {
		switch o.Kind {
		case LockRenew, GuardWrite:
			return rankUnlikely
		case LockAcquire:
			return rankOptional
		}
		return rankRequired
	})
	for i := range out {
		s := &out[i]
		if s.Outcome != Unknown {
			continue
		}
		for _, o := range ops {
			higher := o.Outcome == Done && o.Token > s.Token
			switch {
			case o.Kind == LockAcquire && higher && (s.Kind == LockRenew || s.Kind == LockRelease && s.Token > 0),
				o.Kind == GuardWrite && higher && s.Kind == GuardWrite:
				s.limitTo(o.Return)
			}
		}
	}
	return out
}

// tagDigest is a tag together with one of its values.
type tagDigest struct{ tag, digest string }

// tagTimeline records the earliest times by which a tag had certainly pointed to a digest, and had certainly moved on.
// The latter is tracked only for digests that a single operation wrote, because the tag cannot return to them.
type tagTimeline struct {
	writers    map[tagDigest]int
	seen       map[tagDigest]time.Duration
	superseded map[tagDigest]time.Duration
}

func newTagTimeline(ops []*Operation) *tagTimeline {
	l := &tagTimeline{map[tagDigest]int{}, map[tagDigest]time.Duration{}, map[tagDigest]time.Duration{}}
	for _, o := range ops {
		for tag := range strings.SplitSeq(o.Key, ",") {
			if o.Kind == TagPut {
				l.writers[tagDigest{tag, o.Input}]++
			}
			for _, digest := range observed(o) {
				l.recordEarliest(l.seen, tagDigest{tag, digest}, o.Return)
			}
			if o.Kind == TagPut && o.Outcome == Done {
				l.recordEarliest(l.seen, tagDigest{tag, o.Input}, o.Return)
			}
		}
	}
	for life, n := range l.writers {
		seenAt, ok := l.seen[life]
		if n > 1 || !ok {
			continue
		}
		for _, o := range ops {
			if now, determined := tagStateAfter(o); determined && now != life.digest && o.Call > seenAt && containsTag(o.Key, life.tag) {
				l.recordEarliest(l.superseded, life, o.Return)
			}
		}
	}
	return l
}

func containsTag(keys, tag string) bool {
	for key := range strings.SplitSeq(keys, ",") {
		if key == tag {
			return true
		}
	}
	return false
}

func (l *tagTimeline) recordEarliest(m map[tagDigest]time.Duration, life tagDigest, at time.Duration) {
	if first, ok := m[life]; !ok || at < first {
		m[life] = at
	}
}

// observed returns the digests that the response proves the tag pointed to.
func observed(o *Operation) []string {
	switch {
	case o.Outcome == Unknown:
		return nil
	case o.Kind == TagGet, o.Outcome == Refused && o.Status == http.StatusPreconditionFailed && !strings.Contains(o.Key, ","):
		return []string{o.Output}
	case o.Outcome == Done && (o.Kind == TagPut || o.Kind == TagDelete) && o.Expect != Absent:
		return []string{o.Expect}
	}
	return nil
}

// boundTags bounds tag operations. A write whose digest was observed took effect before the observer's response. A write
// that was never observed is rarely needed in a linearization. An operation that is conditional on a digest has no effect
// once the tag has moved on from it.
func boundTags(ops []*Operation) []boundedOp {
	l := newTagTimeline(ops)
	out := rankOps(ops, func(o *Operation) int {
		if o.Kind == TagPut {
			return rankUnlikely
		}
		return rankOptional
	})
	for i := range out {
		s := &out[i]
		if s.Outcome != Unknown {
			continue
		}
		if s.Kind == ManifestDelete {
			s.limitTo(l.allSuperseded(s.Input))
			continue
		}
		for tag := range strings.SplitSeq(s.Key, ",") {
			if past, ok := l.superseded[tagDigest{tag, s.Expect}]; ok {
				s.limitTo(past)
			}
			life := tagDigest{tag, s.Input}
			first, seen := l.seen[life]
			if s.Kind != TagPut || !seen {
				continue
			}
			s.rank = min(s.rank, rankOptional)
			if l.writers[life] == 1 {
				s.rank = rankRequired
				s.limitTo(first)
			}
		}
	}
	return out
}

// allSuperseded returns the time after which no tag can point to digest.
func (l *tagTimeline) allSuperseded(digest string) time.Duration {
	var last time.Duration
	for life := range l.writers {
		if life.digest != digest {
			continue
		}
		past, ok := l.superseded[life]
		if !ok {
			return never
		}
		last = max(last, past)
	}
	return last
}
