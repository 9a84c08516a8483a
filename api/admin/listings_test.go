package admin

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// These tests cover the listings that read only the caller's projects, or only one page of subjects.

// wantListed compares the values of a field in all pages of a listing, for several page sizes.
func (f *accessFixture) wantListed(who, method, options, field, want string) {
	f.t.Helper()
	value := regexp.MustCompile("'" + field + "':'([^']*)'")
	for _, size := range []int{1, 2, 100} {
		var got []string
		for token, pages := "", 0; pages == 0 || (token != "" && pages < 100); pages++ {
			page := f.want(who, method, fmt.Sprintf("{%s'pageSize':%d,'pageToken':'%s'}", options, size, token), "!other")
			for _, match := range value.FindAllStringSubmatch(page, -1) {
				got = append(got, match[1])
			}
			token = valueIn(page, "nextPageToken")
		}
		if strings.Join(got, " ") != want {
			f.t.Errorf("%s by %s, in pages of %d: got %q, expected %s", method, who, size, got, want)
		}
	}
}

func TestListingsSkipOnlyTheProjectsOfOthers(t *testing.T) {
	f := newTrashFixture(t)
	f.want("socket", "ApplyPolicy", `{'sections':['rules'],'policy':{'rules':[
		{'name':'root','who':['user:root'],'role':'admin','repositories':['**']}]}}`)
	for _, project := range []string{"a-other", "b", "b-c", "b-other", "c-other", "d", "z-other"} {
		member := "user:dev"
		if strings.HasSuffix(project, "other") {
			member = "user:lead"
		}
		f.want("root", "ApplyObjects", objectsOf("", projectObject(project), memberObject(project+"/"+member, "admin"),
			"{'name':'"+project+"/fixed','immutableTags':{'tags':['v*'],'move':['nobody']}}"))
		for _, tag := range []string{"kept", "deleted"} {
			f.put(t, project+"/app", tag, nil, "", tag)
		}
		f.want("root", "RemoveTag", "{'repository':'"+project+"/app','tag':'deleted'}")
	}
	for _, method := range []string{"ListVerdicts", "ListTrash"} {
		f.wantListed("dev", method, "", "repository", "b-c/app b/app d/app")
		f.wantListed("dev", method, "'repositories':'b/**',", "repository", "b/app")
	}
	f.wantListed("dev", "ListQuotas", "", "project", "b b-c d")
	for kind, want := range map[string]string{ // dev has fewer projects than maxPartialLoads
		"PROJECT": "b b-c d", "MEMBER": "b-c/user:dev b/user:dev d/user:dev", "IMMUTABLE_TAGS": "b-c/fixed b/fixed d/fixed",
	} {
		f.wantListed("dev", "ListObjects", "'kinds':['OBJECT_KIND_"+kind+"'],", "name", want)
	}
}

func TestPagesOfSubjectsOmitNobody(t *testing.T) {
	f := newAccessFixture(t)
	local := []string{"al", "al-b", "al0", "zoe"}
	all := slices.Sorted(slices.Values(append(fixtureUsers(), local...)))
	f.serve(func(c *Config) { c.Users, c.HtpasswdUsers = func() []string { return all }, fixtureUsers })
	for _, name := range local {
		f.want("socket", "CreateUser", "{'name':'"+name+"','fullName':'Dr. "+name+"','password':'p'}")
	}
	f.want("root", "CreateRobot", "{'name':'builder','role':'viewer','repositories':['pay/**']}")
	for _, user := range []string{"dev", "dev", "lead"} {
		f.want(user, "CreateToken", "{}")
	}
	f.wantListed("root", "ListUsers", "", "name", strings.Join(all, " "))
	f.wantListed("root", "ListUsers", "'query':'dr. A',", "name", "al al-b al0")
	f.wantListed("root", "ListUsers", "'name':'al',", "name", "al")
	f.wantListed("root", "ListUsers", "'name':'absent',", "name", "")
	f.wantListed("root", "ListTokens", "", "subject", "user:dev user:dev user:lead user:root")
	f.wantListed("root", "ListTokens", "'user':'lead',", "subject", "user:lead")
	f.wantListed("lead", "ListTokens", "", "subject", "user:lead")
}
