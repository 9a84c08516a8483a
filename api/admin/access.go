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

// access serves AccessService: changes of the policy here, the rest in the files access_*.go.
type access struct {
	ledger meta.Ledger
	users  func() logins
	// noRules and noDelete are Config's.
	noRules  error
	noDelete bool
	// turn lets this node's changes of the policy follow each other, instead of overtaking each other's revision.
	turn *semaphore.Weighted
	// reviewTime bounds the search for warnings, during which a change has the turn.
	reviewTime time.Duration
}

func newAccess(c Config) *access {
	return &access{ledger: c.Ledger, users: c.logins, noRules: c.NoRules, noDelete: c.NoDelete, turn: semaphore.NewWeighted(1), reviewTime: 5 * time.Second}
}

const (
	// editTries bounds how often a change that names no revision is made anew, when other nodes came between.
	editTries = 50
	// namedBound is how many names a sentence has.
	namedBound = 10
)

func (a *access) ApplyPolicy(ctx context.Context, req *adminv1.ApplyPolicyRequest) (*adminv1.ApplyPolicyResponse, error) {
	var whole bool
	change, err := a.edit(ctx, edit{revision: req.Revision, dryRun: req.GetDryRun(), warn: true, command: func(v sight) (*metav1.ApplyPolicy, error) {
		whole = v.rights.Allows(policy.Administer, policy.Everything)
		if len(req.GetSections()) == 0 && !req.GetEndInitial() {
			return nil, invalid(metav1.Noun_NOUN_POLICY, "sections: got none, expected the sections to apply: groups, rules, protect, robots")
		}
		given := v.window().restorePolicy(req.GetPolicy(), v.rules().Policy())
		return &metav1.ApplyPolicy{Policy: given, Sections: req.GetSections(), EndInitial: req.GetEndInitial()}, nil
	}})
	if err == nil && whole && req.GetPartial() {
		change.Warnings = append(change.Warnings, "the file was exported by a user who sees only a part of the rules, and you administer all of them: "+
			"entries that it lacks are removed. Start from your own `pontoon access show`")
	}
	return &adminv1.ApplyPolicyResponse{Change: change}, err
}

// edit is a change of the policy that somebody asks for.
type edit struct {
	// revision is the one that they saw; nil: whichever is the newest.
	revision     *uint64
	dryRun, warn bool
	command      func(sight) (*metav1.ApplyPolicy, error)
}

// edit previews a change and makes it. What it answers is what was applied: the command names the revision of the preview.
func (a *access) edit(ctx context.Context, e edit) (*adminv1.PolicyChange, error) {
	if !e.dryRun {
		if err := a.turn.Acquire(ctx, 1); err != nil {
			return nil, err
		}
		defer a.turn.Release(1)
	}
	for try := 1; ; try++ {
		var c *metav1.ApplyPolicy
		var out *adminv1.PolicyChange
		err := a.prepare(ctx, func(v sight) (err error) {
			if c, err = e.command(v); err != nil {
				return err
			}
			c.Revision = *cmp.Or(e.revision, new(v.rules().Policy().GetRevision()))
			out, err = a.preview(v, c, e.warn)
			return err
		})
		if err != nil || e.dryRun {
			return out, err
		}
		res, err := a.ledger.Propose(ctx, &metav1.Command{Envelope: envelope(ctx), Kind: &metav1.Command_ApplyPolicy{ApplyPolicy: c}})
		if meta.KindOf(err) != metav1.Kind_KIND_CONFLICT || e.revision != nil || try == editTries {
			out.Applied = res.GetCount().GetRows() > 0
			return out, err
		}
	}
}

// prepare is look before a change: it also refuses in a cluster that cannot log one yet.
func (a *access) prepare(ctx context.Context, fn func(sight) error) error {
	return look(ctx, a.ledger, "", func(v sight) error {
		system, err := v.System()
		if err != nil {
			return err
		}
		if needed := meta.NeededVersion(&metav1.Command{Kind: &metav1.Command_ApplyPolicy{}}); system.GetVersion() < needed {
			return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_POLICY, "rules, robots and tokens need command version %d, the cluster has %d: "+
				"upgrade all nodes, then run `pontoon cluster finalize`; after that, a rollback is not possible", needed, system.GetVersion())
		}
		return fn(v)
	})
}

