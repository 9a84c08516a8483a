package model

import (
	"fmt"
	"slices"
	"time"
)

// The settings that the sites must have.
const (
	Sites     = 2
	TrashKeep = 3 * time.Minute
	GCGrace   = time.Minute
	GCDelay   = time.Minute
)

// No step starts close to a deadline, where either result would be correct.
const (
	// stepTime is the distance before a deadline.
	stepTime = 12 * time.Second
	// margin is the distance after it: the clock of an idle cluster lags by up to a quarter of gc.grace, and cleanup runs every 5 s.
	margin = GCGrace/4 + 5*time.Second
)

// World is the state of all sites.
type World struct {
	Sites    [Sites]*Site
	Now      time.Duration  // since the start of the run
	Accepted map[string]int // writes by kind
	Rejected map[string]int
	// Disrupted has the names of the jobs that have had a reason to report a problem. "JOB: PART" names one part of a job.
	Disrupted map[string]bool

	features  []Feature
	kinds     map[string]Kind
	deadlines []time.Duration
	downtime  time.Duration              // by which deadlines may be late
	touched   map[string]map[string]bool // the features that affected each image of a repository
	probed    map[Op]string              // the prediction with which each probe last ran
	rounds    int
}

// Site is the state of one registry.
type Site struct {
	Content
	Access

	world     *World
	index     int
	requested string                   // the name in the request that is being predicted, if it may be an alias
	graces    map[string]grace         // by "REPOSITORY LAYER"
	plans     map[string]*plan         // by project
	runs      map[string]time.Duration // the last retention run that deleted in each repository
	leftovers map[string][]string      // by repository: the manifests that the last step may have added
	recovered time.Duration            // the last restore from a backup
	garbage   garbage
	backup    *snapshot
	regions   []string                 // those whose stores are added
	layout    string                   // empty unless the run has a drill
	paused    bool                     // after a restore from a backup
	orphaned  bool                     // restored again before it took ownership of the store
	linkDown  bool                     // the second site is unreachable
	contacted time.Duration            // the last request of a cache to its upstream
	fetching  map[string][]string      // by repository: the values of list-fetched that a cache may have added
	lookups   map[string]time.Duration // by REPOSITORY@SIGNATURE: when its lookup expires
	uncached  map[string][]string      // by repository: each TAG=IMAGE that a quota kept from being cached
	retried   map[string]string        // by REPOSITORY:TAG: the image of an uncached tag that a cache may have protected
	newTags   map[string]string        // by repository: the TAG=IMAGE that the last request must cache, if the quota allows it
	limited   map[string]time.Duration // by repository: until when a former quota may delay verifications
	retryEnd  time.Duration            // the end of the background retries after a pull during an outage
	copies    map[string]*tagCopy      // by REPOSITORY:TAG
	firstCopy time.Duration            // no copy is due earlier
	covered   []string                 // the events that the running webhooks covered at the last list-deliveries
	lostLogin []string                 // the remotes whose password was ever revoked
	aged      map[string]*agedRepo

	mergedTags []Former // the history of the deleted repositories that images were restored from
	files      map[string]*backupFile
}

// New returns the state of new sites, in which only Operator has permissions.
func New() *World {
	w := &World{Accepted: map[string]int{}, Rejected: map[string]int{}, touched: map[string]map[string]bool{}, probed: map[Op]string{}}
	w.Disrupted = map[string]bool{}
	w.features, w.kinds = Features(), map[string]Kind{}
	for _, f := range w.features {
		for _, k := range f.Kinds {
			w.kinds[k.Name] = k
		}
	}
	for i := range w.Sites {
		w.Sites[i] = &Site{
			Content: newContent(), Access: newAccess(), world: w, index: i, fetching: map[string][]string{}, copies: map[string]*tagCopy{},
			leftovers: map[string][]string{}, graces: map[string]grace{}, plans: map[string]*plan{}, runs: map[string]time.Duration{},
			uncached: map[string][]string{}, lookups: map[string]time.Duration{},
			retried: map[string]string{}, newTags: map[string]string{}, limited: map[string]time.Duration{},
			aged: map[string]*agedRepo{}, files: map[string]*backupFile{},
			garbage: garbage{keptUntil: map[string]time.Duration{}, marked: map[string]time.Duration{}},
		}
	}
	return w
}

