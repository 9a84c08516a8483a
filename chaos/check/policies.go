package check

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// The kinds of operation that CheckPolicies understands. A list's Output is its tags, separated by spaces.
const (
	// AccessRevoke revokes the grant Key: a secret, a membership or a rule. A revoked Key is never granted again.
	AccessRevoke Kind = "access-revoke"
	// AccessUse is a request that only the grant Key allows. Its Class says what it requests.
	AccessUse Kind = "access-use"
	// ProtectedPut writes the digest Input to the tag Key, which nobody may move or delete.
	ProtectedPut Kind = "protected-put"
	// ProtectedDelete deletes the protected tag Key, or its manifest.
	ProtectedDelete Kind = "protected-delete"
	// ProtectedGet reads the protected tag Key. Output is its digest, or empty for "not found".
	ProtectedGet Kind = "protected-get"
	// QuotaPut pushes an image to the repository Key. A 403 means that the quota denied it.
	QuotaPut Kind = "quota-put"
	// QuotaList lists the repository Key, in which each image has one tag.
	QuotaList Kind = "quota-list"
	// RetainedPut writes the tag Key, which only retention deletes. A tag that retention may delete is written once.
	RetainedPut Kind = "retained-put"
	// RetainedList lists the tags of RetainedPut.
	RetainedList Kind = "retained-list"
	// MirroredPut writes the digest Input to the tag Key at the source of a mirror.
	MirroredPut Kind = "mirrored-put"
	// MirrorGet pulls the tag Key from the mirror's target. Output is its digest. Error is set if the image is incomplete.
	MirrorGet Kind = "mirror-get"
	// MirrorCompare is a MirrorGet after the mirror had time to catch up. Input is the digest at the source. An empty digest
	// means that the tag does not exist on that side.
	MirrorCompare Kind = "mirror-compare"
)

// Policies describes the configuration against which CheckPolicies checks a history.
type Policies struct {
	// Offline is how long a node without a quorum serves pulls by digest (cluster.reads.offline).
	Offline time.Duration
	// QuotaImages is the number of images that fit into each quota.
	QuotaImages int
	// Retention maps the part of a tag before its first dot to the number of newest such tags that retention keeps.
	// Retention must keep all other tags.
	Retention map[string]int
}

// CheckPolicies checks invariants I16 to I20 on the operations of a whole run. A finding counts only the operations that
// show its feature at work, so a quota that was never reached is unobserved.
func CheckPolicies(ops []Operation, p Policies) []Finding {
	ops = slices.Clone(ops)
	slices.SortStableFunc(ops, func(a, b Operation) int { return cmp.Compare(a.Call, b.Call) })
	return []Finding{
		checkRevocations(ops, p.Offline),
		checkProtectedTags(ops),
		checkQuotas(ops, p.QuotaImages),
		checkRetention(ops, p.Retention),
		checkMirrorContent(ops),
		checkMirrorConvergence(ops),
	}
}

// ofKind returns the operations that have one of the kinds.
func ofKind(ops []Operation, kinds ...Kind) (found []*Operation) {
	for i := range ops {
		if slices.Contains(kinds, ops[i].Kind) {
			found = append(found, &ops[i])
		}
	}
	return found
}

// firstSuccesses returns the operation of each key that succeeded first. "Not found" is not a success.
func firstSuccesses(ops []*Operation) map[string]*Operation {
	first := map[string]*Operation{}
	for _, o := range ops {
		if o.Outcome != Done || o.Status == http.StatusNotFound {
			continue
		}
		if other := first[o.Key]; other == nil || o.Return < other.Return {
			first[o.Key] = o
		}
	}
	return first
}

// checkRevocations checks I16: no request succeeds that starts after the revocation of its grant was acknowledged. The
// exception is a pull by digest from a node that has no quorum, says so, and has not applied the revocation.
func checkRevocations(ops []Operation, offline time.Duration) Finding {
	found := Finding{Rule: "I16", Text: "an acknowledged revocation holds on every node"}
	uses := ofKind(ops, AccessUse)
	revoked, worked := firstSuccesses(ofKind(ops, AccessRevoke)), firstSuccesses(uses)
	for _, o := range uses {
		revocation := revoked[o.Key]
		if revocation == nil || o.Call <= revocation.Return || worked[o.Key] == nil {
			continue
		}
		switch {
		case o.Status == http.StatusUnauthorized, o.Status == http.StatusForbidden:
		case o.Outcome != Done:
			continue
		case o.Class != PullByDigest || !o.Stale:
			found.violateWith(o.Key, "a "+o.Class+" succeeded after the revocation", revocation, o)
		case o.Call > revocation.Return+offline:
			found.violateWith(o.Key, fmt.Sprintf("a pull succeeded more than %v after the revocation", offline), revocation, o)
		case includesWrite(ops, o.Revision, revocation):
			found.violateWith(o.Key, "a pull succeeded on a node that had applied the revocation", revocation, o)
		}
		found.Judged++
	}
	return found
}

