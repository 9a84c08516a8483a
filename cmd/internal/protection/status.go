package protection

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// The values of Loss.kind.
const (
	lossOfNode   = "node"
	lossOfRegion = "region"
	lossOfDisks  = "disks"
	lossOfBucket = "bucket"
	lossOfSite   = "site"

	lossOfRegionalStore = "regional_store"
	lossOfWholeRegion   = "whole_region"
)

// otherJobAdvice applies to a problem that has its own line and advice in the status.
const otherJobAdvice = "solve the problems in `pontoon status`"

// request requests a verification unless one was requested since the given time. It reports whether that has finished.
func (j *Job) request(since time.Time) (done bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.requested.Before(since) {
		j.requested = since
	}
	return !slices.ContainsFunc(j.checks, func(c *check) bool { return c.answered.Before(since) })
}

// report combines the results with what is known now (PROTECT-1). It lacks the loss of a node.
func (j *Job) report(ctx context.Context) (*adminv1.VerifyProtectionResponse, error) {
	f, err := j.readFacts(ctx)
	if err != nil {
		return nil, err
	}
	out := &adminv1.VerifyProtectionResponse{Protection: &adminv1.Protection{}}
	disks := &adminv1.Loss{Detail: "backups are off", Advice: "set backup.enabled"}
	site := &adminv1.Loss{Detail: "there is no replica", Advice: "configure the replica section"}
	if j.cfg.Primary != nil {
		disks = j.evaluate(ctx, j.cfg.Primary, f, &out.Problems)
	}
	if j.cfg.Replica != nil {
		site = j.evaluate(ctx, j.cfg.Replica, f, &out.Problems)
	}
	if j.cfg.Primary != nil && j.cfg.Primary.InDataDir && site.GetSurvivable() {
		disks = asLoss(lossOfDisks, site, "restore from the replica")
	} else {
		disks = asLoss(lossOfDisks, disks, "restore the backup")
	}
	out.Protection.Losses = []*adminv1.Loss{
		disks, asLoss(lossOfBucket, site, "refill from the replica"), asLoss(lossOfSite, site, "fail over to the replica"),
	}
	if images := j.inventory.images.Load(); images != nil {
		out.Protection.LostImages, out.Protection.LostImageCount = (*images)[:min(len(*images), maxNamed)], int64(len(*images))
	}
	out.Problems = slices.Compact(out.GetProblems())
	return out, nil
}

// asLoss returns a copy of l for a kind of loss. recovery is its detail if it is survivable.
func asLoss(kind string, l *adminv1.Loss, recovery string) *adminv1.Loss {
	l = proto.CloneOf(l)
	l.Kind = kind
	if l.GetSurvivable() {
		l.Detail = recovery
	}
	return l
}

// evaluate returns whether the registry could be recovered from a site. It appends to problems what a requested verification reports.
func (j *Job) evaluate(ctx context.Context, s *Site, f facts, problems *[]string) *adminv1.Loss {
	lag, siteErr := s.Lag(ctx)
	if f.paused {
		siteErr = errPaused
	}
	if j.cfg.Log == nil {
		lag = time.Since(time.Unix(0, f.latest.GetWallTime()))
	}
	l, setup := &adminv1.Loss{}, j.setup(s, f)
	if s.InDataDir {
		l.Detail, l.Advice = "the layers or backups are inside cluster.datadir", "move them to other storage"
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, c := range j.checks {
		if c.site != s {
			continue
		}
		detail, advice := j.objection(c, setup, siteErr)
		if l.GetDetail() == "" {
			l.Detail, l.Advice = detail, advice
		}
		if c.found != "" {
			*problems = append(*problems, c.name+": "+c.found)
		} else if detail != "" {
			*problems = append(*problems, detail)
		}
		older := l.GetVerified() == nil || c.result.Began.Before(l.GetVerified().AsTime())
		if older && !c.result.Began.IsZero() {
			l.Verified = timestamppb.New(c.result.Began)
		}
	}
	if l.GetDetail() == "" {
		l.Survivable, l.AtRisk = true, durationpb.New(max(0, lag))
	}
	return l
}

// objection returns why a check proves nothing now, and what to do. Both are empty if the check can be relied on.
func (j *Job) objection(c *check, setup string, siteErr error) (detail, advice string) {
	const verifyNow = "run `pontoon storage verify`"
	blocked := cmp.Or(siteErr, c.blocked)
	switch {
	case blocked != nil && !errors.Is(blocked, ErrPending):
		return blocked.Error(), otherJobAdvice
	case !j.cfg.Scheduled && j.isTooOld(c.result):
		return "not verified, because backup.verify.enabled is false", verifyNow
	case blocked != nil:
		return blocked.Error(), "wait, or " + verifyNow
	case c.result.Setup != setup:
		return "not verified since the store has changed", verifyNow
	case c.failure() != nil:
		return "the verification of " + c.name + " has failed", c.advice
	case j.isTooOld(c.result):
		return "the last verification is too old", verifyNow
	}
	return "", ""
}

// AddNodeLoss completes p with the loss of a node. tolerance is the number of voters that may fail, and sharedStore is false if the
// layers are in a node's data directory. Unless the other nodes can continue, the recovery is that from the loss of all disks.
func AddNodeLoss(p *adminv1.Protection, tolerance int, sharedStore bool) {
	l := &adminv1.Loss{Kind: lossOfNode, Survivable: true, AtRisk: durationpb.New(0), Detail: "the other nodes continue"}
	if tolerance < 1 || !sharedStore {
		disks := p.GetLosses()[0]
		l = asLoss(lossOfNode, disks, "the registry stops; "+disks.GetDetail())
	}
	p.Losses = slices.Insert(p.GetLosses(), 0, l)
}
