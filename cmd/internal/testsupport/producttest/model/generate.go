package model

import (
	"math/rand/v2"
	"slices"
	"time"
)

// Gen chooses the arguments of operations. It runs the model, so that it can prefer arguments that exist.
type Gen struct {
	*rand.Rand
	// Site is the site of the next operation. A generator may replace it.
	Site *Site

	seed    uint64
	enabled map[string]bool
	ops     []Op
}

// Generate returns the setup and the given number of further operations, for a random subset of the features. A drill may follow.
func Generate(seed uint64, steps int) []Op {
	if isClaimSeed(seed) {
		return generateClaims(seed, steps)
	}
	w := New()
	g := &Gen{Rand: rand.New(rand.NewPCG(seed, 0)), Site: w.Sites[0], seed: seed, enabled: map[string]bool{}}
	share := pick(g, 25, 50, 75)
	for _, f := range w.features {
		if f.Extends != "" {
			g.enabled[f.Name] = seed >= f.FirstSeed && g.enabled[f.Extends]
			continue
		}
		g.enabled[f.Name] = seed >= f.FirstSeed && (f.Always || g.chance(share))
	}
	g.chooseLayout()
	var weighted []Kind
	for _, f := range w.features {
		if !g.enabled[f.Name] {
			continue
		}
		for _, k := range f.Kinds {
			weighted = append(weighted, slices.Repeat([]Kind{k}, k.Weight)...)
		}
		if f.Setup != nil {
			g.emit(f.Setup(g)...)
		}
	}
	for end := len(g.ops) + steps; len(g.ops) < end; {
		g.Site = w.Sites[0]
		if k := pick(g, weighted...); k.Workflow != nil {
			k.Workflow(g)
		} else {
			g.next(k)
		}
	}
	return append(g.ops, g.drill(w.Sites[0].layout)...)
}

// next emits at most one operation. Most are accepted. Most others have a single reason to fail, so that a missing check shows.
func (g *Gen) next(k Kind) {
	w := g.Site.world
	reasons := 0
	if g.chance(12) {
		reasons = 1
	}
	for range 12 {
		g.Site = w.Sites[0]
		op := k.Generate(g)
		op.Site = g.Site.index
		if op.Kind == "" {
			op.Kind = k.Name
		}
		if op.User == "" {
			op.User = g.user()
		}
		if !w.Predicts(op) {
			continue
		}
		p := w.predict(op)
		guarded := len(p.reasons) == 1 && !slices.Contains([]Invariant{Permissions, Revocation, Absent}, p.reasons[0])
		if len(p.reasons) == reasons || (guarded && g.chance(40)) || (reasons > 0 && g.chance(5)) {
			g.emit(op)
			return
		}
	}
}

// some emits an operation of each kind with a probability, even if its feature is not enabled.
func (g *Gen) some(percent int, kinds ...string) {
	for _, name := range kinds {
		if g.chance(percent) {
			g.next(g.Site.world.kinds[name])
		}
	}
}

// emit appends operations to the run, and assumes that they succeed unless they must fail.
func (g *Gen) emit(ops ...Op) {
	w := g.Site.world
	for _, op := range ops {
		if !w.Predicts(op) { // The real run may have the state, because rejected operations change it too.
			g.ops = append(g.ops, op)
			continue
		}
		for _, part := range op.Parts() {
			if p := w.predict(part); !p.Refused() {
				p.apply(Result{Outcome: OK, Values: p.values})
			}
		}
		w.Advance(w.Now + time.Second)
		g.ops = append(g.ops, op)
	}
}

func pick[T any](g *Gen, from ...T) T { return from[g.IntN(len(from))] }

// prefer usually picks one of the likely values, if there are any.
func prefer[T any](g *Gen, likely []T, others ...T) T {
	if len(likely) > 0 && g.chance(90) {
		return pick(g, likely...)
	}
	return pick(g, others...)
}

func (g *Gen) chance(percent int) bool { return g.IntN(100) < percent }

// firstPush returns a push for a setup that needs an image.
func (g *Gen) firstPush() Op {
	return Op{Kind: "push", User: Operator, Repo: Repos[0], Tag: pick(g, Tags...), Image: pick(g, platforms...)}
}

func (g *Gen) user() string { return pick(g, g.Site.users()...) }

// repo favors the first repository, so that features meet there.
func (g *Gen) repo() string { return pick(g, Repos[0], pick(g, Repos...)) }

func (g *Gen) project() string { return projectOf(g.repo()) }

func (g *Gen) pattern() string { return pick(g, "**", g.project()+"/**", g.project()+"/**", g.repo()) }

func (g *Gen) tagPattern() string { return pick(g, "*", "v*", "v*", "dev") }

// tag usually returns a tag that the repository has.
func (g *Gen) tag(repo string) string { return prefer(g, keys(g.Site.repo(repo).Tags), Tags...) }

// image usually returns an image that the repository has.
func (g *Gen) image(repo string) string {
	return prefer(g, keys(g.Site.repo(repo).Manifests), Taggable...)
}
