package oci

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// batchDelay is how long a pull waits to share a proposal with others. It is also the delay after a failed proposal.
	batchDelay = time.Second
	// maxRecent limits the manifests whose further pulls may be delayed. It must stay well below maxPulls.
	maxRecent = 20_000
	// pullRows is the usual limit of manifests in one command. Reads and writes wait while a command is applied, and each
	// manifest needs several lookups.
	pullRows = 100
	// backlogRows is the limit once a report has taken backlogAfter, so that a node with a distant leader keeps up, and at
	// shutdown. It stays far below the log's entry size limit.
	backlogRows  = 1000
	backlogAfter = time.Second
)

// reporter writes pulls to the metadata, where retention relies on them. A pull may be reported twice, but is never
// dropped without the loss being recorded. Only Run uses it.
//
//	idle ── pull ──► marker written ── batchDelay ──► report ── nothing pending ──► marker removed, idle
//	                                        ▲            │ failed, or repeated pulls are delayed
//	                                        └────────────┘
type reporter struct {
	*Handler
	pending pullCounts
	// recent holds the manifests reported in the PullsInterval that ends at due. Their further pulls are delayed until
	// then.
	recent map[pullKey]bool
	due    time.Time
	// marked is true while PullsMarker exists. failing is true if the last report failed.
	marked, failing bool
	// markerErr is the error of the last attempt to write the marker.
	markerErr error
}

// Run reports this node's pulls until ctx is done, and then once more. It always returns nil.
func (h *Handler) Run(ctx context.Context) error {
	h.reporting.Store(true)
	r := &reporter{Handler: h}
	if _, err := os.Lstat(h.PullsMarker); !errors.Is(err, fs.ErrNotExist) {
		r.marked, r.pending.lost = true, true
		h.Log.InfoContext(ctx, "this node stopped before it had reported all pulls: for retention, every image counts as pulled now")
	}
	for r.await(ctx) {
		r.report(ctx, r.markerErr != nil || !time.Now().Before(r.due), pullRows)
	}
	timeout := h.ProposeTimeout
	if r.failing {
		timeout = batchDelay
	}
	finalCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	r.report(finalCtx, true, backlogRows)
	return nil
}

// await blocks until there is something to report. It returns false when ctx is done. An idle node runs no timer.
func (r *reporter) await(ctx context.Context) bool {
	var retry <-chan time.Time
	var due time.Time
	if r.failing || r.pending.lost {
		retry = time.After(0)
	} else if !r.pending.empty() {
		retry, due = time.After(time.Until(r.due)), r.due
	}
	health.Schedule(ctx, time.Time{}, due)
	select {
	case <-r.pulls.nonEmpty:
	case <-retry:
	case <-ctx.Done():
		return false
	}
	health.Progress(ctx)
	r.writeMarker(ctx)
	select {
	case <-time.After(min(batchDelay, r.PullsInterval)):
		return true
	case <-ctx.Done():
		return false
	}
}

// report proposes all pending pulls or, if all is false, only those of manifests that were not reported recently. rows is
// the initial limit of manifests in one command.
func (r *reporter) report(ctx context.Context, all bool, rows int) {
	taken := r.pulls.take()
	r.pending.lost = r.pending.lost || taken.lost
	for key, n := range taken.counts {
		r.pending.add(pullKey{strings.Clone(key.repository), key.digest}, n) // the substring would keep the request's path in memory
	}
	if r.pending.empty() {
		r.removeMarker()
		return
	}
	r.writeMarker(ctx)
	if all {
		r.recent, r.due = map[pullKey]bool{}, time.Now().Add(r.PullsInterval)
	}
	err := r.proposePending(ctx, rows)
	if errors.Is(ctx.Err(), context.Canceled) {
		return // Run makes a final report
	}
	health.Done(ctx, errors.Join(err, r.markerErr), time.Now())
	if err != nil && !r.failing {
		r.Log.InfoContext(ctx, "pulls cannot be reported now, and are kept", "manifests", len(r.pending.counts), "error", err)
	}
	r.failing = err != nil
	if r.pending.empty() {
		r.pending = pullCounts{}
		r.removeMarker()
	}
}

// proposePending proposes the pending pulls of manifests that are not in recent. It stops at the first error.
func (r *reporter) proposePending(ctx context.Context, rows int) error {
	if r.pending.lost {
		if err := r.proposePulls(ctx, &metav1.AddPulls{Lost: true}); err != nil {
			return err
		}
		r.pending.lost = false
	}
	var due []pullKey
	for key := range r.pending.counts {
		if !r.recent[key] {
			due = append(due, key)
		}
	}
	began := time.Now()
	for len(due) > 0 {
		if time.Since(began) >= backlogAfter {
			rows = backlogRows
		}
		keys := due[:min(rows, len(due))]
		due = due[len(keys):]
		health.Progress(ctx)
		add := &metav1.AddPulls{}
		for _, key := range keys {
			pull := &metav1.PullCount{Repository: key.repository, Digest: key.digest.Bytes(), Count: r.pending.counts[key]}
			add.Pulls = append(add.Pulls, pull)
		}
		if err := r.proposePulls(ctx, add); err != nil {
			return err
		}
		for _, key := range keys {
			delete(r.pending.counts, key)
			if len(r.recent) < maxRecent {
				r.recent[key] = true
			}
		}
	}
	return nil
}

func (h *Handler) proposePulls(ctx context.Context, add *metav1.AddPulls) error {
	ctx, cancel := context.WithTimeout(ctx, h.ProposeTimeout)
	defer cancel()
	_, err := h.Ledger.Propose(ctx, &metav1.Command{
		Envelope: &metav1.Envelope{Actor: pullsActor()},
		Kind:     &metav1.Command_AddPulls{AddPulls: add},
	})
	return err
}

// writeMarker creates the marker file. While that fails, no pull is delayed for longer than batchDelay.
func (r *reporter) writeMarker(ctx context.Context) {
	if r.marked || r.PullsMarker == "" {
		return
	}
	err := touch(r.PullsMarker)
	if err != nil && r.markerErr == nil {
		r.Log.WarnContext(ctx, "pending pulls cannot be saved to disk: retention will miss them if this node is killed", "error", err)
	}
	r.marked, r.markerErr = err == nil, health.Advise(err, "make the data directory writable; the next pull checks it again")
}

// removeMarker removes the marker file, unless new pulls have arrived.
func (r *reporter) removeMarker() {
	if r.PullsMarker != "" && len(r.pulls.nonEmpty) == 0 {
		_ = os.Remove(r.PullsMarker) // a leftover marker only makes retention keep more
		r.marked = false
	}
}

// touch durably creates a file. The file is empty, so it needs no data block on a full disk.
func touch(path string) error {
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	return dir.Sync()
}
