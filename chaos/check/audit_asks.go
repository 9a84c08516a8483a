package check

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Ask is a request for a change, in the words of the audit trail.
type Ask struct {
	// Request is the X-Request-Id that was sent. Calls for locks have none.
	Request string
	// Action is manifest.push, with or without tags, manifest.delete, tag.delete, blob.push, blob.mount, lock.acquire or lock.release.
	Action, Repository string
	Tags               []string
	// Subject is the lock.
	Digest, Subject string
	// Token is that of a lock that was granted: the revision of the grant.
	Token        uint64
	Call, Return time.Duration
	Outcome      Outcome
}

// changesWereAsked is I14 by what clients saw. It also answers the place of the last change that was acknowledged.
func changesWereAsked(all []*Change, asks []Ask) (_ Finding, acknowledged Place) {
	r := &replay{
		Finding: Finding{Rule: "I14 clients", Text: "the audit trail has what clients were told was done, and nothing else", Judged: len(asks)},
		tags:    map[[2]string]string{}, tagged: map[[2]string]int{}, stays: map[[2]string][]stay{}, repositories: map[string]bool{},
	}
	byRequest, records := map[string]*Ask{}, map[*Ask][]*Change{}
	for i := range asks {
		if asks[i].Request != "" {
			byRequest[asks[i].Request] = &asks[i]
		}
	}
	latest := &Ask{} // by its call, of those that the trail had so far
	for _, c := range all {
		ask := byRequest[c.Request]
		if ask == nil {
			if !needsNoRequest(c) {
				r.broken(c.Repository, "nobody asked for %v", c)
			}
			continue
		}
		records[ask] = append(records[ask], c)
		if !r.apply(c, ask) {
			r.broken(c.Repository, "%v does not follow from the records before it", c)
		}
		if ask.Outcome == Done {
			if acknowledged = c.Place; ask.Return < latest.Call {
				r.broken(c.Repository, "%v was answered before request %s was sent, and comes after it", c, latest.Request)
			}
		}
		if ask.Call > latest.Call {
			latest = ask
		}
	}
	for i := range asks {
		switch ask, got := &asks[i], records[&asks[i]]; {
		case ask.Request == "":
		case len(got) == 0:
			if ask.Outcome == Done && !r.changedNothing(ask) {
				r.broken(ask.Repository, "acknowledged and not recorded: %+v", *ask)
			}
		case ask.Outcome == Refused:
			r.broken(ask.Repository, "refused and recorded: %v", got)
		case !ask.explains(got):
			r.broken(ask.Repository, "%+v is recorded as %v", *ask, got)
		}
	}
	locksWereAsked(&r.Finding, all, asks)
	return r.Finding, acknowledged
}

// needsNoRequest is what the cluster and its operator do in a run, and locks, which are counted.
func needsNoRequest(c *Change) bool {
	noun, _, _ := strings.Cut(c.Action, ".")
	return c.Action == "blob.lose" || slices.Contains([]string{"node", "cluster", "gc", "snapshot", "lock"}, noun)
}

// explains says whether these records are one whole effect of the request.
func (a *Ask) explains(records []*Change) bool {
	var tags []string
	own := 0
	for _, c := range records {
		if c.Revision != records[0].Revision || c.Repository != a.Repository || c.Outcome != "accepted" {
			return false
		}
		switch {
		case c.Action == "repository.create":
		case a.Digest != "" && cmp.Or(c.Digest, c.Before) != a.Digest:
			return false
		case c.Action == a.Action:
			own++
			tags = append(tags, c.Tags...)
		case c.Action == "tag.push" && a.Action == "manifest.push":
			tags = append(tags, c.Tags...)
		case c.Action != "tag.delete" || a.Action != "manifest.delete":
			return false
		}
	}
	slices.Sort(tags)
	// A manifest that is there only gets its tags.
	return slices.Equal(tags, slices.Sorted(slices.Values(a.Tags))) && (own == 1 || own == 0 && len(tags) > 0)
}

// replay is the registry as the records so far tell it: no client knows what a tag named before, or whether a manifest was there.
type replay struct {
	Finding
	repositories map[string]bool
	tags         map[[2]string]string // repository and tag → digest
	tagged       map[[2]string]int    // repository and digest → how many tags
	stays        map[[2]string][]stay // the same → when it was there
}

// stay is a manifest between two requests; deleted is nil while it is there.
type stay struct{ pushed, deleted *Ask }

// apply says whether the change was possible.
func (r *replay) apply(c *Change, by *Ask) bool {
	manifest, tag := [2]string{c.Repository, cmp.Or(c.Digest, c.Before)}, [2]string{c.Repository, c.tag()}
	stays, created := r.stays[manifest], r.repositories[c.Repository]
	there := len(stays) > 0 && stays[len(stays)-1].deleted == nil
	r.repositories[c.Repository] = true
	switch c.Action {
	case "repository.create":
		return !created
	case "manifest.push":
		r.stays[manifest] = append(stays, stay{pushed: by})
		return created && !there && c.Before == ""
	case "manifest.delete":
		if there {
			stays[len(stays)-1].deleted = by
		}
		return there && r.tagged[manifest] == 0 && c.Digest == ""
	case "tag.push", "tag.delete":
		before := r.tags[tag]
		r.tags[tag] = c.Digest
		r.tagged[[2]string{c.Repository, before}]--
		r.tagged[[2]string{c.Repository, c.Digest}]++
		return there && c.Before == before && (c.Digest == "") == (c.Action == "tag.delete")
	}
	return created
}

// changedNothing says whether this is a push by digest of a manifest that may have been there meanwhile.
func (r *replay) changedNothing(a *Ask) bool {
	return a.Action == "manifest.push" && len(a.Tags) == 0 && slices.ContainsFunc(r.stays[[2]string{a.Repository, a.Digest}], func(s stay) bool {
		return s.pushed.Call <= a.Return && (s.deleted == nil || s.deleted.Outcome != Done || s.deleted.Return >= a.Call)
	})
}

// locksWereAsked finds each grant by its token, and counts the records of each lock. Those that run out are released by the cluster.
func locksWereAsked(f *Finding, all []*Change, asks []Ask) {
	type tally struct {
		revisions []uint64
		asked     map[Outcome]int
	}
	tallies := map[[2]string]*tally{}
	of := func(action, lock string) *tally {
		key := [2]string{action, lock}
		if tallies[key] == nil {
			tallies[key] = &tally{asked: map[Outcome]int{}}
		}
		return tallies[key]
	}
	for _, c := range all {
		if strings.HasPrefix(c.Action, "lock.") && c.Method != "system" {
			t := of(c.Action, c.Subject)
			t.revisions = append(t.revisions, c.Revision)
		}
	}
	for _, a := range asks {
		if !strings.HasPrefix(a.Action, "lock.") {
			continue
		}
		t := of(a.Action, a.Subject)
		if t.asked[a.Outcome]++; a.Token != 0 && !slices.Contains(t.revisions, a.Token) {
			f.broken(a.Subject, "the grant of token %d is not recorded", a.Token)
		}
	}
	for key, t := range tallies {
		if n := len(t.revisions); n < t.asked[Done] || n > t.asked[Done]+t.asked[Unknown] {
			f.broken(key[1], "%s is recorded %d times, its calls were %v", key[0], n, t.asked)
		}
	}
}
