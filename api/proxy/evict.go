package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// minIdleTime protects a recently pulled image from eviction by size, because its layers may still be downloading.
	minIdleTime = 10 * time.Minute
	// scanBatch is the number of manifests read in one View. The pause after a scan is scanPauseFactor times its
	// duration.
	scanBatch, scanPauseFactor = 500, 100
	// removalStep limits the layer links that one command may remove with a repository.
	removalStep = 1000
	// rescanInterval is the delay before the next scan if images are due for eviction but must be kept for now.
	// probeInterval is that delay if they are kept only because the upstream is down.
	rescanInterval, probeInterval = 10 * time.Minute, time.Minute
)

// evictionState is the leader's eviction schedule for one revision of a proxy. Times are from the leader's clock.
type evictionState struct {
	revision uint64
	// due is when an image may next become evictable. notBefore is the earliest time for the next scan, which limits the
	// load.
	due, notBefore time.Time
	// scannedIndex is the log index of the last scan.
	scannedIndex uint64
	// withdrawn maps each REPOSITORY:TAG that the upstream has removed to the time of that check.
	withdrawn map[string]time.Time
	// err is the error of the last scan.
	err error
}

// evict scans the proxies that may have something to evict.
func (p *Proxy) evict(ctx context.Context, states map[string]*evictionState) error {
	var all []*metav1.Proxy
	var index uint64
	err := p.viewLocal(ctx, func(v *meta.View) (err error) {
		if paused, err := v.Paused(); paused || err != nil { // a restored state lacks the pulls since its snapshot
			return err
		}
		index = v.Index()
		all, err = v.Proxies().All()
		return err
	})
	maps.DeleteFunc(states, func(pattern string, e *evictionState) bool {
		return !slices.ContainsFunc(all, func(current *metav1.Proxy) bool {
			return current.GetRepositories() == pattern && current.GetSet().GetIndex() == e.revision
		})
	})
	for _, proxy := range all {
		e, started := cmp.Or(states[proxy.GetRepositories()], &evictionState{revision: proxy.GetSet().GetIndex()}), time.Now()
		states[proxy.GetRepositories()] = e
		if p.cfg.ReadOnly != nil || started.Before(e.notBefore) ||
			(started.Before(e.due) && (proxy.GetSize() == 0 || index == e.scannedIndex)) {
			err = errors.Join(err, e.err)
			continue
		}
		s := &evictionScan{Proxy: p, proxy: proxy, refs: map[meta.Digest]int{}, probed: map[string]bool{}}
		s.withdrawn = maps.Collect(maps.All(e.withdrawn))
		recheck := max(time.Duration(proxy.GetKeep()), rescanInterval)
		maps.DeleteFunc(s.withdrawn, func(_ string, checked time.Time) bool { return time.Since(checked) > recheck })
		e.withdrawn = s.withdrawn
		scanErr := s.read(ctx)
		e.notBefore = time.Now().Add(scanPauseFactor * time.Since(started))
		if scanErr == nil {
			e.due, scanErr = s.evict(ctx)
			e.scannedIndex = s.index
		}
		e.err = nil
		if scanErr != nil {
			e.due, e.err = started, fmt.Errorf("evict from %s: %w", proxy.GetRepositories(), scanErr)
		}
		err = errors.Join(err, e.err)
	}
	return err
}

// evictionScan is the content of one proxy. It is read in several Views, so it may be inconsistent; the state machine
// checks each eviction again.
type evictionScan struct {
	*Proxy
	proxy *metav1.Proxy
	// index and now are the log index and the cluster time, in nanoseconds, of the first View.
	index  uint64
	now    int64
	images []image
	// refs counts the images that reference each blob. bytes is the total size of those blobs.
	refs  map[meta.Digest]int
	bytes int64
	// probed holds the result of upstreamWorks for each repository. failure is the last error of a probe.
	probed  map[string]bool
	failure error
	// withdrawn is evictionState.withdrawn without the outdated checks.
	withdrawn map[string]time.Time
}

// image is a cached image. With an empty digest, it represents an empty repository.
type image struct {
	meta.FetchedImage
	repository string
}

