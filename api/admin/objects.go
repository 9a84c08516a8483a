package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxObjects and maxObjectBytes limit a request, and maxObjectPageBytes a page of a list.
	maxObjects         = 20_000
	maxObjectBytes     = 16 << 20
	maxObjectPageBytes = 2 << 20
	// objectsPerCommand and bytesPerCommand limit one Raft command, which delays all other writes while it is applied. A step is
	// never divided.
	objectsPerCommand = 100
	bytesPerCommand   = meta.MaxCommand / 2
	// maxRetryDelay limits the random delay before a retry, which lets callers on different nodes take turns.
	maxRetryDelay = 50 * time.Millisecond
	defaultSource = "default"
)

// objectService implements ObjectService.
type objectService struct {
	projects projectService
	verdicts verdictService
	kinds    map[metav1.ObjectKind]objectKind
	stages   []objectStage
	// retryLock serializes this node's retries after a conflict. First attempts do not take it, so that a slow request does not
	// delay unrelated ones.
	retryLock         *semaphore.Weighted
	objectsPerCommand int
	// listed is the last kind that a list has read and that needs several pages, or nil.
	listed atomic.Pointer[listedKind]
}

func newObjectService(c Config) *objectService {
	s := &objectService{
		projects:          newProjectService(c),
		kinds:             map[metav1.ObjectKind]objectKind{},
		retryLock:         semaphore.NewWeighted(1),
		objectsPerCommand: objectsPerCommand,
	}
	s.verdicts = verdictService{historyService{c.Ledger, c.NoDelete, c.Lifecycle, signatureMerger{}}, c.Signatures}
	for _, f := range []objectFeature{
		policyObjects(s.projects),
		projectObjects(s.projects),
		{stages: []objectStage{{orderAccess, writeControls}}},
		exemptionObjects(), // before the rules that would deny pulls without them
		verdictObjects(c),  // before caches and mirrors can bring in images
		quotaObjects(),
		descriptionObjects(),
		retentionObjects(c),
		webhookObjects(c), // before a mirror's first events
		remoteObjects(c),
		cacheObjects(),
		mirrorObjects(c),
	} {
		maps.Copy(s.kinds, f.kinds)
		s.stages = append(s.stages, f.stages...)
	}
	slices.SortStableFunc(s.stages, func(a, b objectStage) int { return cmp.Compare(a.order, b.order) })
	return s
}

