package meta

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// trashCommands are the story commands for history, retention, quotas and pins. "restore" and "empty" use the newest
// former value of tag= or digest=. "revive" is a single restore step, without planning. The Life is the last one of
// repo=, unless life= is given.
var trashCommands = map[string]func(*metav1.Command, args){
	"restore": func(c *metav1.Command, a args) { c.Kind = a.restore()[0].Kind },
	"revive": func(c *metav1.Command, a args) {
		c.Kind = restoreStep(&metav1.RestoreContent{Repository: a.str("repo"), Life: a.life().Created, Manifests: a.digs("manifests")}).Kind
	},
	"restore-repo": func(c *metav1.Command, a args) {
		c.Kind = &metav1.Command_RestoreRepository{RestoreRepository: &metav1.RestoreRepository{Repository: a.str("repo"), Life: a.life().Created, Done: a.flag("done")}}
	},
	"empty": func(c *metav1.Command, a args) { c.Kind = emptying(a.value()).Kind },
	"tidy": func(c *metav1.Command, a args) {
		c.Kind = &metav1.Command_Tidy{Tidy: &metav1.Tidy{Project: a.str("project")}}
	},
	"quota": func(c *metav1.Command, a args) {
		q := &metav1.SetQuota{Project: a.str("project")}
		if !a.flag("gone") {
			q.Quota = &metav1.Quota{Bytes: a.num("bytes"), Tags: a.num("tags"), Held: a.num("held"), Unnamed: a.num("unnamed")}
		}
		c.Kind = &metav1.Command_SetQuota{SetQuota: q}
	},
	"pin": func(c *metav1.Command, a args) {
		c.Kind = &metav1.Command_SetPin{SetPin: &metav1.SetPin{Repository: a.str("repo"), Digest: a.dig("digest").Bytes(), Name: "prod", Ttl: a.dur("ttl"), EndAll: a.flag("all")}}
	},
	"retain": func(c *metav1.Command, a args) {
		v := a.s.state.View()
		defer v.Close()
		rule := &metav1.RetentionRule{
			Name: "old", Repositories: []string{"**"}, Tags: a.list("tags"), KeepNewest: int32(a.num("newest")), KeepPulled: a.dur("pulled"), DeleteAfter: proto.Int64(0),
		}
		c.Kind = &metav1.Command_SetRetention{SetRetention: &metav1.SetRetention{
			Revision: v.retentionState().GetRevision(), Policy: &metav1.RetentionPolicy{Rules: []*metav1.RetentionRule{rule}},
		}}
	},
	"begin-run": func(c *metav1.Command, a args) {
		c.Kind = &metav1.Command_BeginRun{BeginRun: &metav1.BeginRun{Repositories: cmp.Or(a.str("repos"), "**"), Scheduled: a.flag("scheduled"), Planned: a.s.index}}
	},
	"expire-tags": func(c *metav1.Command, a args) {
		c.Kind = &metav1.Command_ExpireTags{ExpireTags: a.s.judged.Commands(a.run())[0]}
	},
	"end-run": func(c *metav1.Command, a args) { c.Kind = &metav1.Command_EndRun{EndRun: &metav1.EndRun{Run: a.run()}} },
}

var trashViews = map[string]func(*View, args) (string, error){
	"history?": func(v *View, a args) (string, error) {
		values, more, err := v.History().Values(a.life(), a.str("tag"), nil, 100)
		return items(values, more, func(one Value) string {
			ending, released := one.Words()
			return fmt.Sprintf("%s %s %s: %s", cmp.Or(one.Tag, "-"), Digest(one.GetDigest()), ending, cmp.Or(released, "until "+time.Duration(one.GetUntil()).String()))
		}), err
	},
	"content?": func(v *View, a args) (string, error) {
		var tags, live, held []string
		add := func(to *[]string, name string) error {
			*to = append(*to, a.s.abbreviate(name))
			slices.Sort(*to)
			return nil
		}
		v.EachTag(func(_, tag string, _ Digest) error { return add(&tags, tag) })
		v.EachManifest(func(_ string, d Digest, _ *metav1.Manifest) error { return add(&live, d.String()) })
		v.History().EachHeld(func(_ Life, d Digest, _ *metav1.HeldManifest) error { return add(&held, d.String()) })
		return fmt.Sprintf("tags=%v live=%v held=%v", tags, live, held), v.err
	},
	"unwritten?": func(v *View, a args) (string, error) {
		return "as it was", v.Unwritten(a.str("repo"), "", "", uint64(a.num("seen")))
	},
	"quota?": func(v *View, a args) (string, error) {
		s, err := v.Quotas().Of(a.str("project"))
		return fmt.Sprintf("used=%d held=%d unnamed=%d counting=%t\n%s", s.Used, s.Held, s.Unnamed, s.Counting, s.Warning()), err
	},
	"plan?": func(v *View, a args) (_ string, err error) {
		a.s.judged, err = judgementOf(v, a.str("repo"))
		return items(a.s.judged.Verdicts, false, func(t *Verdict) string { return fmt.Sprintf("%s remove=%t %s", t.Name, t.Remove, t.Reason) }), err
	},
}

func judgementOf(v *View, repository string) (Judgement, error) {
	r, err := v.Retention()
	if err != nil {
		return Judgement{}, err
	}
	return r.Judge(repository, func() error { return nil })
}

func restoreStep(c *metav1.RestoreContent) *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_RestoreContent{RestoreContent: c}}
}

func emptying(v Value) *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_EmptyTrash{EmptyTrash: &metav1.EmptyTrash{Repository: v.Repository, Values: [][]byte{v.Key}}}}
}

// trash parses "keep=2h windows=repositories:tags:1h,…".
func (a args) trash() *metav1.Trash {
	if !a.flag("keep") {
		return nil
	}
	out := &metav1.Trash{Keep: a.dur("keep"), IsDefault: a.flag("default")}
	for _, w := range a.list("windows") {
		f := strings.Split(w, ":")
		keep, _ := time.ParseDuration(f[2])
		out.Windows = append(out.Windows, &metav1.Window{Repositories: f[0], Tags: f[1], Keep: int64(keep)})
	}
	return out
}

func (a args) life() Life {
	v := a.s.state.View()
	defer v.Close()
	l, _, _ := v.History().Life(args{s: a.s}.identity(), a.str("repo"), Point{})
	return Life{a.str("repo"), cmp.Or(uint64(a.num("life")), l.Created)}
}

func (a args) value() Value {
	v := a.s.state.View()
	defer v.Close()
	values, _, err := v.History().Values(a.life(), cmp.Or(a.s.tag(a.str("tag")), "@"+a.dig("digest").String()), nil, 1)
	if len(values) == 0 {
		a.s.t.Fatalf("no former value of %v: %v", a.m, err)
	}
	return values[0]
}

func (a args) restore() (out []*metav1.Command) {
	v := a.s.state.View()
	defer v.Close()
	steps, err := v.History().Restore(a.value(), Point{Index: uint64(a.num("to"))}, uint64(a.num("seen")))
	if err != nil {
		a.s.t.Fatalf("restore %v: %v", a.m, err)
	}
	for _, step := range steps {
		out = append(out, restoreStep(step))
	}
	return out
}

// run returns the ID of the newest retention run.
func (a args) run() uint64 {
	v := a.s.state.View()
	defer v.Close()
	r, _ := v.Retention()
	all, _ := r.Runs()
	return all[0].GetBegun().GetIndex()
}