// Step compares the result of an operation with the prediction, and applies the operation if it succeeded.
func (w *World) Step(op Op, r Result) *Violation {
	p := w.predict(op)
	invariant, want := p.compare(r)
	if invariant != "" {
		return &Violation{invariant, op, fmt.Sprintf("got %s %q (%s), want %s", r.Outcome, r.Values, r.Detail, want)}
	}
	p.apply(r)
	counts := w.Rejected
	if r.Outcome == OK {
		counts = w.Accepted
	}
	if !w.kinds[op.Kind].Read {
		counts[op.Kind]++
	}
	return nil
}

// Predicts reports whether the state has what an operation needs. Step accepts no other operation.
func (w *World) Predicts(op Op) bool {
	needs := w.kinds[op.Kind].Needs
	return needs == nil || needs(w.Sites[op.Site], op)
}

func (w *World) predict(op Op) *Prediction {
	s, p := w.Sites[op.Site], &Prediction{}
	intercepted := slices.ContainsFunc(w.features, func(f Feature) bool { return f.Intercept != nil && f.Intercept(s, p, op) })
	if !intercepted {
		w.kinds[op.Kind].Predict(s, p, op)
	}
	for _, f := range w.features {
		if f.Amend != nil {
			f.Amend(s, p, op)
		}
	}
	return p
}

// hasAccepted reports whether a write of a kind has succeeded. Until then, its feature needs no probes.
func (s *Site) hasAccepted(kind string) bool { return s.world.Accepted[kind] > 0 }

// Advance sets Now to the first time from now on that is not close to a deadline, and applies what must have happened until then.
func (w *World) Advance(now time.Duration) {
	slices.Sort(w.deadlines)
	for _, d := range w.deadlines {
		if now > d-stepTime {
			now = max(now, d+margin+w.downtime)
		}
	}
	w.deadlines = slices.DeleteFunc(w.deadlines, func(d time.Duration) bool { return d < now })
	w.Now = now
	for _, f := range w.features {
		for _, s := range w.Sites {
			if f.Settle != nil {
				f.Settle(s)
			}
		}
	}
}

// deadline returns the time after d, and keeps later steps away from it.
func (s *Site) deadline(d time.Duration) time.Duration {
	s.world.deadlines = append(s.world.deadlines, s.world.Now+d)
	return s.world.Now + d
}

func (s *Site) passed(deadline time.Duration) bool { return s.world.Now >= deadline }

// Probes returns the reads to run after a step: those whose prediction has changed, which find a missing effect at once, and a rotating
// share of the others, which find an unintended effect. A run ends with all of them, so shrinking finds the step that had the effect.
func (w *World) Probes(all bool) []Op {
	const rotation = 16
	w.rounds++
	var due []Op
	for i, op := range w.allProbes() {
		p := w.predict(op)
		prediction := fmt.Sprint(p.failures, p.values)
		last, known := w.probed[op]
		changed := prediction != last && (known || !p.Refused())
		if all || changed || len(p.optional) > 0 || (i+w.rounds)%rotation == 0 {
			due = append(due, op)
		}
		w.probed[op] = prediction
	}
	return due
}

func (w *World) allProbes() []Op {
	var probes []Op
	for _, s := range w.Sites {
		for _, f := range w.features {
			if f.Probes == nil {
				continue
			}
			for _, op := range f.Probes(s) {
				op.Site = s.index
				if !slices.ContainsFunc(w.features, func(f Feature) bool { return f.SkipProbe != nil && f.SkipProbe(s, op) }) {
					probes = append(probes, op)
				}
			}
		}
	}
	return probes
}

// touch records that a feature changed an image, or decided a request for it.
func (s *Site) touch(feature, repo, image string) {
	if image == "" {
		return
	}
	key := fmt.Sprint(s.index, repo, "@", image)
	if s.world.touched[key] == nil {
		s.world.touched[key] = map[string]bool{}
	}
	s.world.touched[key][feature] = true
}

// Pairs returns the pairs of features that touched the same image in the same repository. Each pair is in alphabetical order.
func (w *World) Pairs() map[[2]string]bool {
	pairs := map[[2]string]bool{}
	for _, touched := range w.touched {
		names := keys(touched)
		for i, a := range names {
			for _, b := range names[i+1:] {
				pairs[[2]string{a, b}] = true
			}
		}
	}
	return pairs
}
