package meta

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// freezeCommands are the story commands for freezes and promotions. "promote" is planned and applied. "carry" is a single
// step, without planning.
var freezeCommands = map[string]func(*metav1.Command, args){
	"freeze": func(c *metav1.Command, a args) {
		c.Kind = &metav1.Command_SetFreeze{SetFreeze: &metav1.SetFreeze{Repositories: a.str("repos"), Reason: a.str("why"), Ttl: a.dur("ttl")}}
	},
	"promote": func(c *metav1.Command, a args) {
		steps, err := a.promotion()
		if err != nil {
			a.s.t.Fatal(err)
		}
		c.Kind = steps[0].Kind
	},
	"carry": func(c *metav1.Command, a args) {
		c.Kind = &metav1.Command_PromoteContent{PromoteContent: &metav1.PromoteContent{Repository: a.str("repo"), From: a.str("source"), Manifests: a.digs("manifests")}}
	},
}

func (a args) promotion() (out []*metav1.Command, err error) {
	v := a.s.state.View()
	defer v.Close()
	plan, err := Promotion{a.str("source"), a.dig("digest"), a.str("repo"), a.str("tag"), a.flag("replace"), false}.Plan(v)
	for _, step := range plan.Steps {
		out = append(out, &metav1.Command{Kind: &metav1.Command_PromoteContent{PromoteContent: step}})
	}
	return out, err
}

func (s *storyRunner) tagged(repository, tag string) Digest {
	v := s.state.View()
	defer v.Close()
	return Digest(v.tag(repository, s.tag(tag)).GetDigest())
}

func careLog(t testing.TB) []LogEntry {
	return storyLog(t, `
init version=7
term n=1 keep=1h
push repo=a/x id=u digest=@l size=5
put repo=a/x digest=@m blobs=@l tags=rc
put repo=a/x digest=@s tags=@m.sig
freeze repos=b/** ttl=1h why=audit
freeze repos=** ttl=1h why=move
freeze repos=**
promote source=a/x digest=@m repo=b/x tag=v1
tick by=1h
tidy
promote source=a/x digest=@m repo=b/x tag=v1
`)
}

// This test ensures that a new command cannot overlook freezes (META-15).
func TestEachRepositoryCommandChecksFreezesOrIsExempt(t *testing.T) {
	s := newStoryRunner(t)
	s.must(fmt.Sprintf("init version=%d\nterm n=1\nput repo=a/x digest=@m\nfreeze repos=a/* ttl=1h why=audit", NewestVersion))
	kinds := commandKinds()
	for i := range kinds.Len() {
		kind, c := kinds.Get(i), &metav1.Command{}
		field := kind.Message().Fields().ByName("repository")
		if field == nil {
			continue
		}
		c.ProtoReflect().Mutable(kind).Message().Set(field, protoreflect.ValueOfString("a/x"))
		results, err := s.apply(c)
		if err != nil || (results[0].GetRefusal().GetKind() == metav1.Kind_KIND_FROZEN) == lookupCommand(c).has(ignoresFreeze) {
			t.Errorf("%s needs either changesRepository or ignoresFreeze in its row: %v, %v", kind.Name(), results, err)
		}
	}
}

