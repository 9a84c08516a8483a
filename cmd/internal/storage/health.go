package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// storeHealth detects a store that responds but rejects requests, for example after its keys were rotated or its
// directory became read-only. It counts only errors that affect all requests, as classified by explain. It observes real
// requests, and also runs a write probe after a rejection and when no layer has been written for a while, so a problem is
// noticed without a push.
//
//	request rejected ─► probe ─► rejected too: unhealthy ─► the probe or a request succeeds: healthy
//	                          └► accepted: unhealthy only after maxRejections rejected requests in a row
//
// A store or proxy may reject only large or multipart uploads. An accepted write that is smaller than a rejected one therefore
// counts only as much as the probe. A large test upload then keeps the problem current, because an unready node gets no pushes.
type storeHealth struct {
	explain func(error) string
	// probe checks that a push could write; see Store.probeWrite.
	probe func(context.Context) error
	// probeUpload checks that the store accepts a large layer, and lastUploadProbe is when run last called it.
	probeUpload     func(context.Context) error
	lastUploadProbe time.Time
	// askedByPeer is set when another node, whose writes fail, compares itself with this node.
	askedByPeer atomic.Bool
	log         *slog.Logger
	// wake signals run to probe immediately.
	wake      chan struct{}
	isReplica atomic.Bool
	isFull    atomic.Bool // true if the latest problem was a lack of space

	mu            sync.Mutex // guards the fields below
	writes, reads accessHealth
	largeWrites   accessHealth // the result of probeUpload
	// fixedCredentials explains why SIGHUP cannot load new credentials. It is empty if SIGHUP can.
	fixedCredentials string
}

// accessHealth is the health of either reads or writes.
type accessHealth struct {
	// name is "reads", "writes" or "large layers".
	name string
	// problem explains why the store rejects requests and what to do. It is empty while the store is healthy.
	problem string
	// missing is true if the problem is that the bucket does not exist.
	missing bool
	// rejections counts the rejections since the last success. lastRejection is the time of the latest one.
	rejections    int
	lastRejection time.Time
	lastReason    string
	lastSuccess   time.Time
	// rejectedSize is the size of the largest upload among the rejections.
	rejectedSize int64
	// probeRejected records that the probe was rejected too, so a successful probe means that the problem is fixed.
	probeRejected bool
	// probeErr is the result of the last probe since the last success. It may also be a timeout.
	probeErr error
}

const (
	// maxRejections consecutive rejected requests make the store unhealthy even if the probe succeeds.
	maxRejections = 3
	// observationTTL is how long a successful write makes a probe unnecessary, and how long a problem lasts that only
	// real requests have encountered.
	observationTTL = 30 * time.Second
	// probeInterval is how often a store that rejects writes is probed.
	probeInterval = 5 * time.Second
	// peerUploadInterval limits the test uploads of a healthy node, because a versioned bucket keeps them.
	peerUploadInterval = 10 * time.Minute
)

func newStoreHealth(explain func(error) string, log *slog.Logger) *storeHealth {
	return &storeHealth{
		explain: explain,
		log:     log,
		wake:    make(chan struct{}, 1),
		writes:  accessHealth{name: "writes"},
		reads:   accessHealth{name: "reads"},

		largeWrites: accessHealth{name: "large layers"},
		probeUpload: alwaysOK,
	}
}

// Observe implements blobs.Observer.
func (h *storeHealth) Observe(c blobs.Call) {
	switch c.Action {
	case "finish":
		h.recordSized(&h.writes, c.UploadSize, c.Err)
	case "writer", "write", "save", "close":
		if c.Err != nil {
			h.recordSized(&h.writes, c.UploadSize, c.Err)
		} else if c.Action == "close" { // the others may not have reached the store, and only finish proves a size
			h.record(&h.writes, nil)
		}
	case "open", "read", "stat":
		h.record(&h.reads, c.Err)
	}
}

// record records the outcome of a real request.
func (h *storeHealth) record(access *accessHealth, err error) { h.recordSized(access, 0, err) }

