package adopt

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func emptyIdentity() policy.Identity { return policy.Identity{} }

func (s *fixture) applyPolicy() {
	s.do(`apply_policy {end_initial: true sections: ["rules", "protect"] policy {
		rules {name: "ann" who: "user:ann" role: "admin" repositories: "**"}
		rules {name: "ben" who: "user:ben" role: "admin" repositories: "team/**"}
		protections {name: "releases" repositories: "**" tags: "v*" move: "nobody" delete: "nobody"}}}`)
}

// wait advances the cluster's clock.
func (s *fixture) wait(d int64) {
	s.ahead.Add(d)
	s.do(`tidy {}`)
}

func TestImportRequiresGlobalAdmin(t *testing.T) {
	s := newFixture(t)
	s.applyPolicy()
	s.image(app, "v1", "1")
	s.by.Actor = &metav1.Actor{Subject: "user:ann"}
	s.pass("", "manifests: 1 blobs: 2 new_tags: 1")
	_, err := s.solo.Propose(t.Context(), &metav1.Command{
		Envelope: &metav1.Envelope{Actor: &metav1.Actor{Subject: "user:ben"}},
		Kind:     &metav1.Command_AdoptContent{AdoptContent: &metav1.AdoptContent{Store: "old", Repository: app}},
	})
	if meta.KindOf(err) != metav1.Kind_KIND_DENIED {
		t.Errorf("the admin of the project: got %v", err)
	}
}

func TestImportRespectsProtectionsFreezesAndProxies(t *testing.T) {
	s := newFixture(t)
	s.applyPolicy()
	v1, v2 := s.image(app, "v1", "1"), s.image(app, "v2", "2")
	s.pass("", "manifests: 2 blobs: 3 new_tags: 2")
	v3 := s.image(app, "v3", "3")
	s.put(app, "v1", v3)
	s.untag(app, "v2")
	s.image("cold/app", "v1", "1")
	s.do(`set_freeze {repositories: "cold/**" reason: "audit" ttl: %d}`, units.Day)
	s.image("hub/app", "v1", "1")
	s.do(`put_remote {remote {name: "hub" url: "https://hub.example"}}`)
	s.do(`set_proxy {proxy {repositories: "hub/**" remote: "hub" allow: "**"}}`)
	for _, request := range []string{"dry_run: true", ""} {
		s.pass(request, "manifests: 1 blobs: 1 new_tags: 1 failed_tags: 2 failed_repositories: 2", "refused hub/app|pull-through cache",
			"refused team/app v1|releases", "refused team/app v2|releases", "refused cold/app|frozen")
	}
	s.expectTags(app, map[string]string{"v1": v1, "v2": v2, "v3": v3})
	s.expectTags("cold/app", nil)
}

func TestImportEnforcesQuotasAndDryRunWarns(t *testing.T) {
	s := newFixture(t)
	want := map[string]string{"a": s.image(app, "a", "1")}
	b, c := s.image(app, "b", "2"), s.image(app, "c", "3")
	s.do(`set_quota {project: "team" quota {tags: 1}}`)
	if got := s.pass("dry_run: true", "manifests: 3 blobs: 4 new_tags: 3").GetWarnings(); !strings.Contains(fmt.Sprint(got), "3 tags, which exceeds its quota") {
		t.Errorf("got %q", got)
	}
	s.pass("", "manifests: 3 blobs: 4 new_tags: 1 failed_repositories: 1", "refused team/app|quota of project team")
	s.expectTags(app, want)
	s.do(`set_quota {project: "team"}`)
	s.pass("", "new_tags: 2 unchanged_tags: 1")
	want["b"], want["c"] = b, c
	s.expectTags(app, want)
}

// expiredTags returns the tags that a retention rule would remove now.
func (s *fixture) expiredTags(rule string) (tags []string) {
	s.view(func(v *meta.View) {
		r, err := v.Retention()
		must(s.t, err)
		r.Policy = &metav1.RetentionPolicy{}
		must(s.t, prototext.Unmarshal([]byte(`rules {name: "r" repositories: "**" tags: "*" `+rule+`}`), r.Policy))
		j, err := r.Judge(app, func() error { return nil })
		must(s.t, err)
		for _, verdict := range j.Verdicts {
			if verdict.Remove {
				tags = append(tags, verdict.Name)
			}
		}
	})
	return tags
}

func TestImportedContentIsNotExpiredImmediately(t *testing.T) {
	s := newFixture(t)
	s.Untagged = true
	s.push(app, "here", "pushed before the adoption")
	for _, tag := range []string{"z-oldest", "m-older", "a-old"} {
		s.image(app, tag, tag)
	}
	untagged := s.image(app, "", "pulled by its digest")
	s.wait(units.Hour)
	if got := s.pass("", "manifests: 4 blobs: 5 new_tags: 3").GetWarnings(); !strings.Contains(fmt.Sprint(got), "gc.untagged is on") {
		t.Errorf("got %q", got)
	}
	month := fmt.Sprint("delete_after: ", 30*units.Day)
	for _, step := range []struct {
		wait     int64
		rule     string
		want     []string
		untagged int
	}{
		{units.Day, "keep_newest: 2 delete_after: 0", nil, 0},
		{meta.AdoptedStay, "keep_newest: 2 delete_after: 0", []string{"m-older", "z-oldest"}, 1},
		{0, "keep_last_pulled: 2 delete_after: 0", nil, 1},
		{0, month, nil, 1},
		{30 * units.Day, month, []string{"a-old", "here", "m-older", "z-oldest"}, 1},
	} {
		s.wait(step.wait)
		if got := s.expiredTags(step.rule); !slices.Equal(got, step.want) {
			t.Errorf("%s after %s: got %q, expected %q", step.rule, units.Duration(s.ahead.Load()), got, step.want)
		}
		s.view(func(v *meta.View) {
			rows, _, _, _, err := v.Untagged(meta.UntaggedCursor{}, 10, 100)
			if err != nil || len(rows) != step.untagged || len(rows) > 0 && rows[0].Digest != digestOfText(untagged) {
				t.Errorf("untagged after %s: got %v, %v", units.Duration(s.ahead.Load()), rows, err)
			}
		})
	}
}

