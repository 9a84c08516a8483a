package verification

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
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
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

const (
	noReplica  = "there is no replica"
	onDataDisk = "the layers or backups are on the file system of cluster.datadir"
	moveAdvice = "use separate storage"
)

// loss returns nil for Separate. detail names the locations.
func (s Sharing) loss(detail string) *adminv1.Loss {
	switch s {
	case Shared:
		return &adminv1.Loss{Detail: detail, Advice: moveAdvice}
	case MaybeShared:
		return notChecked(detail, moveAdvice+", or set backup.verify.separatedisks if that mount spans several disks")
	}
	return nil
}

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
	f, err := j.cfg.readFacts(ctx)
	if err != nil {
		return nil, err
	}
	out := &adminv1.VerifyProtectionResponse{Protection: &adminv1.Protection{}}
	disks := &adminv1.Loss{Detail: "backups are off", Advice: "set backup.enabled"}
	site := &adminv1.Loss{Detail: noReplica, Advice: "configure the replica section"}
	if j.cfg.Primary != nil {
		disks = j.evaluate(ctx, j.cfg.Primary, f, &out.Problems)
	}
	if j.cfg.Replica != nil {
		site = j.evaluate(ctx, j.cfg.Replica, f, &out.Problems)
	}
	if j.sharesDataDisk(j.cfg.Primary, f) != nil && site.GetSurvivable() {
		disks = asLoss(lossOfDisks, site, "restore from the replica")
	} else {
		disks = asLoss(lossOfDisks, disks, "restore the backup")
	}
	sharing := j.placementOf(j.cfg.Replica).WithOtherStore
	shared := sharing.loss("the replica is in the bucket or file system of the primary store or an imported store, or its marker is")
	if sharing == Shared {
		site = shared
	}
	site = worse(site, shared)
	if len(j.cfg.Regions) > 0 { // Regions.AddLosses takes this result from the loss of the bucket, which all releases remove.
		var layers *adminv1.Loss
		site, layers = j.evaluateRegions(ctx, f, &out.Problems)
		disks = worse(disks, layers)
	}
	var secret *adminv1.Loss
	if j.cfg.SecretAtRisk != nil && j.cfg.SecretAtRisk(ctx) {
		secret = &adminv1.Loss{
			Detail: "the cluster secret is inside cluster.datadir, and a restore without it loses passwords, webhooks and keys",
			Advice: "copy it to a safe place, and set cluster.secretfile to the copy",
		}
	}
	wholeSite := site
	if slices.ContainsFunc(j.cfg.Regions, j.mayShareSite) || j.mayShareSite(j.cfg.Replica) {
		wholeSite = worse(site, notChecked("two stores have the same endpoint, AWS region or Azure account", siteAdvice))
	}
	if len(j.cfg.Regions) == 0 { // The nodes of other regions have the secret too.
		wholeSite = worse(wholeSite, secret)
	}
	out.Protection.Losses = []*adminv1.Loss{
		worse(disks, secret), asLoss(lossOfBucket, site, "refill from the replica"),
		asLoss(lossOfSite, wholeSite, "fail over to the replica"),
	}
	if images := j.inventory.images.Load(); images != nil {
		out.Protection.LostImages, out.Protection.LostImageCount = (*images)[:min(len(*images), maxNamed)], int64(len(*images))
	}
	out.Problems = slices.Compact(out.GetProblems())
	return out, nil
}

func (j *Job) mayShareSite(s *Site) bool { return j.placementOf(s).MayShareSite }

// asLoss returns a copy of l for a kind of loss. recovery is its detail if it is survivable.
func asLoss(kind string, l *adminv1.Loss, recovery string) *adminv1.Loss {
	l = proto.CloneOf(l)
	l.Kind = kind
	if l.GetSurvivable() {
		l.Detail = recovery
	}
	return l
}

// worse returns l, or the result of other with the kind of l if that is worse. A known risk is worse than a missing check. other
// may be nil.
func worse(l, other *adminv1.Loss) *adminv1.Loss {
	isRisk := l.GetNotChecked() && !other.GetNotChecked()
	if other == nil || other.GetSurvivable() || (!l.GetSurvivable() && !isRisk) {
		return l
	}
	return asLoss(l.GetKind(), other, "")
}

func notChecked(detail, advice string) *adminv1.Loss {
	return &adminv1.Loss{NotChecked: true, Detail: detail, Advice: advice}
}

