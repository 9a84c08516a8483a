package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// care serves CareService.
type care struct {
	history
	scales *scales
	// readOnly is Config.ReadOnly.
	readOnly error
}

func (c care) ListFreezes(ctx context.Context, _ *adminv1.ListFreezesRequest) (*adminv1.ListFreezesResponse, error) {
	out := &adminv1.ListFreezesResponse{}
	return out, look(ctx, c.ledger, "", func(v sight) (err error) {
		listed := slices.DeleteFunc(append(v.rights.Patterns(policy.List), v.rights.Listed()...), func(p string) bool { return !v.rights.Allows(policy.List, p) })
		out.Freezes, err = freezesNear(v.View, listed...)
		return err
	})
}

func (c care) SetFreeze(ctx context.Context, req *adminv1.SetFreezeRequest) (*adminv1.SetFreezeResponse, error) {
	set := &metav1.SetFreeze{Repositories: req.GetRepositories(), Reason: req.GetReason(), Ttl: int64(req.GetTtl().AsDuration()), Seen: req.GetSeen()}
	if req.GetTtl() != nil && set.GetTtl() <= 0 {
		return nil, invalid(metav1.Noun_NOUN_FREEZE, "ttl: expected one above 0, or none to end the freeze")
	}
	if len(set.GetSeen()) > pageBound {
		return nil, invalid(metav1.Noun_NOUN_FREEZE, "seen: got %d, expected only the freezes of this pattern", len(set.GetSeen()))
	}
	if _, err := selectionOf(set.GetRepositories()); err != nil {
		return nil, err
	}
	command := &metav1.Command{Kind: &metav1.Command_SetFreeze{SetFreeze: set}}
	err := look(ctx, c.ledger, set.GetRepositories(), func(v sight) error { // what is refused stays out of the log
		_, err := v.try(ctx, command)
		return err
	})
	if err != nil {
		return nil, err
	}
	result, err := cause(ctx, c.ledger, command)
	if err != nil {
		return nil, err
	}
	out := &adminv1.SetFreezeResponse{Index: result.GetIndex()}
	return out, c.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		matches, err := v.Matches(set.GetRepositories())
		if err != nil {
			return err
		}
		if !matches && set.GetTtl() > 0 {
			out.Warnings = []string{set.GetRepositories() + " matches no repository now, so the freeze only blocks new ones: is it spelled right?"}
		}
		out.Freezes, err = freezesNear(v, set.GetRepositories())
		return err
	})
}

// freezesNear answers those that are around or within one of the patterns.
func freezesNear(v *meta.View, patterns ...string) (out []*adminv1.Freeze, err error) {
	all, err := v.Freezes()
	for _, f := range all {
		if policy.Covers(patterns, f.GetRepositories()) || slices.ContainsFunc(patterns, selection(f.GetRepositories()).has) {
			out = append(out, &adminv1.Freeze{
				Repositories: f.GetRepositories(), Reason: f.GetReason(), Set: actOf(f.GetSet()), Authority: f.GetAuthority(),
				Until: timestamppb.New(time.Unix(0, v.WallTimeOf(f.GetUntil()))),
			})
		}
	}
	return out, err
}

// freezeAdvice says what is frozen as writers are told it.
func freezeAdvice(v *meta.View) (out []string, err error) {
	all, err := v.Freezes()
	for _, f := range all[:min(len(all), namedBound)] {
		out = append(out, fmt.Sprint(v.Frozen(f.GetRepositories())))
	}
	if len(all) > namedBound {
		out = append(out, fmt.Sprintf("%d more are frozen: see `pontoon freeze list`", len(all)-namedBound))
	}
	return slices.Compact(out), err
}

// readOnly is the ledger of a node with Config.ReadOnly.
type readOnly struct {
	meta.Ledger
	refusal error
}

// Propose implements meta.Ledger.
func (r readOnly) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if cmp.Or(meta.Changes(c), c.GetBeginRun().GetRepositories(), c.GetExpireTags().GetRepository()) != "" {
		return nil, r.refusal
	}
	return r.Ledger.Propose(ctx, c)
}