// upload commits a layer as a push does.
func (s *fixture) upload(repository, content string) {
	id := digestOfText(repository + content).String()[7:39]
	opened := s.do(`open_upload {repository: %q id: %q algorithm: 1 store: "main"}`, repository, id)
	s.do(`commit_upload {repository: %q id: %q revision: %d digest: %+q size: %d key: "solo/%[2]s/a"}`,
		repository, id, opened.GetUpload().GetRevision(), digestOfText(content).Bytes(), len(content))
}

func TestUnverifiedLayerDoesNotReplacePushedLayer(t *testing.T) {
	s := newFixture(t)
	for _, content := range []string{"before", "after", "short", "found"} {
		s.image(app, content, content)
		s.write(dataKey(digestOfText(content)), strings.ToUpper(content))
	}
	s.write(dataKey(digestOfText("short")), "s")
	s.upload("other/app", "before")
	_, err := s.try("")
	must(t, err)
	s.upload("other/app", "after")
	s.upload("other/app", "short")
	for _, content := range []string{"before", "after", "short"} {
		if b := s.layer("other/app", content); b.GetStore() != "main" {
			t.Errorf("%s is read from %v", content, b)
		}
	}
	s.do(`note_verified {store: "old" blobs {digest: %+q fault: BLOB_FAULT_WRONG}}`, digestOfText("found").Bytes())
	again := s.image(app, "", "found", doc{"annotations": doc{"a": "b"}})
	s.pass("", "manifests: 1 new_tags: 1 unchanged_tags: 3 failed_manifests: 1", manifestNote(noteDamaged, again, "missing or corrupt"))
	if b := s.layer(app, "found"); b != nil {
		t.Errorf("what was found wrong is served again: %v", b)
	}
}

func TestRestoredLostLayerIsServedAgain(t *testing.T) {
	s := newFixture(t)
	s.image(app, "a", "back")
	s.image(app, "b", "half")
	s.pass("", "manifests: 2 blobs: 3 new_tags: 2")
	for _, content := range []string{"back", "half"} {
		s.remove(dataKey(digestOfText(content)))
		s.do(`mark_lost {digest: %+q store: "old" key: %q}`, digestOfText(content).Bytes(), dataKey(digestOfText(content)))
	}
	s.pass("", "unchanged_tags: 2")
	s.write(dataKey(digestOfText("back")), "back")
	s.write(dataKey(digestOfText("half")), "ha")
	s.pass("dry_run: true", "unchanged_tags: 2 regained_blobs: 1")
	s.pass("", "unchanged_tags: 2 regained_blobs: 1")
	if s.layer(app, "back") == nil || s.layer(app, "half") != nil {
		t.Errorf("got %v and %v", s.layer(app, "back"), s.layer(app, "half"))
	}
}

func TestDecommissioningClearsImportStateAndRejectsPasses(t *testing.T) {
	s := newFixture(t)
	v1 := s.image(app, "", "1")
	for i := range 450 {
		s.write(tagKey(app, fmt.Sprint(i)), digestOfText(v1).String())
	}
	s.pass("", "manifests: 1 blobs: 2 new_tags: 450")
	s.do(`decide_store {name: "old" verdict: STORE_VERDICT_GIVE_UP}`)
	for range 3 {
		s.do(`tidy {}`)
	}
	s.view(func(v *meta.View) {
		if names, err := v.Seen("old").Repositories("", 10); len(names) > 0 || err != nil {
			t.Errorf("got %q, %v", names, err)
		}
	})
	for _, request := range []string{"dry_run: true", ""} {
		if _, err := s.try(request); err == nil || !strings.Contains(err.Error(), "decommissioned") {
			t.Errorf("got %v", err)
		}
	}
}

func TestPassThrottlesDuringConcurrentWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, others := range []bool{false, true} {
			s, commands, began := newFixture(t), 0, time.Now()
			v1 := s.image(app, "", "1")
			for i := range 4 * batchWork {
				s.put(app, fmt.Sprint("v", i), v1)
			}
			s.beforePropose = func(*metav1.Command) error {
				time.Sleep(time.Millisecond)
				if commands++; others {
					s.push("other/app", "latest", "pushed")
				}
				return nil
			}
			s.pass("", fmt.Sprint("manifests: 1 blobs: 2 new_tags: ", 4*batchWork))
			if rested := time.Since(began) > time.Duration(commands)*time.Millisecond; rested != others || commands > 8 != others {
				t.Errorf("others write: %v; it made %d commands in %v", others, commands, time.Since(began))
			}
		}
	})
}
