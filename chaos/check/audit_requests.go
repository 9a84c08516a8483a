package check

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Ask is a client's request for a change, described in the terms of the audit trail.
type Ask struct {
	// Request is the X-Request-Id that was sent. It is empty for lock calls.
	Request string
	// Action is manifest.push (with or without tags), manifest.delete, tag.delete, blob.push, blob.mount, lock.acquire or
	// lock.release.
	Action, Repository string
	Tags               []string
	// Subject is the name of the lock.
	Digest, Subject string
	// Token is the fencing token of a granted lock, which is the revision of the grant.
	Token        uint64
	Call, Return time.Duration
	Outcome      Outcome
	// Admin marks a call that changes permissions. Only its Action, which can be any, describes the change.
	Admin bool
}

// checkRequests checks I14 by matching audit records with client requests. It also returns the position of the last
// acknowledged change.
func (a *Audit) checkRequests(all []*Change, asks []Ask) (_ Finding, acknowledged Place) {
	r := &replay{
		Finding: Finding{Rule: "I14 clients", Text: "the audit trail has what clients were told was done, and nothing else", Judged: len(asks)},
		tags:    map[[2]string]string{}, tagged: map[[2]string]int{}, lifetimes: map[[2]string][]lifetime{}, repositories: map[string]bool{},
	}
	byRequest, records := map[string]*Ask{}, map[*Ask][]*Change{}
	for i := range asks {
		if asks[i].Request != "" {
			byRequest[asks[i].Request] = &asks[i]
		}
	}
	latest := &Ask{} // the most recently sent request seen in the trail so far
	for _, c := range all {
		ask := byRequest[c.Request]
		if ask == nil {
			deletes := c.Action == "tag.delete" || c.Action == "manifest.delete"
			switch {
			case deletes && c.Repository == a.Retained:
				if !r.apply(c, &Ask{Outcome: Unknown}) {
					r.violatef(c.Repository, "%v does not follow from the records before it", c)
				}
			case c.Revision > a.Configured && !needsNoRequest(c):
				r.violatef(c.Repository, "nobody asked for %v", c)
			}
			continue
		}
		records[ask] = append(records[ask], c)
		if !ask.Admin && !r.apply(c, ask) {
			r.violatef(c.Repository, "%v does not follow from the records before it", c)
		}
		if ask.Outcome == Done {
			if acknowledged = c.Place; ask.Return < latest.Call {
				r.violatef(c.Repository, "%v was answered before request %s was sent, and comes after it", c, latest.Request)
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
			if ask.Outcome == Done && !r.changedNothing(ask) && !ask.mayRepeat(records) {
				r.violatef(ask.Repository, "acknowledged and not recorded: %+v", *ask)
			}
		case ask.Outcome == Refused:
			r.violatef(ask.Repository, "refused and recorded: %v", got)
		case !ask.explains(got):
			r.violatef(ask.Repository, "%+v is recorded as %v", *ask, got)
		}
	}
	checkAuditLocks(&r.Finding, all, asks)
	return r.Finding, acknowledged
}

// needsNoRequest reports whether c needs no matching request ID. This applies to changes made by the cluster or its
// operator, and to locks, which are checked by count.
func needsNoRequest(c *Change) bool {
	noun, _, _ := strings.Cut(c.Action, ".")
	return c.Action == "blob.lose" || c.Action == "retention.run" ||
		slices.Contains([]string{"node", "cluster", "region", "gc", "snapshot", "lock"}, noun)
}

// mayRepeat reports whether a is an admin call whose change may already have been made, by a recorded call with an unknown
// outcome in the minute before it.
func (a *Ask) mayRepeat(records map[*Ask][]*Change) bool {
	if !a.Admin {
		return false
	}
	noun, _, _ := strings.Cut(a.Action, ".") // issuing a robot's secret also revokes the previous one
	for other := range records {
		recent := other.Call < a.Return && a.Call < other.Return+time.Minute
		if recent && other.Outcome == Unknown && strings.HasPrefix(other.Action, noun+".") {
			return true
		}
	}
	return false
}

// explains reports whether records are exactly one complete effect of the request.
func (a *Ask) explains(records []*Change) bool {
	if a.Admin {
		for a.Action == "secret.issue" && len(records) > 1 && records[0].Action == "secret.revoke" { // a rotation
			records = records[1:]
		}
		return len(records) == 1 && records[0].Action == a.Action
	}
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
	// Pushing a manifest that already exists records only its tags.
	return slices.Equal(tags, slices.Sorted(slices.Values(a.Tags))) && (own == 1 || own == 0 && len(tags) > 0)
}

// replay rebuilds the registry's state from audit records. It is needed because clients do not know a tag's previous
// digest, or whether a manifest already existed.
type replay struct {
	Finding
	repositories map[string]bool
	tags         map[[2]string]string     // by repository and tag: the digest
	tagged       map[[2]string]int        // by repository and digest: the number of tags
	lifetimes    map[[2]string][]lifetime // by repository and digest: when the manifest existed
}

// lifetime holds the requests that pushed and deleted a manifest. The deleted field is nil while the manifest exists.
type lifetime struct{ pushed, deleted *Ask }

// apply applies a change and reports whether it was valid in the preceding state.
func (r *replay) apply(c *Change, by *Ask) bool {
	manifest, tag := [2]string{c.Repository, cmp.Or(c.Digest, c.Before)}, [2]string{c.Repository, c.tag()}
	lifetimes, created := r.lifetimes[manifest], r.repositories[c.Repository]
	exists := len(lifetimes) > 0 && lifetimes[len(lifetimes)-1].deleted == nil
	r.repositories[c.Repository] = true
	switch c.Action {
	case "repository.create":
		return !created
	case "manifest.push":
		r.lifetimes[manifest] = append(lifetimes, lifetime{pushed: by})
		return created && !exists && c.Before == ""
	case "manifest.delete":
		if exists {
			lifetimes[len(lifetimes)-1].deleted = by
		}
		return exists && r.tagged[manifest] == 0 && c.Digest == ""
	case "tag.push", "tag.delete":
		before := r.tags[tag]
		r.tags[tag] = c.Digest
		r.tagged[[2]string{c.Repository, before}]--
		r.tagged[[2]string{c.Repository, c.Digest}]++
		return exists && c.Before == before && (c.Digest == "") == (c.Action == "tag.delete")
	}
	return created
}

// changedNothing reports whether a is a push by digest of a manifest that may already have existed during the request.
func (r *replay) changedNothing(a *Ask) bool {
	return a.Action == "manifest.push" && len(a.Tags) == 0 && slices.ContainsFunc(r.lifetimes[[2]string{a.Repository, a.Digest}], func(s lifetime) bool {
		return s.pushed.Call <= a.Return && (s.deleted == nil || s.deleted.Outcome != Done || s.deleted.Return >= a.Call)
	})
}

// checkAuditLocks finds the record of each grant by its token, and compares the number of records for each lock with the
// number of calls. Releases of expired locks, which the cluster makes itself, are ignored.
func checkAuditLocks(f *Finding, all []*Change, asks []Ask) {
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
			f.violatef(a.Subject, "the grant of token %d is not recorded", a.Token)
		}
	}
	for key, t := range tallies {
		if n := len(t.revisions); n < t.asked[Done] || n > t.asked[Done]+t.asked[Unknown] {
			f.violatef(key[1], "%s is recorded %d times, its calls were %v", key[0], n, t.asked)
		}
	}
}
