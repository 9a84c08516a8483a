package check

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"
)

// checkDigestsMatch checks I3: no successful request has content that differs from its digest.
func checkDigestsMatch(ops []Operation) Finding {
	found := Finding{Rule: "I3", Text: "no answer of success for a digest whose bytes do not match"}
	for i := range ops {
		o := &ops[i]
		if o.Outcome != Done || o.Input == "" || o.Output == "" {
			continue
		}
		switch o.Kind {
		case ManifestGet, BlobGet, TagGet:
			found.Judged++
			if o.Output != o.Input {
				found.violateWith(o.Repo+"@"+o.Input, "the bytes are those of "+o.Output, o)
			}
		case BlobPut, ManifestPut, TagPut: // Output is the digest of the bytes, or the digest in the response
			found.Judged++
			if o.Output != o.Input {
				found.violateWith(o.Repo+"@"+o.Input, o.Output+" was taken for it", o)
			}
		}
	}
	return found
}

// checkResponseRevisions checks the client side of I6: a request that starts after another has completed is served from
// the same revision or a later one, whichever nodes serve them.
func checkResponseRevisions(ops []Operation) Finding {
	found := Finding{Rule: "I6 answers", Text: "the state that answers are made of never goes back, across nodes and leaders"}
	var withRevision []*Operation
	for i := range ops {
		if o := &ops[i]; o.Revision > 0 && !o.Stale && o.Outcome == Done {
			withRevision = append(withRevision, o)
		}
	}
	byEnd := slices.Clone(withRevision)
	slices.SortStableFunc(withRevision, func(a, b *Operation) int { return cmp.Compare(a.Call, b.Call) })
	slices.SortStableFunc(byEnd, func(a, b *Operation) int { return cmp.Compare(a.Return, b.Return) })
	var highest *Operation
	next := 0
	for _, o := range withRevision {
		for ; next < len(byEnd) && byEnd[next].Return < o.Call; next++ {
			if highest == nil || byEnd[next].Revision > highest.Revision {
				highest = byEnd[next]
			}
		}
		if highest == nil {
			continue
		}
		found.Judged++
		if o.Revision < highest.Revision {
			found.violateWith(o.Repo+" "+o.Key, fmt.Sprintf("the answer is of index %d, one that was there before it was asked for is of %d", o.Revision, highest.Revision), highest, o)
		}
	}
	return found
}

// checkStaleness checks I7 for responses that are marked as stale. Content addressed by digest never changes, so the
// check is whether the manifest could have been present (or absent) at some time within the bound.
func checkStaleness(ops []Operation, bound time.Duration) Finding {
	found := Finding{Rule: "I7", Text: fmt.Sprintf("an answer that says it may be old is at most %v old", bound)}
	type content struct{ repo, digest string }
	changes, stale := map[content][]*Operation{}, []*Operation(nil)
	for i := range ops {
		o := &ops[i]
		switch {
		case o.Stale && o.Outcome == Done && o.Kind == ManifestGet:
			stale = append(stale, o)
		case o.Stale && o.Outcome == Done && o.Kind == TagGet:
			found.Judged++
			found.violateWith(o.Repo+":"+o.Key, "a tag was answered from a state that may be old", o)
		case o.Outcome != Refused && (o.Kind == ManifestPut || o.Kind == TagPut || o.Kind == ManifestDelete):
			changes[content{o.Repo, o.Input}] = append(changes[content{o.Repo, o.Input}], o)
		}
	}
	for _, o := range stale {
		found.Judged++
		possible := false
		// The response may reflect any instant from bound before the call until the return.
		window := [2]time.Duration{o.Call - bound, o.Return}
		if o.Output == "" {
			possible = mayBeAbsent(changes[content{o.Repo, o.Input}], window)
		} else {
			possible = mayBePresent(changes[content{o.Repo, o.Input}], window)
		}
		if !possible {
			found.violateWith(o.Repo+"@"+o.Input, fmt.Sprintf("it was not so at any time within %v", bound), o)
		}
	}
	return found
}

// mayBePresent reports whether a push may have taken effect before the window ends, with no confirmed deletion between
// that push and the start of the window.
func mayBePresent(changes []*Operation, window [2]time.Duration) bool {
	return slices.ContainsFunc(changes, func(p *Operation) bool {
		return p.Kind != ManifestDelete && p.Call <= window[1] && !slices.ContainsFunc(changes, func(d *Operation) bool {
			return d.Kind == ManifestDelete && d.Outcome == Done && d.Call > p.end() && d.Return < window[0]
		})
	})
}

// mayBeAbsent reports whether every push that was confirmed before the window may have been followed by a deletion.
func mayBeAbsent(changes []*Operation, window [2]time.Duration) bool {
	return !slices.ContainsFunc(changes, func(p *Operation) bool {
		return p.Kind != ManifestDelete && p.Outcome == Done && p.Return < window[0] && !slices.ContainsFunc(changes, func(d *Operation) bool {
			return d.Kind == ManifestDelete && d.end() >= p.Call && d.Call <= window[1]
		})
	})
}