var sourceName = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]{0,62}$`)

func checkSource(source string) error {
	project, name := splitObjectName(source)
	if !sourceName.MatchString(name) || (name != source && policy.CheckProjectName(project) != nil) {
		return invalidField(metav1.Noun_NOUN_NAME, "source",
			"got %.80q, expected up to 63 lowercase letters, digits, dots, underscores and hyphens, such as platform", source)
	}
	return nil
}

// recordedSource returns the source under which the caller's source manages an object.
func (v callerView) recordedSource(source string, scope objectScope) string {
	if isProjectSource(source) || v.rights.Allows(policy.Administer, policy.Everything) {
		return source
	}
	project := scope.project
	if project == "" && len(scope.change) > 0 {
		project = policy.CommonProject(slices.Min(scope.change))
	}
	return project + "/" + source
}

func (s *objectService) ApplyObjects(ctx context.Context, req *adminv1.ApplyObjectsRequest) (*adminv1.ApplyObjectsResponse, error) {
	req.Source = cmp.Or(req.GetSource(), defaultSource)
	switch n := len(req.GetObjects()) + len(req.GetDeletions()); {
	case n > maxObjects:
		return nil, invalid(metav1.Noun_NOUN_SIZE,
			"got %d objects, at most %d are accepted: divide them among several sources", n, maxObjects)
	case req.GetRelease() && n > 0:
		return nil, invalidField(metav1.Noun_NOUN_SIZE, "release", "applies to a whole source: expected no objects or deletions")
	case req.GetPrune() && len(req.GetObjects()) == 0:
		return nil, invalid(metav1.Noun_NOUN_SIZE,
			"the input has no objects, so pruning would delete everything that the source manages: check the input")
	}
	if err := checkSource(req.GetSource()); err != nil {
		return nil, err
	}
	if !asksForReview(req) {
		ctx = withoutReviewers(ctx)
	}
	call := &objectCall{objectService: s, req: req, written: map[objectRef]*adminv1.ObjectChange{}}
	out, err := call.run(ctx)
	if err != nil && len(call.written) > 0 {
		return nil, partlyApplied(err)
	}
	return out, err
}

// partlyApplied returns the error of a call that has written some changes. It has no ObjectProblems, which mean that nothing has
// changed.
func partlyApplied(err error) error {
	const prefix = "only a part of the changes was made, so repeat the request"
	cause, ok := errors.AsType[*meta.Error](err)
	if !ok {
		return fmt.Errorf("%s: %w", prefix, err)
	}
	whole := *cause
	whole.Message = prefix + ": " + cause.Message
	return &whole
}

// run makes attempts until no concurrent change interferes.
func (c *objectCall) run(ctx context.Context) (*adminv1.ApplyObjectsResponse, error) {
	out, retry, err := c.attempt(ctx)
	if !retry {
		return out, err
	}
	if err := c.retryLock.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer c.retryLock.Release(1)
	for try := 1; ; try++ {
		out, retry, err = c.attempt(ctx)
		if !retry || try == maxEditAttempts {
			return out, err
		}
		select {
		case <-time.After(rand.N(maxRetryDelay)):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// objectCall is the state that the attempts of one ApplyObjects call share.
type objectCall struct {
	*objectService
	req *adminv1.ApplyObjectsRequest
	// confirmed holds the digests of the changes of the request's plan. It is nil before the first attempt, and without a plan.
	confirmed map[string]bool
	// written holds the changes that earlier attempts have written, in whole or in part.
	written map[objectRef]*adminv1.ObjectChange
	// consequences is nil until a plan is complete.
	consequences *consequences
	// removals is nil until a problem needs it.
	removals *removals
}

// attempt plans the request and writes the changes. retry is true if a concurrent change made the plan obsolete.
func (c *objectCall) attempt(ctx context.Context) (out *adminv1.ApplyObjectsResponse, retry bool, err error) {
	var p *objectPlan
	err = viewAsCaller(ctx, c.projects.ledger, "", func(v callerView) error {
		if err := v.SupportsObjects(); err != nil {
			return err
		}
		p, err = c.plan(ctx, v)
		return err
	})
	if err == nil {
		out = p.out
		err = c.checkConfirmed(p, out.GetPlan())
	}
	if err != nil || c.req.GetDryRun() {
		return out, false, err
	}
	for steps := p.steps; len(steps) > 0; {
		command, n := c.nextCommand(steps)
		if _, err := propose(ctx, c.projects.ledger, command); err != nil {
			// The draft accepted the command, so any rejection has a concurrent cause, which the next plan explains.
			return nil, slices.Contains(obsoletePlanKinds, meta.KindOf(err)), err
		}
		for _, step := range steps[:n] {
			for _, change := range step.changes {
				c.written[change.objectRef] = cmp.Or(c.written[change.objectRef], change.shown)
			}
		}
		steps = steps[n:]
	}
	for ref := range c.written {
		if input := p.input[ref]; input != nil && input.shown == nil && out.GetUnchanged() > 0 { // an earlier attempt changed it
			out.Unchanged--
		}
	}
	out.Changes = nil
	for _, ref := range slices.SortedFunc(maps.Keys(c.written), objectRef.compare) {
		out.Changes = append(out.Changes, c.written[ref])
	}
	return out, false, nil
}

var obsoletePlanKinds = []metav1.Kind{
	metav1.Kind_KIND_CONFLICT, metav1.Kind_KIND_UNKNOWN, metav1.Kind_KIND_PRECONDITION, metav1.Kind_KIND_FROZEN, metav1.Kind_KIND_TOO_LARGE,
}

// checkConfirmed rejects changes that the caller has not seen in a dry run.
func (c *objectCall) checkConfirmed(p *objectPlan, digest string) error {
	if c.req.GetPlan() == "" {
		return nil
	}
	if c.confirmed == nil {
		c.confirmed = map[string]bool{}
		for _, change := range p.changes {
			c.confirmed[change.digest] = digest == c.req.GetPlan()
		}
	}
	if slices.ContainsFunc(p.changes, func(change *objectChange) bool {
		return !c.confirmed[change.digest] && c.written[change.objectRef] == nil
	}) {
		return meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_UNSPECIFIED,
			"the registry has changed since the preview, so the changes would be different: preview them again")
	}
	return nil
}

// nextCommand returns a command with the first n steps.
func (c *objectCall) nextCommand(steps []objectStep) (command *metav1.Command, n int) {
	batch, objects, size := &metav1.ChangeObjects{}, 0, 0
	for ; n < len(steps); n++ {
		objects, size = objects+len(steps[n].changes), size+proto.Size(steps[n].step)
		if n > 0 && !steps[n-1].joined && (objects > c.objectsPerCommand || size > bytesPerCommand) {
			break
		}
		batch.Steps = append(batch.Steps, steps[n].step)
		if steps[n].changesPolicy {
			batch.PolicyRevision = &steps[0].policyRevision
		}
	}
	return &metav1.Command{Kind: &metav1.Command_ChangeObjects{ChangeObjects: batch}}, n
}