// includesWrite reports whether the state at a revision certainly includes an acknowledged write. It compares with the
// first linearizable response after the write. The operations must be sorted by their calls.
func includesWrite(ops []Operation, revision uint64, write *Operation) bool {
	next, _ := slices.BinarySearchFunc(ops, write.Return+1, func(o Operation, at time.Duration) int { return cmp.Compare(o.Call, at) })
	for _, o := range ops[next:] {
		if o.Outcome == Done && o.Revision > 0 && !o.Stale {
			return revision >= o.Revision
		}
	}
	return false
}

// checkProtectedTags checks I17: a protected tag has one digest, and exists from its first observation on. It counts the
// denied attempts to move or delete a tag.
func checkProtectedTags(ops []Operation) Finding {
	found := Finding{Rule: "I17", Text: "a protected tag never moves or disappears"}
	created := firstSuccesses(ofKind(ops, ProtectedPut, ProtectedGet))
	for _, o := range ofKind(ops, ProtectedPut, ProtectedGet, ProtectedDelete) {
		first := created[o.Key]
		switch {
		case o.Kind == ProtectedDelete && o.Outcome == Done:
			found.violateWith(o.Key, "the protected tag was deleted", o)
		case first == nil:
		case o.Status == http.StatusForbidden:
			found.Judged++
		case o.Status == http.StatusNotFound:
			if o.Call > first.Return {
				found.violateWith(o.Key, "the protected tag disappeared", first, o)
			}
		case o.Outcome == Done && cmp.Or(o.Output, o.Input) != cmp.Or(first.Output, first.Input):
			found.violateWith(o.Key, "the protected tag moved", first, o)
		}
	}
	return found
}

// checkQuotas checks I18: no list has more images than fit into the quota. It counts the lists of a repository from its
// first denied push on.
func checkQuotas(ops []Operation, limit int) Finding {
	found := Finding{Rule: "I18", Text: "a quota is never exceeded"}
	reached := map[string]bool{}
	for _, o := range ofKind(ops, QuotaPut, QuotaList) {
		if o.Kind == QuotaPut && o.Status == http.StatusForbidden {
			reached[o.Key] = true
		}
		if o.Kind != QuotaList || o.Outcome != Done {
			continue
		}
		if reached[o.Key] {
			found.Judged++
		}
		if images := len(strings.Fields(o.Output)); images > limit {
			found.violateWith(o.Key, fmt.Sprintf("it has %d images, and its quota allows %d", images, limit), o)
		}
	}
	return found
}

// checkRetention checks I19: an acknowledged tag is missing from a list only if the rules select it. It counts the deleted
// tags.
func checkRetention(ops []Operation, keepNewest map[string]int) Finding {
	found := Finding{Rule: "I19", Text: "retention deletes only the tags that its rules select"}
	puts := map[string]*Operation{}
	for _, o := range ofKind(ops, RetainedPut) {
		puts[o.Key] = o
	}
	expected := firstSuccesses(ofKind(ops, RetainedPut))
	for _, list := range ofKind(ops, RetainedList) {
		if list.Outcome != Done {
			continue
		}
		listed := strings.Fields(list.Output)
		for tag, put := range expected {
			if put.Return >= list.Call || slices.Contains(listed, tag) {
				continue
			}
			delete(expected, tag)
			found.Judged++
			group, _, _ := strings.Cut(tag, ".")
			newer := 0
			for _, other := range listed {
				if strings.HasPrefix(other, group+".") && puts[other] != nil && puts[other].end() >= put.Call {
					newer++
				}
			}
			switch keep, selected := keepNewest[group]; {
			case !selected:
				found.violateWith(tag, "the tag was deleted although no rule selects it", put, list)
			case newer < keep:
				found.violateWith(tag, fmt.Sprintf("the tag was deleted although it is among the newest %d", keep), put, list)
			}
		}
	}
	return found
}

// checkMirrorContent checks one half of I20: each tag at the target is a complete image that was pushed to that tag.
func checkMirrorContent(ops []Operation) Finding {
	found := Finding{Rule: "I20 content", Text: "the mirror's target has only complete images that were pushed"}
	pushed := map[[2]string]bool{}
	for _, o := range ofKind(ops, MirroredPut) {
		if o.Outcome != Refused {
			pushed[[2]string{o.Key, o.Input}] = true
		}
	}
	for _, o := range ofKind(ops, MirrorGet, MirrorCompare) {
		if o.Output == "" {
			continue
		}
		found.Judged++
		switch {
		case !pushed[[2]string{o.Key, o.Output}]:
			found.violateWith(o.Key, "the target has an image that the source never accepted for this tag", o)
		case o.Error != "":
			found.violateWith(o.Key, "the target's image is incomplete: "+o.Error, o)
		}
	}
	return found
}

// checkMirrorConvergence checks the other half of I20: in the end, the source and the target have the same tags.
func checkMirrorConvergence(ops []Operation) Finding {
	found := Finding{Rule: "I20 convergence", Text: "the mirror's target converges to the source"}
	for _, o := range ofKind(ops, MirrorCompare) {
		found.Judged++
		if o.Input != o.Output {
			found.violatef(o.Key, "the source has %s, and the target has %s", orNothing(o.Input), orNothing(o.Output))
		}
	}
	return found
}
