package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// accessService implements AccessService. This file has the methods that read and change the access policy.
type accessService struct {
	ledger meta.Ledger
	logins func() loginMethods
	// identities is Config.Identities.
	identities Identities
	// noRules and noDelete are Config.NoRules and Config.NoDelete.
	noRules  error
	noDelete bool
	// readOnly is true if Config.ReadOnly is set.
	readOnly bool
	// editLock serializes this node's policy changes, so that they do not conflict on the revision.
	editLock *semaphore.Weighted
	// reviewTimeout limits the search for warnings, during which editLock is held.
	reviewTimeout time.Duration
}

func newAccessService(c Config) *accessService {
	return &accessService{
		ledger: c.Ledger, logins: c.loginMethods, noRules: c.NoRules, noDelete: c.NoDelete, readOnly: c.ReadOnly != nil,
		editLock: semaphore.NewWeighted(1), reviewTimeout: 5 * time.Second, identities: c.Identities,
	}
}

const (
	// maxEditAttempts limits the attempts at a change without an expected revision that conflicts with changes on other
	// nodes.
	maxEditAttempts = 50
	// maxNamesInMessage is the number of names that a message lists before it abbreviates.
	maxNamesInMessage = 10
)

func (a *accessService) ApplyPolicy(ctx context.Context, req *adminv1.ApplyPolicyRequest) (*adminv1.ApplyPolicyResponse, error) {
	var whole bool
	var kept []string
	change, err := a.editPolicy(ctx, policyEdit{
		revision: req.Revision,
		dryRun:   req.GetDryRun(),
		warn:     true,
		command: func(v callerView) (_ *metav1.ApplyPolicy, err error) {
			whole = v.rights.Allows(policy.Administer, policy.Everything)
			if len(req.GetSections()) == 0 && !req.GetEndInitial() {
				return nil, invalidField(metav1.Noun_NOUN_POLICY, "sections",
					"got none, expected the sections to apply: groups, rules, protect, robots")
			}
			given := v.reviewScope().restorePolicy(req.GetPolicy(), v.rules().Policy())
			v.reviewScope().scopeNames(given, v.rules().Policy())
			if whole && req.KeepDelegatedAfter != nil {
				given, kept, err = v.withDelegated(given, req.GetSections(), req.GetKeepDelegatedAfter())
			}
			return &metav1.ApplyPolicy{Policy: given, Sections: req.GetSections(), EndInitial: req.GetEndInitial()}, err
		},
	})
	if err == nil && whole && req.KeepDelegatedAfter != nil {
		var takenOver []string
		takenOver, err = a.takeOverListed(ctx, req)
		change.Warnings = slices.Concat(change.GetWarnings(), kept, takenOver)
	}
	if err == nil && whole && req.GetPartial() {
		change.Warnings = append(change.Warnings,
			"the file was exported by a user who sees only a part of the rules, and you administer all of them: "+
				"entries that it lacks are removed. Start from your own `pontoon access show`")
	}
	return &adminv1.ApplyPolicyResponse{Change: change}, err
}

// policyEdit is a requested change to the access policy.
type policyEdit struct {
	// revision is the revision that the caller expects. Nil means the latest.
	revision     *uint64
	dryRun, warn bool
	command      func(callerView) (*metav1.ApplyPolicy, error)
}

// editPolicy previews a change and, unless it is a dry run, applies it. The result describes exactly what was applied,
// because the command is conditional on the previewed revision.
func (a *accessService) editPolicy(ctx context.Context, e policyEdit) (*adminv1.PolicyChange, error) {
	if !e.dryRun {
		if err := a.editLock.Acquire(ctx, 1); err != nil {
			return nil, err
		}
		defer a.editLock.Release(1)
	}
	for try := 1; ; try++ {
		var c *metav1.ApplyPolicy
		var out *adminv1.PolicyChange
		err := a.viewBeforeChange(ctx, func(v callerView) (err error) {
			if c, err = e.command(v); err != nil {
				return err
			}
			c.Revision = *cmp.Or(e.revision, new(v.rules().Policy().GetRevision()))
			if out, err = a.preview(v, c, e.warn); err != nil {
				return err
			}
			stops, err := a.previewStops(ctx, v, &metav1.Command{Kind: &metav1.Command_ApplyPolicy{ApplyPolicy: c}})
			out.Warnings = append(stops, out.GetWarnings()...)
			return err
		})
		if err != nil || e.dryRun {
			return out, err
		}
		res, err := a.ledger.Propose(ctx, &metav1.Command{Envelope: envelope(ctx), Kind: &metav1.Command_ApplyPolicy{ApplyPolicy: c}})
		if meta.KindOf(err) != metav1.Kind_KIND_CONFLICT || e.revision != nil || try == maxEditAttempts {
			out.Applied = res.GetCount().GetRows() > 0
			return out, err
		}
	}
}

// viewBeforeChange is like viewAsCaller, but also fails if the cluster's command version does not support access rules
// yet.
func (a *accessService) viewBeforeChange(ctx context.Context, fn func(callerView) error) error {
	return viewAsCaller(ctx, a.ledger, "", func(v callerView) error {
		system, err := v.System()
		if err != nil {
			return err
		}
		if needed := meta.NeededVersion(&metav1.Command{Kind: &metav1.Command_ApplyPolicy{}}); system.GetVersion() < needed {
			return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_POLICY,
				"rules, robots and tokens need command version %d, the cluster has %d: "+
					"upgrade all nodes, then run `pontoon cluster finalize`; after that, a rollback is not possible",
				needed, system.GetVersion())
		}
		return fn(v)
	})
}

