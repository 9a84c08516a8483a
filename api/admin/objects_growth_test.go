package admin

import (
	"strings"
	"testing"
)

func TestEntriesOfOneRowNeedLinearAllocations(t *testing.T) {
	for kind, spec := range map[string]string{"exemption": exemptionTerms(), "robot": "'role':'viewer'", "immutableTags": "'tags':['v*'],'move':['nobody']"} {
		f := newAccessFixture(t)
		objects := func(n int) string { return numbered(n, "{'name':'pay/e#','"+kind+"':{"+spec+"}}") }
		allocations := func(n int) float64 {
			return testing.AllocsPerRun(1, func() { f.want("root", "ApplyObjects", objectsOf(dry+",", objects(n)), "'changes'") })
		}
		if few, many := allocations(10), allocations(100); many > 11*few {
			t.Errorf("%s: 10 need %.0f allocations, and 100 need %.0f", kind, few, many)
		}
		f.want("root", "ApplyObjects", objectsOf("", objects(100)))
		f.want("root", "ApplyObjects", objectsOf("", objects(100)), noChanges)
	}
}

func TestAListReadsAKindOnce(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "ApplyObjects", objectsOf("", numbered(1000, "{'name':'p#','quota':{'tags':1}}")))
	page := func(user, token string, texts ...string) string {
		return f.want(user, "ListObjects", "{'kinds':['OBJECT_KIND_QUOTA'],'pageSize':2,'pageToken':'"+token+"'}", texts...)
	}
	token := valueIn(page("root", "", "'p0'", "'p1'"), "nextPageToken")
	first, next := testing.AllocsPerRun(1, func() { page("root", "") }), testing.AllocsPerRun(10, func() { page("root", token, "'p10'") })
	if next > first/3 {
		t.Errorf("the first page needs %.0f allocations, and the next %.0f", first, next)
	}
	page("lead", token, "!'p10'")

	f.want("root", "SetQuota", "{'project':'p1-a','quota':{'tags':1}}")
	page("root", strings.Replace(token, ":", "0:", 1), "'p1-a'") // the previous page came from a newer state on another node
	f.want("root", "SetQuota", "{'project':'a','quota':{'tags':1}}")
	page("root", "", "'a'")
}
