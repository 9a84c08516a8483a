package meta

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// What a rename does with each key range.
var (
	// movedRanges get the new name. fullRepository has rows in each.
	movedRanges = []byte{
		rangeRepository, rangeManifest, rangeChild, rangeReferrer, rangePulls, rangeReference, rangeAbsent, rangeGrace, rangeGraced,
		rangeDeparted, rangeTag, rangeTagged, rangeTagsByTime, rangePin, rangeDescription, rangeReadme, rangeVerdict, rangeAttachments,
		rangeHistory, rangeClaim, rangeHeld, rangeHold, rangeAttached, rangeMoved, rangePendingDeletion, rangeFormerTag, rangeRestoredTag,
	}
	// droppedRanges lose their rows with the old name, which are computed again on demand.
	droppedRanges = []byte{rangeWanted, rangeTargetVerdict}
	// keptRanges keep their rows under the old name.
	keptRanges = []byte{
		rangeRename, rangeAlias, rangeFormerNames, rangeTombstone, rangeInheritedTag, rangeRenamedLife, // describe the name itself
		rangeRevokedChild,           // is copied, like a revocation
		rangeLife, rangeVacatedName, // earlier repositories of that name
		rangeDue, rangeUpload, rangeMirrorUpload, rangeScanRequest, // expire
		rangeSeen, rangeMirrorFailure, rangeTicket, rangeDeletedVerdict, // describe other systems
		rangeSighting, rangeUpstreamTag, rangeDescribed, rangeUpstreamListing, // only in caches, which cannot be renamed
	}
	// unaffectedRanges have no repository in their keys.
	unaffectedRanges = []byte{
		rangeAccessSource, rangeAccount, rangeAcme, rangeActivityBackfill, rangeAdoptedStore, rangeAdvisory, rangeAnomalyAlert,
		rangeApplied, rangeAuditRetention, rangeBackup, rangeBlob, rangeChain, rangeCheckpoint, rangeClock, rangeCollection,
		rangeCursor, rangeCycle, rangeDay, rangeDeadLetter, rangeDefect, rangeDelegated, rangeDeliveries, rangeDisabled, rangeEvent,
		rangeExemption, rangeExternalID, rangeFailedBinds, rangeFaulty, rangeFinding, rangeFirstSeen, rangeFreeze, rangeHashRecord,
		rangeJob, rangeJoinToken, rangeLock, rangeManifestBody, rangeMeter, rangeMirror, rangeNamespace, rangeNode, rangeObject,
		rangeOrigin, rangeOriginResult, rangePackageList, rangePartPage, rangePasswordLink, rangePasswordScheme,
		rangePersonalProject, rangePolicy, rangePolicyHistory, rangeProject, rangeProjectPolicy, rangeProjectRetention,
		rangeProjectRetentionState, rangeProjectRules, rangeProjectRun, rangeProjectSecret, rangeProjectSigners, rangeProjectStart,
		rangeProxy, rangePullProfile, rangeQuota, rangeRemote, rangeRemoteUser, rangeReplica, rangeReplicaCopy, rangeReplicaDeletion,
		rangeRegionCopy, rangeRegionStores, rangeSeal, rangeEndedFreeze, rangeProjectProxy,
		rangeRevokedLogin, rangeRevokedRemote,
		rangeRevokedCreator, // has patterns, which apply to a state from before any later rename
		rangeReport, rangeRestoring, rangeRetention, rangeRetentionState, rangeRetiredSecret, rangeRevocation, rangeRun,
		rangeScanners, rangeScrub, rangeScrubFinding, rangeSearchBackfill, rangeSearchTerms, rangeSecret, rangeServed, rangeSession,
		rangeSessionExpiry, rangeSettingSource, rangeShare, rangeStoreRoles, rangeSuperseded, rangeSystem, rangeTicketAttempts,
		rangeTokenExchange, rangeTrimmed, rangeUnverified, rangeUsage, rangeUser, rangeVerdictPolicy, rangeWebhook, rangeWitness,
		rangeCredential, rangeCredentialLogin, rangeCredentialName, rangeNamePeriod,
	}
)

func TestEachKeyRangeDeclaresItsRenameBehavior(t *testing.T) {
	declared := slices.Concat(movedRanges, droppedRanges, keptRanges, unaffectedRanges)
	for _, r := range keyRanges() {
		if n := bytes.Count(declared, []byte{r.prefix}); n != 1 {
			t.Errorf("the key range %q is in %d of the lists in rename_test.go: add it to one. "+
				"If its rows belong to a repository, copy and delete them in rename_rows.go", r.name, n)
		}
	}
}

