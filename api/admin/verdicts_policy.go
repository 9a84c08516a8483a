package admin

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Signatures is how signatures are verified: cluster/signature. It judges no caller.
type Signatures struct {
	// Check says why no signature could be held against a signer.
	Check func(*metav1.Signer) error
	// Examine holds the signatures of an image against signers, and writes nothing. Nil: a preview goes by the verdicts that there are.
	Examine func(ctx context.Context, repository string, d meta.Digest, signers []*metav1.Signer) (*metav1.Verdict, error)
}

func (s verdicts) GetVerdictPolicy(ctx context.Context, _ *adminv1.GetVerdictPolicyRequest) (*adminv1.GetVerdictPolicyResponse, error) {
	out := &adminv1.GetVerdictPolicyResponse{}
	return out, look(ctx, s.ledger, policy.Everything, func(v sight) error {
		out.Policy = v.VerdictPolicy()
		return nil
	})
}

func (s verdicts) SetVerdictPolicy(ctx context.Context, req *adminv1.SetVerdictPolicyRequest) (*adminv1.SetVerdictPolicyResponse, error) {
	p, out := req.GetPolicy(), &adminv1.SetVerdictPolicyResponse{}
	if p == nil {
		return nil, invalid(metav1.Noun_NOUN_VERDICT, "policy: is missing; one that asks for nothing is {}")
	}
	c := &metav1.Command{Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: &metav1.SetVerdictPolicy{Revision: req.GetRevision(), Policy: p}}}
	var result *metav1.Result
	err := look(ctx, s.ledger, policy.Everything, func(v sight) (err error) {
		if result, err = v.try(ctx, c); err != nil {
			return err
		}
		for _, signer := range p.GetSigners() {
			if err := s.signatures.Check(signer); err != nil {
				return invalid(metav1.Noun_NOUN_VERDICT, "signer %s: %v", signer.GetName(), err)
			}
		}
		out.Warnings, err = policyWarnings(v.View, p)
		return err
	})
	switch {
	case err != nil:
	case req.GetPreview():
		err = (&rehearsal{verdicts: s, set: c, out: out, now: time.Now().UnixNano()}).run(ctx)
	default:
		result, err = cause(ctx, s.ledger, c)
	}
	out.Revision = req.GetRevision() + uint64(result.GetCount().GetRows())
	return out, err
}

// verdictRule is a requirement or a gate.
type verdictRule interface {
	GetName() string
	GetRepositories() []string
	GetTags() []string
}

func verdictRules(p *metav1.VerdictPolicy) (all []verdictRule) {
	for _, r := range p.GetRequirements() {
		all = append(all, r)
	}
	for _, g := range p.GetGates() {
		all = append(all, g)
	}
	return all
}

// policyWarnings are about rules that would let everything pass.
func policyWarnings(v *meta.View, p *metav1.VerdictPolicy) ([]string, error) {
	out, err := v.Unwatched(p)
	for i, gate := range out {
		out[i] = unwatched(gate)
	}
	for _, r := range verdictRules(p) {
		for _, pattern := range r.GetRepositories() {
			switch there, unread := v.Matches(pattern); {
			case unread != nil:
				return nil, unread
			case there, pattern == policy.Everything:
			case selection(pattern).name() != "" && meta.KindOf(selection(pattern).meantAsProject(v)) == metav1.Kind_KIND_UNKNOWN:
				out = append(out, fmt.Sprintf("rule %s: %v", r.GetName(), selection(pattern).unknown()))
			default:
				out = append(out, fmt.Sprintf("rule %s: no repository matches %s yet; names have no host in front", r.GetName(), pattern))
			}
		}
		for _, pattern := range r.GetTags() {
			if before, _, dotted := strings.Cut(pattern, ".*"); dotted && strings.TrimRight(before, "0123456789*") == before { // v1.* is meant so
				out = append(out, fmt.Sprintf("rule %s: %s is no regular expression: its dot is a dot, and * stands for any characters", r.GetName(), pattern))
			}
		}
	}
	return out, err
}

func unwatched(gate string) string {
	return fmt.Sprintf("gate %s names repositories that no scanner is for, and lets all images there pass: add one to the settings", gate)
}

// verdictAdvice says where gates are blind.
func verdictAdvice(v *meta.View) (out []string, err error) {
	gates, unread := v.Unwatched(v.VerdictPolicy())
	for _, gate := range gates[:min(len(gates), namedBound)] {
		out = append(out, unwatched(gate))
	}
	scanners, err := v.Scanners()
	for _, s := range scanners {
		switch made := time.Unix(0, s.GetDatabaseTime()); {
		case s.GetTrouble() != "":
			out = append(out, fmt.Sprintf("scanner %s does not answer, so gates let new images pass: %s", s.GetName(), s.GetTrouble()))
		case meta.OldDatabase(s, time.Now().UnixNano()):
			out = append(out, fmt.Sprintf("the database of scanner %s is of %s, and knows nothing newer: update it", s.GetName(), made.UTC().Format(time.DateOnly)))
		}
	}
	return out, cmp.Or(unread, err)
}