// sharesDataDisk returns nil unless a site, which may be nil, could be lost with the data directory.
func (j *Job) sharesDataDisk(s *Site, f facts) *adminv1.Loss {
	p := j.placementOf(s)
	switch {
	case s != nil && s.InDataDir:
		return Shared.loss("the layers or backups are inside cluster.datadir")
	case p.BackupsOnDataDisk && f.members <= 1: // Several members check that they share the backup directory.
		return Shared.loss(onDataDisk)
	}
	return p.OnDataDisk.loss(onDataDisk)
}

// evaluateRegions returns whether all regional stores are separate and have their layers, and whether the verified stores together
// have every layer. One region's backup is needed for no loss, so its failure is only a problem.
func (j *Job) evaluateRegions(ctx context.Context, f facts, problems *[]string) (stores, layers *adminv1.Loss) {
	layers = &adminv1.Loss{Survivable: true}
	separate := &adminv1.Loss{Survivable: true}
	failed, filled, complete := 0, false, false
	for _, s := range j.cfg.Regions {
		result, row := j.evaluate(ctx, s, f, problems), f.regions.Named(s.Region)
		switch {
		case s.Source == nil:
		case !result.GetSurvivable():
			layers = worse(layers, result)
			failed++
		case row.GetState() == metav1.RegionStoreState_REGION_STORE_STATE_FILLED && !row.GetScanning() && row.GetBacklog() == 0:
			filled = true
			complete = complete || row.GetPending().GetBlobs() == 0
		}
		const problem = " shares a bucket or file system with another, or its marker does"
		shared := j.placementOf(s).WithOtherStore.loss("region " + s.Region + problem)
		separate = worse(separate, shared)
	}
	stores = worse(layers, separate)
	if complete || (filled && failed < f.regions.Required()) {
		return stores, nil
	}
	return stores, layers
}

// evaluate returns whether the registry could be recovered from a site. It appends to problems what a requested verification reports.
func (j *Job) evaluate(ctx context.Context, s *Site, f facts, problems *[]string) *adminv1.Loss {
	lag, siteErr := s.Lag(ctx)
	if f.paused {
		siteErr = errPaused
	} else if j.cfg.storesChanged(ctx) {
		siteErr = ErrPending
	}
	if j.cfg.Log == nil {
		lag = time.Since(time.Unix(0, f.latest.GetWallTime()))
	}
	l, setup := &adminv1.Loss{Survivable: true, AtRisk: durationpb.New(max(0, lag))}, j.setup(s, f)
	l = worse(l, j.sharesDataDisk(s, f))
	var verified *timestamppb.Timestamp
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, c := range j.checks {
		if c.site != s {
			continue
		}
		objection := j.objection(c, setup, siteErr)
		l = worse(l, objection)
		if c.placement.RulesUnread { // This is not a problem, because the permission is optional.
			l = worse(l, notChecked(c.name+" (lifecycle rules) could not be read", unreadAdvice))
		}
		if c.placement.RulesHidden {
			l = worse(l, notChecked("Azure does not show its lifecycle rules", hiddenAdvice))
		}
		if c.found != "" {
			*problems = append(*problems, c.name+": "+c.found)
		} else if objection != nil {
			*problems = append(*problems, objection.GetDetail())
		}
		older := verified == nil || c.result.Began.Before(verified.AsTime())
		if older && !c.result.Began.IsZero() {
			verified = timestamppb.New(c.result.Began)
		}
	}
	l.Verified = verified
	return l
}

// objection returns why a check proves nothing now, or nil if the check can be relied on.
func (j *Job) objection(c *check, setup string, siteErr error) *adminv1.Loss {
	const verifyNow = "run `pontoon storage verify`"
	blocked := cmp.Or(siteErr, c.blocked)
	switch {
	case blocked != nil && !errors.Is(blocked, ErrPending):
		return &adminv1.Loss{Detail: blocked.Error(), Advice: otherJobAdvice}
	case !j.cfg.Scheduled && j.isTooOld(c.result):
		return notChecked("not verified, because backup.verify.enabled is false", verifyNow)
	case blocked != nil:
		return notChecked(blocked.Error(), "wait, or "+verifyNow)
	case c.result.Setup != setup:
		return notChecked("not verified since the store has changed", verifyNow)
	case c.result.Problem != "":
		return &adminv1.Loss{Detail: "the verification of " + c.name + " has failed", Advice: c.advice}
	case c.unreachable != nil:
		return notChecked(c.name+" could not be checked", otherJobAdvice)
	case j.isTooOld(c.result):
		return notChecked("the last verification is too old", verifyNow)
	}
	return nil
}