// accept runs story lines, which must be accepted.
func (s *storyRunner) accept(format string, args ...any) (out string) {
	s.t.Helper()
	for line := range strings.Lines(fmt.Sprintf(format, args...)) {
		line = strings.TrimSpace(line)
		out = s.runEntry([]string{line})
		if !strings.HasPrefix(out, "ok") {
			s.t.Fatalf("%s: %s", line, out)
		}
	}
	return out
}

// renameStep applies the smallest step of the rename of a/old, and reports whether more follow.
func (s *storyRunner) renameStep(to string) bool {
	s.t.Helper()
	return strings.Contains(s.accept(`continue_rename {from: "a/old" repository: %q limit: 1}`, to), "more=true")
}

func (s *storyRunner) finishRename(to string) {
	s.t.Helper()
	for range 1000 {
		if !s.renameStep(to) {
			return
		}
	}
	s.t.Fatal("the rename does not end")
}

func (s *storyRunner) view() *View {
	v := s.state.View()
	s.t.Cleanup(v.Close)
	return v
}

// fullRepository returns a state in which a/old has every kind of content.
func fullRepository(t *testing.T) *storyRunner {
	s := newStoryRunner(t)
	s.accept(`init version=11
		term n=1 sparse keep=200h
		set_verdict_policy {policy {`+twoSigners+`}}
		set_scanners {scanners {name: "s"}}
		protect name=releases repos=a/** tags=v* move=nobody
		push repo=a/old id=u1 digest=@layer size=100
		push repo=a/old id=u2 digest=@loose size=20
		push repo=a/old id=u3 digest=@trashed size=3
		put repo=a/old digest=@platform blobs=@layer,@absent optional=@foreign tags=latest
		put repo=a/old digest=@index children=@platform tags=v1,latest
		put repo=a/old digest=@sbom subject=@index
		open repo=a/old id=m
		put repo=a/old digest=@large blobs=@layer id=m size=70000 at=m/a
		put repo=a/old digest=@child blobs=@trashed
		put repo=a/old digest=@gone children=@child tags=v0
		put repo=a/old digest=@note subject=@gone
		put repo=a/old digest=@orphan subject=@gone
		delete-manifest repo=a/old digest=@gone whole
		delete-manifest repo=a/old digest=@child
		delete-manifest repo=a/old digest=@note
		pulls repo=a/old digest=@index n=3
		pin repo=a/old digest=@large ttl=100h
		set_description {repository: "a/old" description: "text" readme: "more"}
		put_verdict {repository: "a/old" digest: %[1]s verdict {}}
		put_verdict {repository: "a/old" digest: %[1]s verdict {} project: "c"}
		want_examinations {wanted {examination: EXAMINATION_SCAN repository: "a/old" digest: %[1]s}}
		put_report {repository: "a/old" digest: %[1]s scanner: "s" attachments {trusted: true documents {kind: "vex"}}}`,
		quoted(digestOf("platform").Bytes()))
	return s
}

// contentOf returns the rows of a repository in the moved ranges, without its name and without the values that a rename or a
// restore changes.
func contentOf(v *View, name string) map[string]string {
	out := map[string]string{}
	anonymize := strings.NewReplacer(v.life(name).String(), "LIFE", name, "NAME", string(nameKey(nil, rangeMoved, ProjectOf(name))), string(rangeMoved))
	for key, value := range rowsOf(v, movedRanges...) {
		switch key[0] {
		case rangeRepository:
			row := v.repository(name)
			value = fmt.Sprint(row.GetDeleting(), row.GetBytes(), row.GetManifests(), row.GetTags(), row.GetPulls(), row.GetLastPush())
		case rangeManifest, rangeHeld, rangeAttachments, rangeGrace, rangeDeparted:
			value = ""
		}
		if strings.Contains(key, name) {
			out[anonymize.Replace(key)] = "row " + value
		}
	}
	return out
}

// checkComplete checks that name has the content that a/old had before.
func checkComplete(t *testing.T, before, v *View, name string) {
	t.Helper()
	got, want := contentOf(v, name), contentOf(before, "a/old")
	for _, all := range []map[string]string{got, want} {
		for key := range all {
			if got[key] != want[key] {
				t.Fatalf("at %d, %s has %q for %s %q, expected %q", v.Index(), name, got[key], rangeName(key[0]), key, want[key])
			}
		}
	}
}

