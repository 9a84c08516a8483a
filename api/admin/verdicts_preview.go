package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// verifyBudget limits the time that one preview spends on verifying signatures. The remaining images count as pending.
const verifyBudget = 30 * time.Second

// viewFunc calls fn with the state that a preview evaluates.
type viewFunc func(fn func(callerView) error) error

// pullPreview compares the pulls before and after a change. Every preview of pulls uses it.
type pullPreview struct {
	verdictService
	// view provides the state before the change. The change consists of commands, or has led to draft, or is a rename.
	view     viewFunc
	commands []*metav1.Command
	draft    *meta.View
	rename   *metav1.StartRename
	// patterns select the repositories. run adds changed, the patterns of the rules that change.
	patterns, changed []string
	// violations has the counts for the policies of projects, with "" for the registry. run adds the policies that change.
	violations map[string]*adminv1.SetVerdictPolicyResponse

	out *adminv1.PullComparison
	now int64
	// changes has the pulls that change, by their new result.
	changes [len(pullResults)]exampleList
	// violating are the untagged images that would violate a rule, and inGrace the pulls that only a grace period would allow.
	violating, inGrace exampleList
	// prefix is common to all patterns.
	prefix string
	// verifyTime is the time spent on verifying signatures so far.
	verifyTime time.Duration
}

// unverifiedImage is an image whose result depends on verifying the signatures of some manifests.
type unverifiedImage struct {
	meta.Image
	manifests []meta.Digest
}

func (s verdictService) newPullPreview(view viewFunc, commands ...*metav1.Command) *pullPreview {
	return &pullPreview{
		verdictService: s, view: view, commands: commands, now: time.Now().UnixNano(),
		violations: map[string]*adminv1.SetVerdictPolicyResponse{}, out: &adminv1.PullComparison{},
	}
}

// run starts with the repositories whose rules change, and there with pinned images, which are known to be in use. After the
// timeout, it counts the rest as unchecked. It returns nil if the change affects no rule.
func (p *pullPreview) run(ctx context.Context, timeout time.Duration) (*adminv1.PullComparison, error) {
	err := p.viewBoth(nil, p.addChangedRules)
	if err != nil || len(p.patterns) == 0 {
		return nil, err
	}
	limited, cancel := limitPreview(ctx, timeout)
	defer cancel()
	for set := meta.PinnedImages; set <= meta.OtherImages && err == nil; set++ {
		err = p.compareSet(limited, set, p.changed, nil)
	}
	for set := meta.PinnedImages; set <= meta.OtherImages && err == nil; set++ {
		err = p.compareSet(limited, set, without(p.patterns, p.changed), p.changed)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = p.countUnchecked(ctx)
	}
	p.summarize()
	return p.out, err
}

// limitPreview returns a context that ends after timeout, or after half of the caller's remaining time.
func limitPreview(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	return context.WithTimeout(ctx, timeout)
}

// viewBoth calls fn with the states before and after the change. The latter also has the given verification results.
func (p *pullPreview) viewBoth(verdicts []*metav1.Command, fn func(before callerView, after *meta.View) error) error {
	return p.view(func(v callerView) error {
		after, err := cmp.Or(p.draft, v.View).Suppose(slices.Concat(p.commands, verdicts)...)
		if err != nil {
			return err
		}
		return fn(v, after)
	})
}

func (p *pullPreview) addChangedRules(before callerView, after *meta.View) error {
	patterns, projects, err := after.ChangedPullRules(before.View)
	for _, project := range projects {
		p.violations[project] = cmp.Or(p.violations[project], &adminv1.SetVerdictPolicyResponse{})
	}
	if p.rename != nil && before.RenameAffectsPulls(p.rename) {
		patterns = append(patterns, p.rename.GetFrom())
	}
	p.changed = patterns
	p.patterns = slices.Compact(slices.Sorted(slices.Values(append(patterns, p.patterns...))))
	p.prefix = repoPattern(cmp.Or(p.patterns...)).prefix()
	for _, pattern := range p.patterns {
		for !strings.HasPrefix(pattern, p.prefix) {
			p.prefix = p.prefix[:len(p.prefix)-1]
		}
	}
	return err
}

// mayPreview reports whether a repository matches the patterns, and the caller may see it in a preview.
func (v callerView) mayPreview(patterns []string, name string) bool {
	return policy.Covers(patterns, name) && (v.rights.Allows(policy.Review, name) || v.rights.Allows(policy.Administer, name))
}

