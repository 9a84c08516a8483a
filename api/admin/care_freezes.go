package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api/await"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// careService implements CareService: freezes, disk usage and promotions.
type careService struct {
	historyService
	limiter *measureLimiter
	// readOnly is Config.ReadOnly.
	readOnly error
	// images is Config.Images.
	images ImageFetcher
	// previews holds the previews of promotions that wait for a verification.
	previews *await.Room
}

func (c careService) ListFreezes(ctx context.Context, _ *adminv1.ListFreezesRequest) (*adminv1.ListFreezesResponse, error) {
	out := &adminv1.ListFreezesResponse{}
	return out, viewAsCaller(ctx, c.ledger, "", func(v callerView) (err error) {
		listed := slices.DeleteFunc(append(v.rights.Patterns(policy.List), v.rights.Listed()...), func(p string) bool {
			return !v.rights.Allows(policy.List, p)
		})
		out.Freezes, err = relatedFreezes(v.View, listed...)
		return err
	})
}

func (c careService) SetFreeze(ctx context.Context, req *adminv1.SetFreezeRequest) (*adminv1.SetFreezeResponse, error) {
	set := &metav1.SetFreeze{
		Repositories: req.GetRepositories(),
		Reason:       req.GetReason(),
		Ttl:          int64(req.GetTtl().AsDuration()),
		Seen:         req.GetSeen(),
	}
	if req.GetTtl() != nil && set.GetTtl() <= 0 {
		return nil, invalidField(metav1.Noun_NOUN_FREEZE, "ttl", "expected one above 0, or none to end the freeze")
	}
	if len(set.GetSeen()) > maxPageSize {
		return nil, invalidField(metav1.Noun_NOUN_FREEZE, "seen", "got %d, expected only the freezes of this pattern", len(set.GetSeen()))
	}
	if _, err := parsePattern(set.GetRepositories()); err != nil {
		return nil, err
	}
	command := &metav1.Command{Kind: &metav1.Command_SetFreeze{SetFreeze: set}}
	err := viewAsCaller(ctx, c.ledger, set.GetRepositories(), func(v callerView) error { // keep a rejected command out of the log
		_, err := v.try(ctx, command)
		return err
	})
	if err != nil {
		return nil, err
	}
	result, err := propose(ctx, c.ledger, command)
	if err != nil {
		return nil, err
	}
	out := &adminv1.SetFreezeResponse{Index: result.GetIndex()}
	return out, c.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		matches, err := v.Matches(set.GetRepositories())
		if err != nil {
			return err
		}
		if !matches && !inCache(v, set.GetRepositories()) && set.GetTtl() > 0 {
			out.Warnings = []string{
				set.GetRepositories() + " matches no repository now, so the freeze only blocks new ones: is it spelled right?",
			}
		}
		out.Freezes, err = relatedFreezes(v, set.GetRepositories())
		return err
	})
}

// relatedFreezes returns the freezes that cover one of the patterns, or that one of the patterns covers.
func relatedFreezes(v *meta.View, patterns ...string) (out []*adminv1.Freeze, err error) {
	all, err := v.Freezes()
	for _, f := range all {
		if policy.Covers(patterns, f.GetRepositories()) || slices.ContainsFunc(patterns, repoPattern(f.GetRepositories()).covers) {
			out = append(out, &adminv1.Freeze{
				Repositories: f.GetRepositories(), Reason: f.GetReason(), Set: actOf(f.GetSet()), Authority: f.GetAuthority(),
				Until: timestamppb.New(time.Unix(0, v.WallTimeOf(f.GetUntil()))),
			})
		}
	}
	return out, err
}

// freezeAdvice describes the active freezes with the errors that a push would get.
func freezeAdvice(v *meta.View) (out []string, err error) {
	all, err := v.Freezes()
	for _, f := range all[:min(len(all), maxNamesInMessage)] {
		out = append(out, fmt.Sprint(v.Frozen(f.GetRepositories())))
	}
	if len(all) > maxNamesInMessage {
		out = append(out, fmt.Sprintf("%d more are frozen: see `pontoon freeze list`", len(all)-maxNamesInMessage))
	}
	return slices.Compact(out), err
}

// readOnlyLedger rejects the commands that change images. It is used if Config.ReadOnly is set.
type readOnlyLedger struct {
	meta.Ledger
	err error
}

// Propose implements meta.Ledger.
func (r readOnlyLedger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if cmp.Or(meta.Changes(c), c.GetBeginRun().GetRepositories(), c.GetExpireTags().GetRepository()) != "" {
		return nil, r.err
	}
	return r.Ledger.Propose(ctx, c)
}