// checkOnlyIn checks that name has the content and usage that a/old had before, and that other has nothing.
func checkOnlyIn(t *testing.T, before, v *View, name, other string) {
	t.Helper()
	checkComplete(t, before, v, name)
	for key := range rowsOf(v, slices.Concat(movedRanges, droppedRanges, unaffectedRanges)...) {
		if strings.Contains(key, other) {
			t.Fatalf("%s is left in the range %q", other, rangeName(key[0]))
		}
	}
	closed(t, v.EachManifest(func(_ string, d Digest, _ *metav1.Manifest) error {
		if n := lookup[metav1.ManifestBody](&v.rows, digestKey(nil, rangeManifestBody, d)).GetRepositories(); n != 1 {
			return fmt.Errorf("the body of %s has %d references", d, n)
		}
		return nil
	}))
	got, want := usageText(v, ProjectOf(name)), usageText(before, "a")
	if got != want || len(rowsOf(v, rangeUsage, rangeMeter)) != 2 || v.Frozen(name) != nil {
		t.Fatalf("usage %s, expected %s in one project; frozen: %v", got, want, v.Frozen(name))
	}
}

func usageText(v *View, project string) string {
	use, m := v.usage(project), v.meter(project)
	return fmt.Sprint(use.GetBytes(), use.GetManifests(), use.GetTags(), use.GetPulls(), m.GetUsed(), m.GetHeld())
}

// backup returns a store with the state of s.
func (s *storyRunner) backup() *kv.Store {
	store, err := kv.OpenMemory()
	closed(s.t, err)
	s.t.Cleanup(func() { closed(s.t, store.Close()) })
	state, err := Open(store)
	closed(s.t, err)
	_, err = state.Apply(s.log)
	closed(s.t, err)
	closed(s.t, state.Close())
	return store
}

// restoredFrom returns a new cluster that is restored from a backup. newest may be nil.
func (s *storyRunner) restoredFrom(store, newest *kv.Store) *storyRunner {
	state := restored(s.t, store, Restoration{ClusterID: "c2", Epoch: "e2", NodeID: "n2", Configuration: []byte("c"), Newest: newest})
	index, _ := state.Applied()
	return &storyRunner{t: s.t, state: state, index: index, clock: s.clock + restoreTime, names: s.names}
}

func TestRenameCanBeFinishedOrCanceledAfterARestoreToEachStep(t *testing.T) {
	for _, to := range []string{"a/new", "b/new"} {
		s := fullRepository(t)
		before := s.view()
		for _, r := range slices.Concat(movedRanges, droppedRanges) {
			if len(rowsOf(before, r)) == 0 && r != rangeFormerTag && r != rangeRestoredTag { // new in version 12: see TestFormerTagsMoveAndEndWithTheirRepository
				t.Fatalf("fullRepository has no row in the range %q", rangeName(r))
			}
		}
		s.accept(`start_rename {from: "a/old" repository: %q}`, to)
		for more := true; more; more = s.renameStep(to) {
			v := s.view()
			served := v.Access().Resolve("a/old")
			listed, _, _ := v.Repositories("", 10)
			if !slices.Equal(listed, []string{served}) {
				t.Fatalf("at %d, %v are listed, and %s is served", v.Index(), listed, served)
			}
			checkComplete(t, before, v, served)
			if got, want := usageText(v, ProjectOf(served)), usageText(before, "a"); got != want {
				t.Fatalf("at %d, the usage is %s, expected %s", v.Index(), got, want)
			}
			finished := s.restoredFrom(s.backup(), nil)
			finished.finishRename(to)
			checkOnlyIn(t, before, finished.view(), to, "a/old")
			if served == to {
				continue
			}
			canceled := s.restoredFrom(s.backup(), nil)
			canceled.accept(`cancel_rename {from: "a/old"}`)
			canceled.finishRename(to)
			checkOnlyIn(t, before, canceled.view(), "a/old", to)
			if left := rowsOf(canceled.view(), rangeAlias, rangeInheritedTag); len(left) > 0 {
				t.Fatalf("a canceled rename has left %q", left)
			}
		}
		checkOnlyIn(t, before, s.view(), to, "a/old")
	}
}

