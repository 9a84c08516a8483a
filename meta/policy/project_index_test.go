package policy

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestAddingAProjectDoesNotCopyTheOthers(t *testing.T) {
	allocated := func(projects int) uint64 {
		rows := map[string]*metav1.Project{}
		for i := range projects {
			rows[fmt.Sprint("p", i)] = &metav1.Project{Name: fmt.Sprint("p", i), Public: true}
		}
		rules := Compile(Initial()).WithProjects(rows)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		rules.WithProjects(map[string]*metav1.Project{"p5a": {Name: "p5a", Public: true}})
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	if few, many := allocated(2000), allocated(20_000); many > 2*few {
		t.Errorf("allocated %d bytes with 2,000 projects, and %d with 20,000", few, many)
	}
}

func TestProjectIndexMatchesAMap(t *testing.T) {
	random, rules, stored := rand.New(rand.NewPCG(1, 2)), Compile(Initial()), map[string]bool{}
	var names []string
	for range 800 {
		rows := map[string]*metav1.Project{}
		for range 1 + random.IntN(4) {
			name := fmt.Sprint("p", random.IntN(1500))
			rows[name], stored[name] = &metav1.Project{Name: name, Public: true}, true
			if random.IntN(4) == 0 {
				rows[name] = nil
				delete(stored, name)
			}
		}
		next := rules.WithProjects(rows) // must leave rules unchanged
		if !slices.Equal(rules.ProjectsNaming(Anonymous), names) || !slices.Equal(rules.ProjectNames(), names) {
			t.Fatalf("got %v and %v, expected %v", rules.ProjectsNaming(Anonymous), rules.ProjectNames(), names)
		}
		rules, names = next, slices.Sorted(maps.Keys(stored))
	}
}

func TestPublicProjectsAreSkippedForOtherVerbs(t *testing.T) {
	rules := Compile(&metav1.Policy{}).WithProjects(map[string]*metav1.Project{
		"open": {Name: "open", Public: true},
		"team": {Name: "team", Public: true, Members: []*metav1.ProjectMember{{Subject: "user:ann", Role: "developer"}}},
	})
	rules.ProjectPolicy("open").GetRules()[0].Role = "admin" // shows whether the rule is read
	rights := rules.For(Identity{Subject: "user:ann"}, nil)
	for verb, want := range map[Verb][]string{Pull: {"open/**", "team/**"}, Push: {"team/**"}, Administer: nil} {
		if got, allowed := rights.Patterns(verb), rights.Allows(verb, ""); !slices.Equal(got, want) || allowed != (want != nil) {
			t.Errorf("%v: got %v and %v, expected %v", verb, got, allowed, want)
		}
	}
}