// recordSized is like record, for a request of an upload that has reached size bytes.
func (h *storeHealth) recordSized(access *accessHealth, size int64, err error) {
	reason := ""
	if err != nil {
		reason = h.explain(err)
		if reason == "" {
			return // specific to this request, or no response, which the circuit breaker handles
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if reason == "" {
		access.probeErr = nil
		if size >= access.rejectedSize || access.anySuccessClears() {
			h.setHealthy(access)
		}
		return
	}
	access.rejections, access.lastRejection = access.rejections+1, time.Now()
	access.lastReason, access.rejectedSize = reason, max(access.rejectedSize, size)
	if access.problem != "" || access.rejections >= maxRejections {
		h.setUnhealthy(access, reason, err)
		return
	}
	pace.Signal(h.wake)
}

// anySuccessClears reports whether even a small accepted write ends the rejections: they included the probe, or have not recurred.
func (a *accessHealth) anySuccessClears() bool {
	return a.probeRejected || time.Since(a.lastRejection) >= observationTTL
}

// setHealthy clears the problem of access. The caller must hold h.mu.
func (h *storeHealth) setHealthy(access *accessHealth) {
	if access.problem != "" {
		h.log.Info("the store accepts requests again", "way", access.name)
	}
	*access = accessHealth{name: access.name, lastSuccess: time.Now()}
}

// setUnhealthy sets the problem of access. The caller must hold h.mu.
func (h *storeHealth) setUnhealthy(access *accessHealth, reason string, err error) {
	if access.problem == "" {
		h.log.Warn("the store rejects "+access.name+": "+reason, "error", err)
	}
	access.problem, access.missing = reason, errors.Is(err, s3.ErrNoBucket)
	h.isFull.Store(errors.Is(err, blobs.ErrNoRoom) || errors.Is(err, syscall.ENOSPC))
}

// isMissing reports whether the bucket does not exist.
func (h *storeHealth) isMissing() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.writes.missing || h.reads.missing
}

// jobProblem returns the problem as an error that identifies the store by its current role.
func (h *storeHealth) jobProblem(context.Context) error {
	problem := h.problem()
	switch {
	case problem == "":
		return nil
	case h.isReplica.Load():
		return health.Identify(errors.New(problem), jobs.ReplicaRejects, jobs.Replica)
	case h.isFull.Load():
		return health.Identify(errors.New(problem), jobs.StoreFull, jobs.Store)
	case h.isMissing():
		return health.Identify(errors.New(problem), jobs.StoreMissing, jobs.Store)
	}
	return health.Identify(errors.New(problem), jobs.StoreRejects, jobs.Store)
}

// problem describes what the store rejects and what to do. It returns "" while the store is healthy.
func (h *storeHealth) problem() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, access := range []accessHealth{h.writes, h.largeWrites, h.reads} {
		if access.problem != "" {
			text := fmt.Sprintf("it rejects %s: %s", access.name, access.problem)
			if h.fixedCredentials != "" {
				text += ". If you change the credentials, note that " + h.fixedCredentials
			}
			return text
		}
	}
	return ""
}

// rejectedWrite returns an error if the store has rejected the last real write, and that was recent.
func (h *storeHealth) rejectedWrite() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Since(h.writes.lastRejection) < observationTTL {
		return errors.New(h.writes.lastReason)
	}
	return nil
}

// probeError returns the error of the last write probe, unless a write has succeeded since, or that of the last test upload.
func (h *storeHealth) probeError() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return cmp.Or(h.writes.probeErr, h.largeWrites.probeErr)
}

// SetFixedCredentials records why SIGHUP cannot load new credentials, for the advice in the store's health check.
func (s *Store) SetFixedCredentials(reason string) {
	s.health.mu.Lock()
	defer s.health.mu.Unlock()
	s.health.fixedCredentials = reason
}

// run probes the store after a rejection and whenever probeDue reports true, until ctx is canceled.
func (h *storeHealth) run(ctx context.Context) error {
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	health.Watch(ctx, h.jobProblem)
	for {
		health.Done(ctx, nil, time.Now().Add(probeInterval))
		woken := false
		select {
		case <-ctx.Done():
			return nil
		case <-h.wake:
			woken = true
		case <-tick.C:
		}
		if woken || h.probeDue() {
			h.runProbe(ctx)
		}
		if h.uploadProbeDue(h.askedByPeer.Swap(false)) {
			h.runUploadProbe(ctx)
		}
	}
}

// probeDue reports whether writes are being rejected, or none has succeeded recently.
func (h *storeHealth) probeDue() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.writes.problem != "" || time.Since(h.writes.lastSuccess) >= observationTTL
}

// runProbe runs the write probe and records its outcome. It also clears a read problem that has not recurred recently.
func (h *storeHealth) runProbe(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	err := h.probe(limited)
	h.mu.Lock()
	defer h.mu.Unlock()
	access := &h.writes
	access.probeErr = err
	reason := ""
	if err != nil {
		reason = h.explain(err)
		if reason == "" {
			return // an error that is not a rejection, such as no response, which the circuit breaker handles
		}
	}
	switch {
	case reason != "":
		access.probeRejected = true
		h.setUnhealthy(access, reason, err)
	case access.anySuccessClears():
		h.setHealthy(access)
	}
	if access := &h.reads; access.problem != "" && time.Since(access.lastRejection) >= observationTTL {
		h.setHealthy(access)
	}
}

// probeForPeer runs the probe for a node whose writes fail. It also requests a test upload, so that the other node stays ready if
// the store rejects the large layers of all nodes.
func (h *storeHealth) probeForPeer(ctx context.Context) error {
	err := h.probe(ctx)
	h.askedByPeer.Store(err == nil)
	return err
}

// uploadProbeDue reports whether the store accepts the probe, but may reject large layers.
func (h *storeHealth) uploadProbeDue(askedByPeer bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.writes.probeErr != nil:
		return false
	case h.writes.rejections > 0, h.largeWrites.problem != "":
		return time.Since(h.lastUploadProbe) >= observationTTL
	}
	return askedByPeer && time.Since(h.lastUploadProbe) >= peerUploadInterval
}

// runUploadProbe runs the test upload and records its outcome. Only a rejection counts, because a slow link may cause a timeout.
func (h *storeHealth) runUploadProbe(ctx context.Context) {
	health.Progress(ctx)
	ctx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	h.lastUploadProbe = time.Now()
	err := h.probeUpload(ctx)
	h.mu.Lock()
	defer h.mu.Unlock()
	if err == nil || h.explain(err) == "" {
		h.setHealthy(&h.largeWrites)
		return
	}
	h.largeWrites.probeErr = err
	h.setUnhealthy(&h.largeWrites, h.explain(err), err)
}