// checkSingleEffect checks I9 against the event log: no request has the same effect twice.
func checkSingleEffect(f *Facts) Finding {
	found := Finding{Rule: "I9 requests", Text: "each request has one effect"}
	asked := map[Effect]int{}
	for _, e := range f.Effects {
		if e.Request == "" {
			continue
		}
		found.Judged++
		if asked[e]++; asked[e] == 2 {
			found.violatef(e.Repo+":"+e.Tag, "request %s had the effect %s of %s%s twice", e.Request, e.Kind, shortDigest(e.Digest), e.Subject)
		}
	}
	return found
}

// checkWriteEffects checks I9 against the client history, for digests that were written to a tag once. A successful write
// must appear in the event log once, a rejected write never, and a write with an unknown outcome at most once.
func checkWriteEffects(f *Facts) Finding {
	found := Finding{Rule: "I9 writes", Text: "each write of a tag takes effect once, a refused one never"}
	count := map[Effect]int{} // keyed without the request ID
	for _, e := range f.Effects {
		e.Request = ""
		count[e]++
	}
	writes := uniqueWrites(f.Writes)
	since := eventsCompleteSince(f, writes)
	for e, o := range writes {
		if o.Call <= since {
			continue
		}
		found.Judged++
		switch n := count[e]; {
		case n > 1:
			found.violateWith(e.Repo+":"+e.Tag, fmt.Sprintf("one write of %s took effect %d times", shortDigest(e.Digest), n), o)
		case o.Outcome == Done && n == 0:
			found.violateWith(e.Repo+":"+e.Tag, "an acknowledged write of "+shortDigest(e.Digest)+" took no effect", o)
		case o.Outcome == Refused && n > 0:
			found.violateWith(e.Repo+":"+e.Tag, "a refused write of "+shortDigest(e.Digest)+" took effect", o)
		}
	}
	return found
}

// uniqueWrites returns the writes whose digest was written to the same tag only once, keyed by their expected effect.
func uniqueWrites(ops []Operation) map[Effect]*Operation {
	writes := map[Effect]*Operation{}
	for i := range ops {
		if ops[i].Kind != TagPut {
			continue
		}
		for tag := range strings.SplitSeq(ops[i].Key, ",") {
			e, by := Effect{Kind: TagPut, Repo: ops[i].Repo, Tag: tag, Digest: ops[i].Input}, &ops[i]
			if _, again := writes[e]; again {
				by = nil
			}
			writes[e] = by
		}
	}
	maps.DeleteFunc(writes, func(_ Effect, o *Operation) bool { return o == nil })
	return writes
}

// eventsCompleteSince returns the time after which the event log contains every effect, which is when the oldest write in
// the log returned. It returns the maximum duration if the log has no such write, and -1 if the log is complete and not
// empty.
func eventsCompleteSince(f *Facts, writes map[Effect]*Operation) time.Duration {
	if len(f.Effects) > 0 && !f.EffectsTrimmed {
		return -1
	}
	for _, e := range f.Effects {
		e.Request = ""
		if o := writes[e]; o != nil && o.Outcome == Done {
			return o.Return
		}
	}
	return math.MaxInt64
}

// checkRemovedNodes checks I10: a node that is not a member never responds to a write with success.
func checkRemovedNodes(ops []Operation, absences []Absence) Finding {
	found := Finding{Rule: "I10", Text: "a removed node never answers success to a write"}
	for i := range ops {
		o := &ops[i]
		for _, a := range absences {
			if !o.isWrite() || o.Node != a.Node || o.Call <= a.From || a.Until > 0 && o.Call >= a.Until {
				continue
			}
			if o.Status == 0 && o.Outcome == Unknown {
				continue // no response, usually because the node has exited
			}
			found.Judged++
			if o.Outcome == Done {
				found.violateWith(o.Node, fmt.Sprintf("it was removed at %v", a.From), o)
			}
		}
	}
	return found
}

// checkReadsWithoutQuorum checks I13: live nodes serve content by digest without a quorum. The models and the staleness
// check verify that the content is correct.
func checkReadsWithoutQuorum(ops []Operation, losses []Loss) Finding {
	found := Finding{Rule: "I13", Text: "without a quorum every live node serves content by digest"}
	for i := range ops {
		o := &ops[i]
		if o.Class != PullByDigest {
			continue
		}
		for _, l := range losses {
			if o.Call < l.From || o.Return > l.Until || !slices.Contains(l.Live, o.Node) {
				continue
			}
			found.Judged++
			if o.Outcome != Done {
				found.violateWith(o.Node, "it lived, and did not serve: "+o.Error, o)
			}
		}
	}
	return found
}
