package harborconvert

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	"github.com/pontoon-registry/pontoon/cmd/retentionfile"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// inactiveRule names the rule that keeps all tags of a project. Omitting the schedule would not suffice, because the registry-wide
// schedule would run the project's rules.
const inactiveRule = "harbor-inactive"

// retentionPolicy is a project's policy in both forms.
type retentionPolicy struct {
	converted *metav1.RetentionPolicy
	// original maps the name of a converted keep rule to Harbor's rule.
	original map[string]harbor.Rule
}

// readRetention returns the zero value if the project has no policy that can be converted.
func (p *part) readRetention(ctx context.Context) (retentionPolicy, error) {
	body, err := p.Retention(ctx, p.project)
	// Harbor responds with 500 if a project still refers to a deleted policy: https://github.com/goharbor/harbor/issues/21783.
	if failed, ok := errors.AsType[*remote.Error](err); ok && failed.Status == http.StatusInternalServerError {
		p.note(invalidRetention, p.project.Name+": Harbor cannot read the policy, which may have been deleted")
		return retentionPolicy{}, nil
	}
	if err != nil || body == nil {
		return retentionPolicy{}, err
	}
	var parsed struct{ Rules []harbor.Rule }
	file, err := retentionfile.Parse("policy", body, p.project.Name)
	if err := cmp.Or(err, json.Unmarshal(body, &parsed)); err != nil {
		reason := err.Error()
		if problems, ok := errors.AsType[*config.Error](err); ok {
			reason = problems.Problems[0].Key + ": " + problems.Problems[0].Text
		}
		p.note(invalidRetention, p.project.Name+": "+reason)
		return retentionPolicy{}, nil
	}
	r := retentionPolicy{file.Policy, map[string]harbor.Rule{}}
	for i, rule := range parsed.Rules {
		name := fmt.Sprintf("harbor.%s.%d", p.project.Name, i+1)
		r.original[name] = rule
		if rule.Disabled {
			p.note(disabled, "retention rule "+name)
		}
	}
	return r, nil
}

func retentionObject(rule *metav1.RetentionRule) *adminv1.Object {
	spec := &adminv1.RetentionRuleSpec{Rule: rule}
	return &adminv1.Object{Name: retention.FullName(rule), Spec: &adminv1.Object_RetentionRule{RetentionRule: spec}}
}

func (p *part) convertRetention(ctx context.Context, repositories []harbor.Repository, protections []*metav1.Protection) error {
	r, err := p.readRetention(ctx)
	if len(r.converted.GetRules()) == 0 {
		return err
	}
	for _, rule := range r.converted.GetRules() {
		p.settings = append(p.settings, retentionObject(rule))
	}
	if schedule := r.converted.GetSchedule(); schedule != "" {
		spec := &adminv1.Object_RetentionSchedule{RetentionSchedule: &adminv1.RetentionScheduleSpec{Schedule: schedule}}
		p.settings = append(p.settings, &adminv1.Object{Name: p.project.Name, Spec: spec})
	} else {
		p.note(unscheduledRetention, p.project.Name)
	}
	p.inactive = append(p.inactive, retentionObject(&metav1.RetentionRule{
		Name: inactiveRule, Repositories: []string{policy.ProjectPattern(p.project.Name)}, Tags: []string{"*"}, KeepAlways: true,
	}))
	p.note(inactiveRetention, p.project.Name)
	if slices.ContainsFunc(r.converted.GetRules(), retention.AsksPulls) {
		p.note(pullRetention, p.project.Name)
	}
	for _, repository := range repositories {
		if len(retention.For(r.converted, repository.Name)) == 0 {
			continue
		}
		artifacts, err := p.Artifacts(ctx, repository.Name)
		if err != nil && !errors.Is(err, remote.ErrNotFound) { // it may have just been deleted
			return err
		}
		for _, tag := range r.lostTags(repository.Name, artifacts, p.now) {
			if !isProtected(protections, repository.Name, tag) {
				p.note(lostTags, repository.Name+":"+tag)
			}
		}
	}
	return nil
}