func TestProjectFreezeLimitDoesNotBindWiderAdmins(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=7\nterm n=1\nrule name=lead who=user:lead role=admin repos=a/** end")
	for i := range maxFreezes + 1 {
		if out := s.runEntry([]string{fmt.Sprintf("freeze repos=a/%d ttl=1h why=w as=user:lead", i)}); strings.HasPrefix(out, "ok") != (i < maxFreezes) {
			t.Fatalf("freeze %d: %s", i, out)
		}
	}
	s.must("freeze repos=a/** ttl=1h why=w\nfreeze repos=a/0 ttl=2h why=w as=user:lead")
}

// The tag gets the digest that was planned, unless it was pushed in the meantime.
func TestLargePromotionWritesItsTagLast(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=7\nterm n=1")
	var children []string
	for i := range cleanupStep + 1 {
		children = append(children, fmt.Sprint("@", i))
		s.accepted(s.command(fmt.Sprint("put repo=a digest=@", i)))
	}
	s.must("put repo=a digest=@index tags=rc children=" + strings.Join(children, ","))
	for meanwhile, want := range map[string]string{"a": "index", "c": "other"} {
		to := strings.Replace(meanwhile, "a", "b", 1)
		_, a := s.parseLine("promote source=a digest=@index tag=rc repo=" + to)
		steps, err := a.promotion()
		if err != nil || len(steps) != 2 {
			t.Fatalf("%d steps, %v", len(steps), err)
		}
		if s.accepted(steps[0]); s.tagged(to, "rc") != "" {
			t.Error("the tag came before its image")
		}
		s.must("put digest=@other tags=rc repo=" + meanwhile)
		if results, err := s.apply(steps[1]); s.tagged(to, "rc") != digestOf(want) {
			t.Errorf("after a push to %s the tag is not @%s: %v, %v", meanwhile, want, results, err)
		}
	}
}

// Cosign's signatures of one image differ only in their annotations.
func TestAPromotionLosesNoSignatureOfTheTarget(t *testing.T) {
	for _, c := range []struct{ source, target, flag, want string }{
		{"ab", "a", "", "ab"}, {"a", "ab", "", "ab"}, {"ab", "ac", "", ""}, {"ab", "ac", "replace", "ab"},
	} {
		s := newStoryRunner(t)
		s.must("init version=7\nterm n=1\nput repo=from digest=@m")
		for repository, signers := range map[string]string{"from": c.source, "to": c.target} {
			var layers []string
			for _, signer := range signers {
				layers = append(layers, fmt.Sprintf(`{"digest":"same","annotations":{"signature":"%c"}}`, signer))
			}
			put := s.command("put tags=@m.sig repo=" + repository + " digest=@" + signers)
			m := put.GetPutManifest()
			m.Body = []byte(`{"layers":[` + strings.Join(layers, ",") + "]}")
			m.Size = int64(len(m.Body))
			s.accepted(put)
		}
		_, a := s.parseLine("promote source=from digest=@m repo=to tag=v " + c.flag)
		steps, err := a.promotion()
		if err == nil {
			s.accepted(steps...)
		}
		if (KindOf(err) == metav1.Kind_KIND_CONFLICT) != (c.want == "") || s.tagged("to", "@m.sig") != digestOf(cmp.Or(c.want, c.target)) {
			t.Errorf("%+v: got %s, %v", c, s.abbreviate(s.tagged("to", "@m.sig").String()), err)
		}
	}
}

func TestWiderAdminsFreezeKeepsProjectFreeze(t *testing.T) {
	for then, want := range map[string]string{"tick by=2h": "frozen", "freeze repos=a/**": "frozen", "freeze repos=a/**\nfreeze repos=a/**": "ok"} {
		s := newStoryRunner(t)
		s.must("init version=7\nterm n=1\nrule name=lead who=user:lead role=admin repos=a/** end")
		s.must("freeze repos=a/** ttl=100h why=audit as=user:lead\nfreeze repos=a/** ttl=1h why=move")
		for line := range strings.SplitSeq(then, "\n") {
			s.runEntry([]string{line})
		}
		if got := s.runEntry([]string{"put repo=a/x digest=@m"}); !strings.HasPrefix(got, want) {
			t.Errorf("after %q: %s", then, got)
		}
	}
}

// Each tag is written right after its manifest, so that webhooks report one push, and is written again if the promotion
// is repeated.
func TestAPromotionWritesTagsAsAPushDoes(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=7\nterm n=1\nput repo=a digest=@m\nput repo=a digest=@s tags=@m.sig")
	s.must("promote source=a digest=@m repo=b tag=v\npromote source=a digest=@m repo=b tag=v")
	v := s.state.View()
	defer v.Close()
	if at := v.tag("b", "v").GetPushed().GetIndex(); at != v.Index() {
		t.Errorf("the tag counts as pushed at %d, and was promoted at %d", at, v.Index())
	}
	events, _, err := v.Events(EndOf(v.Index()-2), 100)
	var got []string
	for _, e := range events {
		got = append(got, ContentAction(e.GetAction()))
	}
	if strings.Join(got, " ") != "repository.create manifest.push tag.push manifest.push tag.push tag.push" {
		t.Errorf("got %v, %v", got, err)
	}
}

//test:no-replay
func TestTagsThatShareTooManyManifestsAreNotMeasured(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=7\nterm n=1")
	pushes := []*metav1.Command{s.command("put repo=a digest=@shared")}
	for i := range 1100 {
		pushes = append(pushes, s.command(fmt.Sprint("put repo=a subject=@shared digest=@r", i)),
			s.command(fmt.Sprintf("put repo=a children=@shared digest=@i%d tags=t%[1]d", i)))
	}
	for some := range slices.Chunk(pushes, 100) {
		s.accepted(some...)
	}
	v := s.state.View()
	defer v.Close()
	for by, want := range map[Grain]metav1.Kind{ByTag: metav1.Kind_KIND_TOO_LARGE, ByRepository: metav1.Kind_KIND_UNSPECIFIED} {
		if _, _, err := (Measurement{Repositories: "a", By: by, Rest: t.Context().Err}).Measure(v); KindOf(err) != want {
			t.Errorf("by %s: %v", by, err)
		}
	}
}
