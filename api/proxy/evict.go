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
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// inUse is for how long after its last pull an image is not evicted for its size: its layers may still be on their way.
	inUse = 10 * time.Minute
	// surveyStep is how many manifests one View looks at. After a survey the next waits for surveyRest times as long as it took.
	surveyStep, surveyRest = 500, 100
	// removalStep is how many links to layers one command may drop with a repository.
	removalStep = 1000
	// lookAgain is when a proxy is surveyed anew whose images are due and kept. askAgain is the same for one whose upstream is down.
	lookAgain, askAgain = 10 * time.Minute, time.Minute
)

// eviction is what a leader remembers of one revision of a proxy. All times are its own.
type eviction struct {
	revision uint64
	// due is when an image may next be too old or free to go, and rested when the next survey may begin.
	due, rested time.Time
	// surveyed is the log index of the last.
	surveyed uint64
}

// evict surveys the proxies that may have something to evict.
func (p *Proxy) evict(ctx context.Context, known map[string]*eviction) error {
	var all []*metav1.Proxy
	var index uint64
	err := p.look(ctx, func(v *meta.View) (err error) {
		if paused, err := v.Paused(); paused || err != nil { // a restored state does not know what was pulled since its snapshot
			return err
		}
		index = v.Index()
		all, err = v.Proxies().All()
		return err
	})
	maps.DeleteFunc(known, func(pattern string, e *eviction) bool {
		return !slices.ContainsFunc(all, func(is *metav1.Proxy) bool {
			return is.GetRepositories() == pattern && is.GetSet().GetIndex() == e.revision
		})
	})
	for _, proxy := range all {
		e, began := cmp.Or(known[proxy.GetRepositories()], &eviction{revision: proxy.GetSet().GetIndex()}), time.Now()
		known[proxy.GetRepositories()] = e
		if p.cfg.ReadOnly != nil || began.Before(e.rested) || began.Before(e.due) && (proxy.GetSize() == 0 || index == e.surveyed) {
			continue
		}
		s := &survey{Proxy: p, proxy: proxy, needs: map[meta.Digest]int{}}
		failed := s.read(ctx)
		e.rested = time.Now().Add(surveyRest * time.Since(began))
		if failed == nil {
			e.due, failed = s.evict(ctx)
			e.surveyed = s.index
		}
		if failed != nil {
			err = errors.Join(err, fmt.Errorf("evict from %s: %w", proxy.GetRepositories(), failed))
		}
	}
	return err
}

// survey is what one proxy holds. It is read in steps, so it is of no one index; Apply judges each eviction again.
type survey struct {
	*Proxy
	proxy *metav1.Proxy
	// index is that of the first step, and now the cluster time then.
	index  uint64
	now    int64
	images []image
	// needs counts the images that need each blob, and bytes sums these blobs.
	needs map[meta.Digest]int
	bytes int64
}

// image is one that was fetched, or without a digest a repository that has none.
type image struct {
	meta.FetchedImage
	repository string
}

func (s *survey) read(ctx context.Context) error {
	var names []string
	err := s.look(ctx, func(v *meta.View) error {
		// The state's clock stands still while nothing is written.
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
			err = s.look(ctx, func(v *meta.View) (err error) {
				var some []meta.FetchedImage
				if some, after, err = v.Proxies().Images(name, after, surveyStep); isUnknown(err) { // it is being deleted
					return nil
				}
				for _, one := range some {
					s.images = append(s.images, image{one, name})
					s.count(one, 1)
				}
				return cmp.Or(err, ctx.Err())
			})
		}
	}
	slices.SortFunc(s.images, func(a, b image) int { return cmp.Compare(a.Used, b.Used) })
	return err
}

// count adds the blobs of an image, or with -1 takes them off.
func (s *survey) count(one meta.FetchedImage, n int) {
	for d, size := range one.Blobs {
		was := s.needs[d]
		if s.needs[d] += n; was == 0 || s.needs[d] == 0 {
			s.bytes += int64(n) * size
		}
	}
}

// evict removes what is too old, and the oldest beyond the size. It answers when to look again if nothing is written until then.
func (s *survey) evict(ctx context.Context) (time.Time, error) {
	began, keep := time.Now(), time.Duration(s.proxy.GetKeep())
	next := cmp.Or(keep, time.Duration(meta.MaxProxyTime))
	var asked, answers bool
	for _, one := range s.images {
		idle := time.Duration(s.now - one.Used)
		left := keep - time.Duration(s.now-max(one.Used, one.Unsure))
		old, beyond := keep > 0 && left <= 0, s.proxy.GetSize() > 0 && s.bytes > s.proxy.GetSize()
		if old && !one.Kept && !asked {
			asked, answers = true, s.answers(ctx)
		}
		switch {
		case !one.Kept && (old && answers || beyond && idle >= inUse):
			if err := s.remove(ctx, one); err != nil {
				return began, err
			}
		case old && !one.Kept:
			next = min(next, askAgain)
		case old || beyond:
			next = min(next, lookAgain)
		}
		if left > 0 {
			next = min(next, left)
		}
	}
	return began.Add(next), nil
}

// answers says whether the upstream does. While it does not, nothing goes for its age: it could not be fetched again.
func (s *survey) answers(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	client, err := s.cfg.Upstream(ctx, s.proxy.GetRemote())
	if err == nil {
		err = client.Ping(ctx)
	}
	if !errors.Is(ctx.Err(), context.Canceled) {
		s.heard(ctx, s.proxy, err)
	}
	return err == nil
}

// remove evicts an image, and its repository with the last one.
func (s *survey) remove(ctx context.Context, one image) (err error) {
	into := s.pusher.Into(one.repository, fetcher())
	if one.Digest != "" {
		if _, err = into.Propose(ctx, &metav1.Command{Kind: &metav1.Command_EvictImage{
			EvictImage: &metav1.EvictImage{Repository: one.repository, Digest: one.Digest.Bytes(), Judged: s.index},
		}}); err == nil {
			s.count(one.FetchedImage, -1)
			s.evictions.Add(1)
		}
	}
	if err == nil {
		err = s.removeIfEmpty(ctx, into, one.repository)
	}
	if meta.KindOf(err) == metav1.Kind_KIND_UNSPECIFIED || passing(err) {
		return err
	}
	return nil // it was pulled, pinned or deleted meanwhile
}

// removeIfEmpty proposes nothing that would be refused. Nor what takes several steps: nothing could be fetched between them, and the
// leader may die there. Garbage collection makes such a repository smaller.
func (s *survey) removeIfEmpty(ctx context.Context, into *push.Repository, name string) error {
	removal := &metav1.DeleteRepository{Repository: name, Limit: removalStep}
	c := &metav1.Command{Envelope: fetcher().Envelope, Kind: &metav1.Command_DeleteRepository{DeleteRepository: removal}}
	var tried *metav1.Result
	err := s.look(ctx, func(v *meta.View) (err error) {
		removal.Judged = v.Index()
		tried, err = v.Try(c)
		return err
	})
	if err == nil && tried.GetCount().GetRows() <= removalStep/2 { // room for layers that are arriving
		_, err = into.Propose(ctx, c)
	}
	return err
}