func mayDenyPulls(v *meta.View, repository string) bool {
	isCached, _ := v.Proxies().Covers(repository) // the View retains a storage error
	return isCached || v.HasVerdictRules(repository)
}

// compareSet calls view for each page, so that no View has to be held for long or while the blob store is read.
func (p *pullPreview) compareSet(ctx context.Context, set meta.ImageSet, patterns, except []string) (err error) {
	var at meta.TagCursor
	throttle := p.throttle(ctx)
	for done := len(patterns) == 0; !done && err == nil; {
		var unverified []unverifiedImage
		signers := map[string][]*metav1.Signer{}
		err = p.viewBoth(nil, func(before callerView, after *meta.View) (err error) {
			include := func(name string) bool {
				return before.mayPreview(patterns, name) && !policy.Covers(except, name) &&
					(mayDenyPulls(before.View, name) || mayDenyPulls(after, cmp.Or(p.rename.GetRepository(), name)))
			}
			done, err = before.WalkImages(&at, set, p.prefix, include, maxPageSize, func(image meta.Image) error {
				outcome, readErr := after.PreviewPull(image, p.rename, p.now)
				if len(outcome.Unverified) == 0 {
					return cmp.Or(readErr, p.record(before.View, after, image, outcome), throttle())
				}
				unverified = append(unverified, unverifiedImage{image, outcome.Unverified})
				if signers[image.Repository] == nil {
					signers[image.Repository], readErr = after.SignersOf(cmp.Or(p.rename.GetRepository(), image.Repository))
				}
				return cmp.Or(readErr, throttle())
			})
			return cmp.Or(err, ctx.Err())
		})
		if err == nil && len(unverified) > 0 {
			err = p.verifyAndRecord(ctx, unverified, signers)
			throttle = p.throttle(ctx) // the pauses of verifyAndRecord must not count as work
		}
	}
	return err
}

// verifyAndRecord verifies signatures with the new signers of each repository, and evaluates the images again. An image whose
// signatures cannot be read stays pending.
func (p *pullPreview) verifyAndRecord(ctx context.Context, images []unverifiedImage, signers map[string][]*metav1.Signer) error {
	began, seen := time.Now(), map[meta.Image]bool{}
	limited, cancel := limitPreview(ctx, verifyBudget-p.verifyTime)
	defer cancel()
	var verdicts []*metav1.Command
	for _, image := range images {
		for _, d := range image.manifests {
			key := meta.Image{Repository: image.Repository, Digest: d}
			if seen[key] || limited.Err() != nil || p.signatures == nil || p.signatures.Examine == nil {
				continue
			}
			seen[key] = true
			if verdict, err := p.signatures.Examine(limited, key.Repository, d, signers[key.Repository]); err == nil && verdict != nil {
				put := &metav1.PutVerdict{Repository: key.Repository, Digest: d.Bytes(), Verdict: verdict}
				verdicts = append(verdicts, &metav1.Command{Kind: &metav1.Command_PutVerdict{PutVerdict: put}})
			}
		}
	}
	p.verifyTime += time.Since(began)
	throttle := p.throttle(ctx)
	return p.viewBoth(verdicts, func(before callerView, after *meta.View) error {
		for _, image := range images {
			outcome, err := after.PreviewPull(image.Image, p.rename, p.now)
			if err := cmp.Or(err, p.record(before.View, after, image.Image, outcome), throttle()); err != nil {
				return err
			}
		}
		return nil
	})
}

// countUnchecked sets an upper bound of the pulls that were not compared. It reads no tags or manifests.
func (p *pullPreview) countUnchecked(ctx context.Context) (err error) {
	var total int64
	var at meta.TagCursor
	for done := false; !done && err == nil; {
		err = p.view(func(v callerView) (err error) {
			count := func(name string) bool {
				if v.mayPreview(p.patterns, name) {
					row, _ := v.Repository(name) // the View retains a storage error
					total += row.GetTags() + row.GetManifests()
				}
				return false
			}
			done, err = v.WalkTags(&at, p.prefix, count, maxPageSize, nil)
			return cmp.Or(err, ctx.Err())
		})
	}
	p.out.Unchecked = max(total-p.out.GetCompared(), 1) // images may have been deleted meanwhile
	for _, counts := range p.violations {
		counts.Warnings = append(counts.Warnings, "there are too many images to evaluate in time, so more may violate the policy")
	}
	return err
}
