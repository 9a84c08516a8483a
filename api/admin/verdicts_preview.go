package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// examplesBound is how many of the tags that would not pass a preview names.
	examplesBound = 20
	// examiningTime bounds what one preview spends on signatures. The tags that are left count as pending.
	examiningTime = 30 * time.Second
)

// rehearsal holds the present tags against a policy that is not set.
type rehearsal struct {
	verdicts
	set *metav1.Command
	out *adminv1.SetVerdictPolicyResponse
	now int64
	// examining is the time that went into signatures so far.
	examining time.Duration
}

// run takes a View for each page, so that none is held for long, nor while the store is read.
func (r *rehearsal) run(ctx context.Context) (err error) {
	var patterns []string
	for _, rule := range verdictRules(r.set.GetSetVerdictPolicy().GetPolicy()) {
		patterns = append(patterns, rule.GetRepositories()...)
	}
	takes, rest := func(name string) bool { return policy.Covers(patterns, name) }, r.rest(ctx)
	var at meta.TagCursor
	for done := len(patterns) == 0; !done && err == nil; {
		var unexamined []*adminv1.TagVerdict
		err = r.under(ctx, nil, func(v *meta.View) (err error) {
			done, err = v.WalkTags(&at, "", takes, pageBound, func(repository string, tag meta.TagItem) error {
				line := &adminv1.TagVerdict{Repository: repository, Tag: tag.Name, Digest: meta.Digest(tag.GetDigest()).String()}
				err := r.judge(v, line)
				if slices.ContainsFunc(line.GetRulings(), func(r *adminv1.Ruling) bool { return r.GetKind() != "gate" && r.GetStanding() == pending }) {
					unexamined = append(unexamined, line)
				} else {
					r.tally(line)
				}
				return cmp.Or(err, rest())
			})
			return err
		})
		if err == nil && len(unexamined) > 0 {
			err = r.examine(ctx, unexamined)
		}
	}
	return err
}

// under calls fn with the state after the policy and some verdicts.
func (r *rehearsal) under(ctx context.Context, verdicts []*metav1.Command, fn func(*meta.View) error) error {
	return look(ctx, r.ledger, policy.Everything, func(v sight) error {
		after, err := v.Suppose(append([]*metav1.Command{r.set}, verdicts...)...)
		if err != nil {
			return err
		}
		return fn(after)
	})
}

func (r *rehearsal) judge(v *meta.View, line *adminv1.TagVerdict) error {
	d, _ := meta.ParseDigest(line.GetDigest()) // it was made of one
	rulings, err := v.Rulings(line.GetRepository(), line.GetTag(), d, r.now)
	line.Rulings = rulingsOf(rulings)
	return err
}

// examine judges tags again once their signatures are held against the new signers. What cannot be read stays pending.
func (r *rehearsal) examine(ctx context.Context, lines []*adminv1.TagVerdict) error {
	began, seen := time.Now(), map[[2]string]bool{}
	limited, cancel := context.WithTimeout(ctx, examiningTime-r.examining)
	defer cancel()
	var verdicts []*metav1.Command
	for _, line := range lines {
		image := [2]string{line.GetRepository(), line.GetDigest()}
		if seen[image] || limited.Err() != nil || r.signatures.Examine == nil {
			continue
		}
		seen[image] = true
		d, _ := meta.ParseDigest(line.GetDigest())
		if verdict, err := r.signatures.Examine(limited, line.GetRepository(), d, r.set.GetSetVerdictPolicy().GetPolicy().GetSigners()); err == nil && verdict != nil {
			put := &metav1.PutVerdict{Repository: line.GetRepository(), Digest: d.Bytes(), Verdict: verdict}
			verdicts = append(verdicts, &metav1.Command{Kind: &metav1.Command_PutVerdict{PutVerdict: put}})
		}
	}
	r.examining += time.Since(began)
	return r.under(ctx, verdicts, func(v *meta.View) error {
		for _, line := range lines {
			if err := r.judge(v, line); err != nil {
				return err
			}
			r.tally(line)
		}
		return nil
	})
}

func (r *rehearsal) tally(line *adminv1.TagVerdict) {
	if len(line.GetRulings()) == 0 {
		return
	}
	switch r.out.Tags++; worst(line.GetRulings()) {
	case pending:
		r.out.Pending++
	case unmet:
		if r.out.Unmet++; r.out.GetUnmet() <= examplesBound {
			r.out.Examples = append(r.out.Examples, line)
		}
	}
	if slices.ContainsFunc(line.GetRulings(), func(r *adminv1.Ruling) bool { return r.GetRefusesPulls() && r.GetStanding() == unmet }) {
		r.out.PullsRefused++
	}
}
