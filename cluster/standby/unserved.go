package standby

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxUnserved limits the failed layers that are remembered.
	maxUnserved = 100
	// recheckInterval is the minimum time between two checks of these layers, and recheckTimeout limits the check of one.
	recheckInterval, recheckTimeout = 10 * time.Second, 30 * time.Minute
	// idleFactor is the ratio of waiting to reading when damaged data is read again, because it may be large.
	idleFactor = 20
	// repairAdvice says how to replace the replica's missing and damaged layers.
	repairAdvice = "run `pontoon storage scrub --wait` and `pontoon storage status --wait 10m` at the primary site"
)

// unservedLayer is a layer that a pull has found missing or damaged, although it was not waiting to be copied.
type unservedLayer struct {
	meta.AdoptedBlob
	// image is an image that needs the layer, or the layer's digest.
	image string
}

// ReportUnserved records that a pull has found a key missing or damaged.
func (s *Standby) ReportUnserved(store, key string) {
	l, found := s.findLayer(store, key)
	s.mu.Lock()
	defer s.mu.Unlock()
	awaited := slices.ContainsFunc(s.queue, func(c *metav1.ReplicaCopy) bool { return c.GetKey() == key })
	if !found || awaited || len(s.unserved) == maxUnserved {
		return
	}
	s.unserved[key] = l
	pace.Signal(s.unservedAdded)
}

// findLayer returns the layer that is stored under a key, if the standby serves it. Status reports an unreadable state.
func (s *Standby) findLayer(store, key string) (l unservedLayer, found bool) {
	v, err := s.openView()
	if err != nil {
		return l, false
	}
	defer v.Close()
	object, err := v.Object(store, key)
	if err != nil || object.GetLive() == nil {
		return l, false
	}
	l.Digest = meta.Digest(object.GetLive().GetDigest())
	if l.Blob, err = v.BlobLocation(l.Digest); err != nil {
		return l, false
	}
	images, _, err := v.AffectedImages(l.Digest, 1)
	l.image = append(images, l.Digest.String())[0]
	return l, err == nil
}

func (s *Standby) unservedLayers() []unservedLayer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.unserved))
}

// checkUnserved returns an error that names images of the layers that pulls could not read.
func (s *Standby) checkUnserved(context.Context) error {
	const maxNames = 5
	var images []string
	for _, l := range s.unservedLayers() {
		images = append(images, l.image)
	}
	if len(images) == 0 {
		return nil
	}
	slices.Sort(images)
	images = slices.Compact(images)
	names := strings.Join(images[:min(len(images), maxNames)], ", ")
	return health.Advise(fmt.Errorf("pulls failed, because layers are missing or damaged in the replica, including those of %s", names),
		"check that the replica is mounted here; then "+repairAdvice)
}

// WatchLayers reports the layers that pulls could not read, until they are repaired or deleted. It returns when ctx is canceled.
func (s *Standby) WatchLayers(ctx context.Context) error {
	health.Watch(ctx, s.checkUnserved)
	health.Done(ctx, nil, time.Time{})
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.unservedAdded:
		}
		for delay := recheckInterval; len(s.unservedLayers()) > 0 && pace.Sleep(ctx, delay); {
			began := time.Now()
			s.recheckUnserved(ctx)
			delay = max(recheckInterval, idleFactor*time.Since(began))
		}
	}
}

// recheckUnserved forgets the layers that are intact or no longer served, and returns those that have the wrong content.
func (s *Standby) recheckUnserved(ctx context.Context) (damaged []meta.AdoptedBlob) {
	for _, l := range s.unservedLayers() {
		_, served := s.findLayer(l.GetStore(), l.GetKey())
		readCtx, cancel := context.WithTimeout(ctx, recheckTimeout)
		stored := paced.Layer{Key: replicaKey(l.AdoptedBlob), Digest: l.Digest.String(), Size: l.GetSize()}
		fault, err := paced.NewReader(0).Check(readCtx, s.cfg.Layers, stored)
		cancel()
		deleted := !served && s.Ready(ctx) == nil
		switch {
		case deleted, err == nil && fault == paced.Intact: // After an error, the layer stays reported.
			s.mu.Lock()
			delete(s.unserved, l.GetKey())
			s.mu.Unlock()
		case fault == paced.Wrong:
			damaged = append(damaged, l.AdoptedBlob)
		}
	}
	return damaged
}
