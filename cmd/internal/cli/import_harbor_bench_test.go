package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"
)

// BenchmarkHarborImport converts and applies projects that have five robots, six members, a quota, two immutability rules, retention,
// a webhook and a vulnerability rule each, with the robots' secrets. Harbor is a mock, so its response times are not included.
func BenchmarkHarborImport(b *testing.B) {
	for _, projects := range []int{100, 1000} {
		b.Run(fmt.Sprint(projects), func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				h := newHarborImport(b)
				dump := h.addProjects(projects)
				b.StartTimer()
				measure := func(unit string, step func()) {
					start := time.Now()
					step()
					b.ReportMetric(time.Since(start).Seconds(), unit)
				}
				measure("convert-s", func() { h.want("import harbor HARBOR --dir DIR", fmt.Sprint(projects+10, " projects")) })
				measure("access-s", func() { h.apply("access") })
				measure("credentials-s", func() { h.importSecrets(dump) })
				measure("settings-s", func() { h.apply("settings") })
				b.StopTimer()
				measure("repeat-s", func() {
					h.apply("access", "nothing to change")
					h.apply("settings", "nothing to change")
				})
				h.wantAccess(fmt.Sprintf("robot:p%d/r4 p%[1]d/app pull push", 99+projects))
				b.StartTimer()
			}
		})
	}
}

// addProjects adds projects with the settings of the recorded project team, and returns a dump that has their robots.
func (h *harborImport) addProjects(n int) (dump string) {
	dump = h.recordedDump()
	row := regexp.MustCompile(`(?m)^1\tteam\+ci\t[^\t]*\t2(\t.*\n)`).FindStringSubmatch(dump)
	var projects, quotas, rows []string
	for id := 100; id < 100+n; id++ {
		projects = append(projects, fmt.Sprintf(`{"project_id":%d,"name":"p%[1]d","metadata":{"retention_id":"2","prevent_vul":"true","severity":"high"}}`, id))
		quotas = append(quotas, fmt.Sprintf(`{"id":%d,"ref":{"id":%[1]d},"hard":{"storage":1000000000}}`, id))
		var robots []string
		for i := range 5 {
			robots = append(robots, fmt.Sprintf(`{"id":%d,"name":"robot$p%d+r%d","editable":true,"permissions":[{"kind":"project","namespace":"p%[2]d",`+
				`"access":[{"resource":"repository","action":"push"}]}]}`, 5*id+i, id, i))
			rows = append(rows, fmt.Sprintf("%d\tp%d+r%d\t\t%[2]d%[4]s", 5*id+i, id, i, row[1]))
		}
		set := func(request, body string) { h.harbor.Set(fmt.Sprintf(request, id)+harborFirstPage, body) }
		set("/robots?q=Level%%3Dproject%%2CProjectID%%3D%d&", "["+strings.Join(robots, ",")+"]")
		set("/projects/p%d/repositories?sort=repository_id&", "[]")
		set("/labels?scope=p&project_id=%d&sort=id&", "[]")
		for _, request := range []string{"/projects/%d/members?", "/projects/%d/immutabletagrules?sort=id&", "/projects/%d/webhook/policies?sort=id&"} {
			set(request, strings.Replace(h.harbor.Get(fmt.Sprintf(request, 2)+harborFirstPage), `"id":1,`, fmt.Sprintf(`"id":%d,`, id), 1))
		}
	}
	for request, entries := range map[string][]string{"/projects?": projects, "/quotas?reference=project&sort=id&": quotas} {
		request += "page_size=100&page="
		h.harbor.Set(fmt.Sprint(request, n/100+1), h.harbor.Get(request+"1"))
		for page := range n / 100 {
			h.harbor.Set(fmt.Sprint(request, page+1), "["+strings.Join(entries[100*page:][:100], ",")+"]")
		}
	}
	return strings.Replace(dump, row[0], row[0]+strings.Join(rows, ""), 1)
}
