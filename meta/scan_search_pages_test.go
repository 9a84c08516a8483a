package meta

import (
	"fmt"
	"slices"
	"testing"
)

//test:no-replay
//test:norace
func TestViolationsListEachUntaggedImageOnce(t *testing.T) {
	c := newAdmissionFixture(t, "")
	old, next := c.scan(c.image("old"), vulnerability("CVE-1", "high", "2")), c.scan(c.image("next"), vulnerability("CVE-1", "high", "2"))
	var want []string
	for _, repository := range []string{app, app + "-2", app + "/sub"} {
		c.must(c.put(repository, old, "v100"))
		for i := range maxSkipped {
			tag := fmt.Sprint("v", 100+i)
			c.must(c.put(repository, next, tag))
			want = append(want, repository+":"+tag)
		}
		want = append(want, repository+":")
	}
	c.policy(`gates {name: "g" repositories: "**" severity: SEVERITY_HIGH}`)
	for _, size := range []int{1, 1000} {
		for _, outOfTime := range []bool{false, true} {
			var got []string
			var covered int64
			q := SearchQuery{Size: size, Spent: func() bool { return outOfTime }, Tags: &TagCoverage{}, Untagged: true}
			for more := true; more; more = q.Token != "" {
				page, err := Violations(c.browser(), q, c.wall, func(name string, tag TagItem) (string, bool) { return name + ":" + tag.Name, true })
				c.must(err)
				q.Token, got, covered = page.Next, append(got, page.Items...), covered+q.Tags.Tags
			}
			if !slices.Equal(got, want) || int(covered) != len(want) {
				t.Errorf("size %d, out of time %v: covered %d, got %v", size, outOfTime, covered, got)
			}
		}
	}
}