// Each change has the same result at any step of the copy as before the rename.
func TestRenameKeepsChangesThatArriveDuringTheCopy(t *testing.T) {
	d := quoted(digestOf("index").Bytes())
	for _, change := range []string{
		`pulls repo=a/old digest=@index n=4`,
		`pin repo=a/old digest=@index ttl=400h`,
		`pin repo=a/old digest=@large`,
		`put_verdict {repository: "a/old" digest: ` + d + ` verdict {}}`,
		`put_report {repository: "a/old" digest: ` + d + ` scanner: "s" attachments {trusted: true documents {kind: "vex"}}}`,
		"tidy", // the trash and the pin expire
		"link done\nbegin-cycle\ncondemn blobs=@layer,@loose,@trashed,@large",
	} {
		for steps := 0; ; steps += 2 {
			s := fullRepository(t)
			s.accept(`start_rename {from: "a/old" repository: "b/new"}`)
			for range steps {
				s.renameStep("b/new")
			}
			if s.view().rename("a/old").GetState() != metav1.RenameState_RENAME_STATE_COPYING {
				break
			}
			if change == "tidy" {
				s.clock += 200 * hour
			}
			s.clock += 50 * hour
			s.accept("%s", change)
			before := s.view()
			s.finishRename("b/new")
			checkOnlyIn(t, before, s.view(), "b/new", "a/old")
		}
	}
}

func TestRestoreKeepsATagImmutableThatWasPushedAfterARename(t *testing.T) {
	s := fullRepository(t)
	s.accept(`start_rename {from: "a/old" repository: "b/new"}`)
	s.finishRename("b/new")
	earlier := s.backup()
	s.accept("put repo=b/new digest=@release tags=v2")
	s = s.restoredFrom(earlier, s.backup())
	if out := s.runEntry([]string{"put repo=b/new digest=@other tags=v2"}); !strings.HasPrefix(out, "immutable") {
		t.Errorf("a/old:v2 has got other content: %s", out)
	}
	s.accept("put repo=b/new digest=@release tags=v2")
}

func TestASecretThatIsLimitedToTheOldNameStillPullsIt(t *testing.T) {
	s := fullRepository(t)
	s.accept(`rule name=a who=user:ann,user:bob role=admin repos=a/** end
		rule name=b who=user:ann role=admin repos=b/**
		start_rename {from: "a/old" repository: "b/new"}`)
	s.finishRename("b/new")
	access := s.view().Access()
	for _, c := range []struct {
		user, role, limit, pulled string
		allowed                   bool
	}{
		{"ann", "viewer", "a/old", "a/old", true},
		{"ann", "viewer", "b/new", "a/old", true},
		{"ann", "viewer", "a/old", "b/new", false},
		{"ann", "viewer", "a/other", "a/old", false},
		{"ann", "auditor", "a/old", "a/old", false},
		{"bob", "viewer", "a/old", "a/old", false},
	} {
		rights := access.Rules().For(policy.Identity{Subject: "user:" + c.user}, &metav1.Limit{Role: c.role, Repositories: []string{c.limit}})
		if _, err := access.grant(rights, policy.Access{Repository: c.pulled, Verb: policy.Pull}); (err == nil) != c.allowed {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestAnExternalTokenNeedsTheNewName(t *testing.T) {
	s := fullRepository(t)
	s.accept(`start_rename {from: "a/old" repository: "b/new"}`)
	s.finishRename("b/new")
	pull := policy.Access{Repository: "a/old", Verb: policy.Pull}
	id := policy.Identity{Subject: policy.KindForeign + "ann", Grants: []policy.Access{pull}}
	if denial := fmt.Sprint(s.view().Access().Judge(id, pull)); !strings.Contains(denial, "alias") || strings.Contains(denial, "b/new") {
		t.Errorf("the denial is %s", denial)
	}
	id.Grants = append(id.Grants, policy.Access{Repository: "b/new", Verb: policy.Pull})
	closed(t, s.view().Access().Judge(id, pull))
}

func TestFailoverRevertsTagsAtEachStepOfARename(t *testing.T) {
	s := fullRepository(t)
	arrivals := &Arrivals{Through: s.view().Index()}
	s.accept(`put repo=a/old digest=@late tags=latest,next
		start_rename {from: "a/old" repository: "b/new"}`)
	for more := true; more; more = s.renameStep("b/new") {
		held, err := s.view().HeldTags(arrivals)
		if err != nil || len(held) != 2 || held[0].Repository != s.view().Access().Resolve("a/old") {
			t.Fatalf("at %d, the held tags are %v: %v", s.index, held, err)
		}
		store := s.backup()
		closed(t, RevertTags(store, held))
		site := s.restoredFrom(store, nil)
		site.finishRename("b/new")
		v := site.view()
		reverted := Digest(v.tag("b/new", "latest").GetDigest()) == digestOf("index") && v.tag("b/new", "next") == nil
		if !reverted || v.repository("b/new").GetTags() != 2 || len(contentOf(v, "a/old")) > 0 {
			t.Fatalf("at %d: reverted: %v, %v, left: %q", s.index, reverted, v.repository("b/new"), contentOf(v, "a/old"))
		}
	}
}