func (a *accessService) preview(v callerView, c *metav1.ApplyPolicy, warn bool) (*adminv1.PolicyChange, error) {
	next, err := v.Access().Preview(v.rights, c)
	if err != nil {
		return nil, v.reviewScope().showDenial(err, v.rights.Subject(), c.GetPolicy(), v.rules().Policy())
	}
	before, after, reviewed := v.rules(), v.rules().WithPolicy(next), v.reviewScope()
	out := &adminv1.PolicyChange{Revision: c.GetRevision(), Changes: reviewed.diff(before.Policy(), next)}
	adds := slices.ContainsFunc(out.GetChanges(), func(c *adminv1.EntryChange) bool {
		return c.GetSection() == policy.SectionRules && c.GetKind() == added
	})
	// If rules exist despite noRules, it must remain possible to remove permissions.
	if a.noRules != nil && !after.OnlyInitial() && (adds || before.OnlyInitial()) {
		return nil, meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_POLICY, "%v", a.noRules)
	}
	err = cmp.Or(a.logins().checkTrusts(before, next), v.checkSelfServiceGrowth(next), asInvalid(v.rights.CheckShare(next)))
	if err != nil {
		return nil, err
	}
	if !warn {
		return out, nil
	}
	known, err := readAccounts(v.Access(), a.logins)
	if err != nil {
		return nil, err
	}
	r := policyReview{
		callerView: v,
		accounts:   known,
		before:     before,
		after:      after,
		shown:      reviewed.show(next),
		changes:    out.GetChanges(),
		deadline:   a.reviewDeadline(),
	}
	out.Warnings, out.Losses = r.warnings("`pontoon access apply FILE --remove-rule initial`"), r.losses()
	return out, nil
}

func (a *accessService) reviewDeadline() time.Time { return time.Now().Add(a.reviewTimeout) }

func (a *accessService) GetPolicy(ctx context.Context, req *adminv1.GetPolicyRequest) (*adminv1.GetPolicyResponse, error) {
	out := &adminv1.GetPolicyResponse{}
	err := viewAsCaller(ctx, a.ledger, "", func(v callerView) error {
		p, err := v.Access().Policy(*cmp.Or(req.Revision, new(v.rules().Policy().GetRevision())))
		reviewed := v.reviewScope()
		out.Policy, out.Partial = reviewed.show(p), !reviewed.all
		if err == nil {
			out.DelegatedRevision, err = v.delegatedRevision()
		}
		return err
	})
	return out, err
}

// maxRevisionPageBytes limits the total size of the policies that are read for one page of revisions.
const maxRevisionPageBytes = 8 << 20

func (a *accessService) ListRevisions(ctx context.Context, req *adminv1.ListRevisionsRequest) (*adminv1.ListRevisionsResponse, error) {
	n, err := pageSize(req.GetPageSize())
	if err != nil {
		return nil, err
	}
	from, err := strconv.ParseUint(cmp.Or(req.GetPageToken(), "0"), 10, 64)
	if err != nil {
		return nil, invalidField(metav1.Noun_NOUN_CURSOR, "page_token", "expected a token from a previous page")
	}
	out := &adminv1.ListRevisionsResponse{}
	err = viewAsCaller(ctx, a.ledger, "", func(v callerView) error {
		reviewed, read := v.reviewScope(), 0
		p, err := v.Access().Policy(cmp.Or(from, v.rules().Policy().GetRevision()))
		for err == nil && p.GetRevision() > 0 {
			read += proto.Size(p)
			if len(out.GetRevisions()) == n || read > maxRevisionPageBytes {
				out.NextPageToken = strconv.FormatUint(p.GetRevision(), 10)
				break
			}
			after := p
			item := &adminv1.Revision{Revision: p.GetRevision(), Applied: stampTime(p.GetApplied()), AppliedBy: p.GetApplied().GetActor()}
			if p, err = v.Access().Policy(p.GetRevision() - 1); err == nil {
				item.Changes = reviewed.diff(p, after)
			}
			if reviewed.all || len(item.GetChanges()) > 0 {
				out.Revisions = append(out.Revisions, item)
			}
		}
		if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN { // older revisions are no longer stored
			return nil
		}
		return err
	})
	return out, err
}

// joinFirst joins the first items of a list for a message, and counts the rest.
func joinFirst(words []string) string {
	if len(words) > maxNamesInMessage {
		return fmt.Sprintf("%s and %d more", strings.Join(words[:maxNamesInMessage], ", "), len(words)-maxNamesInMessage)
	}
	return strings.Join(words, ", ")
}

// filter returns a new slice with the items for which keep returns true.
func filter[T any](items []T, keep func(T) bool) (out []T) {
	for _, item := range items {
		if keep(item) {
			out = append(out, item)
		}
	}
	return out
}

// without returns the words that are not in others, in order and without duplicates.
func without(words, others []string) []string {
	seen := map[string]bool{}
	for _, word := range others {
		seen[word] = true
	}
	return filter(words, func(word string) bool {
		first := !seen[word]
		seen[word] = true
		return first
	})
}

// distinct returns the words in order, without duplicates.
func distinct(words []string) []string { return without(words, nil) }
