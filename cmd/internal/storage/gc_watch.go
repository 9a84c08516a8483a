package storage

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

const (
	// A node polls the collection cycles, the ownership marker (one small request to the store) and the bucket settings
	// at these intervals.
	cyclePollInterval  = 5 * time.Second
	markerPollInterval = time.Minute
	bucketPollInterval = time.Hour
)

// Watch polls the ownership marker, the bucket settings and the cycles until ctx is canceled, and logs changes. The
// results are used only for status and metrics. Watch also maintains the reserve of a store that this cluster owns.
func (g *Collector) Watch(ctx context.Context) error {
	tick := time.NewTicker(cyclePollInterval)
	defer tick.Stop()
	var markerPolled, bucketPolled, reserveFilled time.Time
	health.Schedule(ctx, time.Time{}, time.Time{})
	health.Watch(ctx, g.ownerProblem)
	if g.owner.storeIdentity != nil { // the marker matters only if this is the cluster's store
		select {
		case <-g.owner.storeIdentity.Looked():
		case <-ctx.Done():
			return nil
		}
	}
	for {
		next := *g.observed.Load()
		if time.Since(bucketPolled) >= bucketPollInterval && g.owner.wrongStoreReason() == "" && g.pollBucket(ctx, &next) {
			bucketPolled = time.Now()
		}
		markerIsDue := time.Since(markerPolled) >= markerPollInterval || g.ownerProblem(ctx) != nil
		if markerIsDue && g.owner.wrongStoreReason() == "" && g.pollMarker(ctx) {
			markerPolled = time.Now()
			if time.Since(reserveFilled) >= reserveInterval && g.owner.mark.Last().Held == nil && g.member.cfg.ReadOnly() == nil {
				g.member.Stores.Primary().fillReserve(ctx)
				reserveFilled = time.Now()
			}
		}
		g.pollCycles(ctx, &next)
		g.observed.Store(&next)
		health.Done(ctx, nil, time.Now().Add(cyclePollInterval))
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// ownerProblem returns the reason why the last read of the ownership marker forbids deleting. A paused cluster has none,
// because the advice to take ownership could harm the cluster that owns the store.
func (g *Collector) ownerProblem(ctx context.Context) error {
	mark := g.owner.mark.Last()
	if mark == nil || mark.Held == nil || g.owner.wrongStoreReason() != "" {
		return nil
	}
	return g.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		if paused, err := v.Paused(); paused || err != nil {
			return err
		}
		return errors.New(mark.Problem())
	})
}

// pollMarker reads the ownership marker and reports whether that succeeded. The marker itself logs when this cluster may
// not delete.
func (g *Collector) pollMarker(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	_, err := g.owner.mark.Look(ctx)
	return err == nil // other checks report a missing quorum, cluster or store
}

// pollBucket inspects the bucket settings, logs each new finding, and reports whether the inspection succeeded.
func (g *Collector) pollBucket(ctx context.Context, into *gcObservation) bool {
	ctx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	findings, err := g.member.Stores.Primary().inspect(ctx, g.cfg.Uploads)
	if err != nil {
		return false // the store's health check reports this
	}
	for _, finding := range findings {
		switch {
		case slices.Contains(into.findings, finding):
		case finding.Grave:
			g.log.Error("the bucket is DANGEROUS for a registry: "+finding.Text, "finding", finding.Name)
		default:
			g.log.Warn("the bucket: "+finding.Text, "finding", finding.Name)
		}
	}
	into.findings = findings
	return true
}

// pollCycles reads the running and the last cycle. Without a quorum, it keeps the previous values.
func (g *Collector) pollCycles(ctx context.Context, into *gcObservation) {
	ctx, cancel := context.WithTimeout(ctx, scrapeTimeout)
	defer cancel()
	_ = g.ledger.View(ctx, meta.Read{}, func(v *meta.View) error { // the next poll retries
		row, err := v.Collection()
		if err != nil {
			return err
		}
		history, err := v.Cycles(1)
		if err != nil {
			return err
		}
		into.hasCycles, into.running, into.last = true, row.GetRunning(), nil
		if len(history) > 0 {
			into.last = history[0]
		}
		return nil
	})
}