func isProtected(protections []*metav1.Protection, repository, tag string) bool {
	return slices.ContainsFunc(protections, func(p *metav1.Protection) bool {
		return policy.Covers(p.GetRepositories(), repository) &&
			policy.MatchesTag(p.GetTags(), tag) && !policy.MatchesTag(p.GetExceptTags(), tag)
	})
}

// lostTags returns the tags that Harbor would keep now, and that Pontoon would delete right after their import: with Harbor's order
// of pushes and pulls.
func (r retentionPolicy) lostTags(repository string, artifacts []harbor.Artifact, now time.Time) (lost []string) {
	rules, kept := retention.For(r.converted, repository), map[string]bool{}
	for _, rule := range rules {
		if original, ok := r.original[rule.GetName()]; ok {
			for _, c := range retainedByHarbor(original, rule, artifacts, now) {
				kept[c.digest] = true
			}
		}
	}
	var tags []*retention.Tag
	for _, a := range artifacts {
		pulled := int64(retention.Never)
		if last := lastPull(a); last > 0 {
			pulled = time.UnixMilli(last).UnixNano()
		}
		for _, tag := range a.Tags {
			kept[a.Digest] = kept[a.Digest] || tag.Immutable
			if meta.SubjectOfTag(tag.Name) == "" {
				tags = append(tags, &retention.Tag{
					Name: tag.Name, Image: a.Digest, Type: a.Type,
					Pushed: now.UnixNano(), Origin: tag.Pushed.UnixNano(), Pulled: pulled, PulledWall: pulled,
				})
			}
		}
	}
	retention.Judge(rules, tags, now.UnixNano(), func() {})
	for _, tag := range tags {
		if tag.Remove && kept[tag.Image] {
			lost = append(lost, tag.Name)
		}
	}
	return lost
}

// lastPull returns the time of the last pull of an artifact or one of its tags, in Unix milliseconds. It is negative if there was none.
func lastPull(a harbor.Artifact) int64 {
	last := a.Pulled.UnixMilli()
	for _, tag := range a.Tags {
		last = max(last, tag.Pulled.UnixMilli())
	}
	return last
}

// candidate is an artifact with the time by which a rule of Harbor ranks it, in Unix milliseconds.
type candidate struct {
	digest string
	time   int64
}

// retainedByHarbor evaluates a rule as Harbor's src/pkg/retention/policy/rule does. converted supplies the tag patterns.
func retainedByHarbor(rule harbor.Rule, converted *metav1.RetentionRule, artifacts []harbor.Artifact, now time.Time) []candidate {
	var all []candidate
	untagged := selectsUntagged(rule.Tags[0])
	for _, a := range artifacts {
		selected := len(a.Tags) == 0 && untagged
		pushed, pulled := a.Pushed.UnixMilli(), lastPull(a)
		for _, tag := range a.Tags {
			selected = selected || retention.Names(converted, tag.Name)
			pushed = max(pushed, tag.Pushed.UnixMilli())
		}
		switch {
		case !selected:
		case rule.Template == "latestPulledN", rule.Template == "nDaysSinceLastPull":
			all = append(all, candidate{a.Digest, pulled})
		case rule.Template == "latestActiveK":
			all = append(all, candidate{a.Digest, max(pushed, pulled)})
		default:
			all = append(all, candidate{a.Digest, pushed})
		}
	}
	n, _ := strconv.Atoi(strings.Trim(string(rule.Params[rule.Template]), `"`)) // the conversion has validated it
	switch {
	case converted.GetKeepAlways():
		return all
	case converted.GetCountImages():
		slices.SortStableFunc(all, func(a, b candidate) int { return cmp.Compare(b.time, a.time) })
		return all[:min(n, len(all))]
	}
	return slices.DeleteFunc(all, func(c candidate) bool { return c.time < now.AddDate(0, 0, -n).UnixMilli() })
}

func selectsUntagged(s harbor.Selector) bool {
	var extras struct{ Untagged bool }
	if json.Unmarshal([]byte(s.Extras), &extras) != nil {
		return true
	}
	return extras.Untagged != (s.Decoration == "excludes")
}