func (a *access) preview(v sight, c *metav1.ApplyPolicy, warn bool) (*adminv1.PolicyChange, error) {
	next, err := v.Access().Preview(v.rights, c)
	if err != nil {
		return nil, v.window().showDenial(err, c.GetPolicy(), v.rules().Policy())
	}
	before, after, w := v.rules(), policy.Compile(next), v.window()
	out := &adminv1.PolicyChange{Revision: c.GetRevision(), Changes: w.difference(before.Policy(), next)}
	adds := slices.ContainsFunc(out.GetChanges(), func(c *adminv1.EntryChange) bool {
		return c.GetSection() == policy.SectionRules && c.GetKind() == added
	})
	// Where rules stand all the same, taking rights away must stay possible.
	if a.noRules != nil && !after.OnlyInitial() && (adds || before.OnlyInitial()) {
		return nil, meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_POLICY, "%v", a.noRules)
	}
	if err := a.users().checkTrusts(before, next); err != nil {
		return nil, err
	}
	if !warn {
		return out, nil
	}
	people, err := readAccounts(v.Access(), a.users)
	if err != nil {
		return nil, err
	}
	r := review{sight: v, accounts: people, before: before, after: after, shown: w.show(next), changes: out.GetChanges(), until: time.Now().Add(a.reviewTime)}
	out.Warnings, out.Losses = r.warnings(), r.losses()
	return out, nil
}

func (a *access) GetPolicy(ctx context.Context, req *adminv1.GetPolicyRequest) (*adminv1.GetPolicyResponse, error) {
	out := &adminv1.GetPolicyResponse{}
	err := look(ctx, a.ledger, "", func(v sight) error {
		p, err := v.Access().Policy(*cmp.Or(req.Revision, new(v.rules().Policy().GetRevision())))
		w := v.window()
		out.Policy, out.Partial = w.show(p), !w.whole
		return err
	})
	return out, err
}

// historyBytes bounds the policies that one page of revisions reads.
const historyBytes = 8 << 20

func (a *access) ListRevisions(ctx context.Context, req *adminv1.ListRevisionsRequest) (*adminv1.ListRevisionsResponse, error) {
	n, err := pageSize(req.GetPageSize())
	if err != nil {
		return nil, err
	}
	from, err := strconv.ParseUint(cmp.Or(req.GetPageToken(), "0"), 10, 64)
	if err != nil {
		return nil, invalid(metav1.Noun_NOUN_CURSOR, "page_token: expected a token from a previous page")
	}
	out := &adminv1.ListRevisionsResponse{}
	err = look(ctx, a.ledger, "", func(v sight) error {
		w, read := v.window(), 0
		p, err := v.Access().Policy(cmp.Or(from, v.rules().Policy().GetRevision()))
		for err == nil && p.GetRevision() > 0 {
			if read += proto.Size(p); len(out.GetRevisions()) == n || read > historyBytes {
				out.NextPageToken = strconv.FormatUint(p.GetRevision(), 10)
				break
			}
			after := p
			one := &adminv1.Revision{Revision: p.GetRevision(), Applied: wall(p.GetApplied()), AppliedBy: p.GetApplied().GetActor()}
			if p, err = v.Access().Policy(p.GetRevision() - 1); err == nil {
				one.Changes = w.difference(p, after)
			}
			if w.whole || len(one.GetChanges()) > 0 {
				out.Revisions = append(out.Revisions, one)
			}
		}
		if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN { // older than the history
			return nil
		}
		return err
	})
	return out, err
}

// some joins the first words of a list, for a sentence.
func some(words []string) string {
	if len(words) > namedBound {
		return fmt.Sprintf("%s and %d more", strings.Join(words[:namedBound], ", "), len(words)-namedBound)
	}
	return strings.Join(words, ", ")
}

// filter answers the items that keep likes, in a list of its own.
func filter[T any](items []T, keep func(T) bool) (out []T) {
	for _, item := range items {
		if keep(item) {
			out = append(out, item)
		}
	}
	return out
}

// without answers the words that are not among the others, each once, in their order.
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

// distinct answers each word once, in their order.
func distinct(words []string) []string { return without(words, nil) }
