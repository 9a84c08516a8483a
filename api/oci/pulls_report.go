package oci

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// gatherTime is how long a pull waits for others to share its proposal, and the pause after a proposal that failed.
	gatherTime = time.Second
	// maxLately bounds the manifests whose further pulls may wait. They must leave room below maxPulls.
	maxLately = 20_000
	// pullRows keeps a command far below the log's bound.
	pullRows = 1000
)

// reporter brings pulls into the ledger, where retention deletes by them. So a pull may be reported twice, but is not dropped
// without the ledger hearing of it. Only Run uses it.
//
//	idle ── pull ──► marker written ── gatherTime ──► report ── nothing pending ──► marker removed, idle
//	                                        ▲            │ failed, or repeats wait
//	                                        └────────────┘
type reporter struct {
	*Handler
	pending tally
	// lately are the manifests that were reported in the PullsInterval that ends at due. Their further pulls wait until then.
	lately map[pulled]bool
	due    time.Time
	// marked: PullsMarker is on disk. unmarkable and failing: the last attempt to write it, or to report, failed.
	marked, unmarkable, failing bool
}

// Run reports the pulls counted on this node until ctx ends, and then once more. It answers nil.
func (h *Handler) Run(ctx context.Context) error {
	h.reporting.Store(true)
	r := &reporter{Handler: h}
	if _, err := os.Lstat(h.PullsMarker); !errors.Is(err, fs.ErrNotExist) {
		r.marked, r.pending.lost = true, true
		h.Log.InfoContext(ctx, "this node stopped before it had reported all pulls: for retention, every image counts as pulled now")
	}
	for r.await(ctx) {
		r.report(ctx, r.unmarkable || !time.Now().Before(r.due))
	}
	patience := h.ProposeTimeout
	if r.failing {
		patience = gatherTime
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
	defer cancel()
	r.report(last, true)
	return nil
}

// await waits until there is something to report, and answers false when ctx ends. An idle node has no timer.
func (r *reporter) await(ctx context.Context) bool {
	var again <-chan time.Time
	if r.failing || r.pending.lost {
		again = time.After(0)
	} else if !r.pending.empty() {
		again = time.After(time.Until(r.due))
	}
	select {
	case <-r.pulls.some:
	case <-again:
	case <-ctx.Done():
		return false
	}
	r.mark(ctx)
	select {
	case <-time.After(min(gatherTime, r.PullsInterval)):
		return true
	case <-ctx.Done():
		return false
	}
}

// report proposes all that is pending, or only the manifests that were not reported lately.
func (r *reporter) report(ctx context.Context, all bool) {
	taken := r.pulls.take()
	r.pending.lost = r.pending.lost || taken.lost
	for key, n := range taken.counts {
		r.pending.add(pulled{strings.Clone(key.repository), key.digest}, n) // the name is part of a request, which it would keep
	}
	if r.pending.empty() {
		r.unmark()
		return
	}
	r.mark(ctx)
	if all {
		r.lately, r.due = map[pulled]bool{}, time.Now().Add(r.PullsInterval)
	}
	err := r.proposeNews(ctx)
	if errors.Is(ctx.Err(), context.Canceled) {
		return // the last report follows
	}
	if err != nil && !r.failing {
		r.Log.InfoContext(ctx, "pulls cannot be reported now, and are kept", "manifests", len(r.pending.counts), "error", err)
	}
	if r.failing = err != nil; r.pending.empty() {
		r.pending = tally{}
		r.unmark()
	}
}

// proposeNews stops at the first command that fails.
func (r *reporter) proposeNews(ctx context.Context) error {
	if r.pending.lost {
		if err := r.proposePulls(ctx, &metav1.AddPulls{Lost: true}); err != nil {
			return err
		}
		r.pending.lost = false
	}
	var news []pulled
	for key := range r.pending.counts {
		if !r.lately[key] {
			news = append(news, key)
		}
	}
	for keys := range slices.Chunk(news, pullRows) {
		add := &metav1.AddPulls{}
		for _, key := range keys {
			add.Pulls = append(add.Pulls, &metav1.PullCount{Repository: key.repository, Digest: key.digest.Bytes(), Count: r.pending.counts[key]})
		}
		if err := r.proposePulls(ctx, add); err != nil {
			return err
		}
		for _, key := range keys {
			if delete(r.pending.counts, key); len(r.lately) < maxLately {
				r.lately[key] = true
			}
		}
	}
	return nil
}

func (h *Handler) proposePulls(ctx context.Context, add *metav1.AddPulls) error {
	ctx, cancel := context.WithTimeout(ctx, h.ProposeTimeout)
	defer cancel()
	_, err := h.Ledger.Propose(ctx, &metav1.Command{
		Envelope: &metav1.Envelope{Actor: bookkeeper()},
		Kind:     &metav1.Command_AddPulls{AddPulls: add},
	})
	return err
}

// mark writes the marker. Where that fails, no pull waits for longer than gatherTime.
func (r *reporter) mark(ctx context.Context) {
	if r.marked || r.PullsMarker == "" {
		return
	}
	err := touch(r.PullsMarker)
	if err != nil && !r.unmarkable {
		r.Log.WarnContext(ctx, "pending pulls cannot be saved to disk: retention will miss them if this node is killed", "error", err)
	}
	r.marked, r.unmarkable = err == nil, err != nil
}

// unmark removes the marker, unless pulls have come meanwhile.
func (r *reporter) unmark() {
	if r.PullsMarker != "" && len(r.pulls.some) == 0 {
		_ = os.Remove(r.PullsMarker) // one that stays makes retention keep more, never less
		r.marked = false
	}
}

// touch makes a file that outlives a power cut. It is empty, so it needs no block of a full disk.
func touch(path string) error {
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		return err
	}
	folder, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer folder.Close()
	return folder.Sync()
}