func (s *evictionScan) read(ctx context.Context) error {
	var names []string
	err := s.viewLocal(ctx, func(v *meta.View) error {
		// Cluster time does not advance while nothing is written, so the wall time since the last write is added.
		s.index, s.now = v.Index(), v.ClusterTime()+max(time.Now().UnixNano()-v.WallTime(), 0)
		if s.proxy.GetKeep() == 0 && s.proxy.GetSize() == 0 {
			return nil
		}
		return v.Proxies().Each(s.proxy, func(name string, row *metav1.Repository) bool {
			if row.GetManifests() > 0 {
				names = append(names, name)
			} else {
				s.images = append(s.images, image{meta.FetchedImage{Used: row.GetCreated().GetClusterTime()}, name})
			}
			return true
		})
	})
	for _, name := range names {
		for after, more := meta.Digest(""), true; more && err == nil; more = after != "" {
			health.Progress(ctx)
			err = s.viewLocal(ctx, func(v *meta.View) (err error) {
				var batch []meta.FetchedImage
				if batch, after, err = v.Proxies().Images(name, after, scanBatch); isUnknown(err) { // the repository is being deleted
					return nil
				}
				for _, img := range batch {
					s.images = append(s.images, image{img, name})
					s.count(img, 1)
				}
				return cmp.Or(err, ctx.Err())
			})
		}
	}
	slices.SortFunc(s.images, func(a, b image) int { return cmp.Compare(a.Used, b.Used) })
	return err
}

// count adds an image's blobs to the totals, or subtracts them if n is -1.
func (s *evictionScan) count(img meta.FetchedImage, n int) {
	for d, size := range img.Blobs {
		previous := s.refs[d]
		s.refs[d] += n
		if previous == 0 || s.refs[d] == 0 {
			s.bytes += int64(n) * size
		}
	}
}

// evict removes expired images, and the least recently used ones beyond the size limit. It returns when to scan again if
// nothing is written in the meantime.
func (s *evictionScan) evict(ctx context.Context) (time.Time, error) {
	started, keep := time.Now(), time.Duration(s.proxy.GetKeep())
	next := cmp.Or(keep, time.Duration(meta.MaxProxyTime))
	for _, img := range s.images {
		idle := time.Duration(s.now - img.Used)
		left := keep - time.Duration(s.now-max(img.Used, img.Unsure))
		expired, oversize := keep > 0 && left <= 0, s.proxy.GetSize() > 0 && s.bytes > s.proxy.GetSize()
		displaced := oversize && idle >= minIdleTime
		switch {
		case !expired && !oversize:
		case img.Kept, !expired && !displaced, s.mayBeLastCopy(ctx, img):
			next = min(next, rescanInterval)
		case displaced || s.upstreamWorks(ctx, img):
			if err := s.remove(ctx, img); err != nil {
				return started, err
			}
		default:
			next = min(next, probeInterval)
		}
		if left > 0 {
			next = min(next, left)
		}
	}
	return started.Add(next), nil
}

// remove evicts an image, and deletes its repository if it was the last.
func (s *evictionScan) remove(ctx context.Context, img image) (err error) {
	health.Progress(ctx)
	repo := s.pusher.Into(img.repository, systemCaller())
	if img.Digest != "" {
		if _, err = repo.Propose(ctx, &metav1.Command{Kind: &metav1.Command_EvictImage{
			EvictImage: &metav1.EvictImage{Repository: img.repository, Digest: img.Digest.Bytes(), Judged: s.index},
		}}); err == nil {
			s.count(img.FetchedImage, -1)
			s.evictions.Add(1)
		}
	}
	if err == nil {
		err = s.removeIfEmpty(ctx, repo, img.repository)
	}
	if meta.KindOf(err) == metav1.Kind_KIND_UNSPECIFIED || isTransient(err) {
		return err
	}
	return nil // pulled, pinned or deleted in the meantime
}

// removeIfEmpty deletes an empty repository if a dry run succeeds. It skips a repository that would take several
// commands, because nothing could be fetched between them and the leader might fail midway. Garbage collection shrinks
// such a repository first.
func (s *evictionScan) removeIfEmpty(ctx context.Context, repo *push.Repository, name string) error {
	removal := &metav1.DeleteRepository{Repository: name, Limit: removalStep}
	c := &metav1.Command{Envelope: systemCaller().Envelope, Kind: &metav1.Command_DeleteRepository{DeleteRepository: removal}}
	var tried *metav1.Result
	err := s.viewLocal(ctx, func(v *meta.View) (err error) {
		removal.Judged = v.Index()
		tried, err = v.Try(c)
		return err
	})
	if err == nil && tried.GetCount().GetRows() <= removalStep/2 { // leave room for layers that are being downloaded
		_, err = repo.Propose(ctx, c)
	}
	return err
}
