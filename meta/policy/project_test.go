package policy

import (
	"fmt"
	"slices"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// manyProjects returns public projects p0, p1 and so on, each with ten members.
func manyProjects(n int) map[string]*metav1.Project {
	rows := map[string]*metav1.Project{}
	for i := range n {
		row := &metav1.Project{Name: fmt.Sprint("p", i), Public: true}
		for j := range 10 {
			row.Members = append(row.Members, &metav1.ProjectMember{Subject: fmt.Sprintf("user:u%d-%d", i, j), Role: "developer"})
		}
		rows[row.GetName()] = row
	}
	return rows
}

func TestChangingAProjectLeavesEarlierRulesUnchanged(t *testing.T) {
	before := Compile(&metav1.Policy{}).WithProjects(manyProjects(3))
	after := before.WithProjects(map[string]*metav1.Project{"p0": nil, "p1": {Name: "p1", Members: []*metav1.ProjectMember{{Subject: "user:u0-0", Role: "admin"}}}})
	for rules, want := range map[*Rules][]string{before: {"p0/**", "p1/**", "p2/**"}, after: {"p1/**", "p2/**"}} {
		rights := rules.For(Identity{Subject: "user:u0-0"}, nil)
		if got := rights.Patterns(Pull); !slices.Equal(got, want) || rights.Allows(Administer, "p1/app") != (rules == after) || rules.CountProjects() != len(want) {
			t.Errorf("got %v in %d projects, expected %v", got, rules.CountProjects(), want)
		}
	}
	if after.Names("user:u1-0") || !before.Names("user:u1-0") {
		t.Error("a removed member is still indexed, or was removed from the earlier rules")
	}
}

func TestCostOfAChangeDoesNotDependOnOtherProjects(t *testing.T) {
	allocations := func(projects int) float64 {
		rules, row := Compile(&metav1.Policy{}).WithProjects(manyProjects(projects)), manyProjects(1)
		row["p0"].Members[0].Subject = "user:new"
		return testing.AllocsPerRun(5, func() { rules.WithProjects(row).For(Identity{Subject: "user:new"}, nil).Allows(Push, "p0/app") })
	}
	if few, many := allocations(10), allocations(1000); many > few+20 {
		t.Errorf("%v allocations with 1,000 projects, and %v with 10", many, few)
	}
}

func BenchmarkProjects(b *testing.B) {
	rows, row := manyProjects(1000), manyProjects(1)
	row["p0"].Members[0].Subject = "user:new"
	rules := Compile(&metav1.Policy{}).WithProjects(rows)
	for name, run := range map[string]func(){
		"load":      func() { rules.WithProjects(rows) },
		"change":    func() { rules.WithProjects(row) },
		"authorize": func() { rules.For(Identity{Subject: "user:u500-5"}, nil).Allows(Push, "p500/app") },
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				run()
			}
		})
	}
}

// BenchmarkAdminOfAny measures the check that precedes each step of an apply, for an admin who is also a member of every project.
func BenchmarkAdminOfAny(b *testing.B) {
	admins := &metav1.Rule{Name: "admins", Who: []string{"user:lead"}, Role: "admin", Repositories: []string{"team/**"}}
	for _, n := range []int{500, 5000} {
		rows := manyProjects(n)
		for _, row := range rows {
			row.Members[0].Subject = Everybody
		}
		rights := Compile(&metav1.Policy{Rules: []*metav1.Rule{admins}}).WithProjects(rows).For(Identity{Subject: "user:lead"}, nil)
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			for b.Loop() {
				if err := rights.Judge(Access{Verb: Administer}, ""); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
