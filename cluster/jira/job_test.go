package jira

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/jiramock"
	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/meta"
)

const first = "CVE-1 (high) in a/x"

func TestEachSevereVulnerabilityOfARepositoryGetsOneIssue(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.cfg.Repositories = []string{"a/**"}
		w.scanned("a/x", "v1", "A", "CVE-1/HIGH", "CVE-2/MEDIUM")
		w.scanned("a/x", "v2", "B", "cve-1: with a title/HIGH")
		w.scanned("a/x", "", "untagged", "CVE-3/CRITICAL")
		w.scanned("a/y", "", "platform", "CVE-1/CRITICAL")
		w.do(`put_manifest {repository: "a/y" digest: %s media_type: "m" body: "b" size: 1 tags: "multi" children: %s}`, digest("index"), digest("platform"))
		w.push("other/x", "v1", "A")
		w.lead(1)
		requests := w.requests
		w.lead(30)
		w.want("CVE-1 (critical) in a/y", first)
		w.wantKeys("a/x", "[SEC-2]")
		if text := w.jira.Issues()[1].Description; !strings.Contains(text, "a/x:v1, a/x:v2") || w.requests != requests {
			t.Errorf("%d requests without a change; description: %s", w.requests-requests, text)
		}
	})
}

func TestCommentsFollowTheVulnerability(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.scanned("a/x", "v", "A", "CVE-1/HIGH")
		w.lead(1)
		w.push("a/x", "v", "B")
		w.lead(30)
		w.want(first) // JIRA-3
		w.report("a/x", "B", "")
		w.lead(30)
		w.want(first + ", gone")
		w.wantKeys("a/x", "[]")
		w.push("a/x", "v", "A")
		w.lead(30)
		w.want(first + ", gone, again")
		w.do(`set_scanners {}`)
		w.lead(30)
		w.want(first + ", gone, again")
		w.do(`delete_repository {repository: "a/x" limit: 100}`)
		w.lead(30)
		w.want(first + ", gone, again, deleted")
		w.wantKeys("a/x", "[]")
	})
}

func TestVulnerabilityThatReturnsBeforeItsIssueIsIndexedGetsNoSecondIssue(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.scanned("a/x", "v", "A", "CVE-1/HIGH")
		w.lead(1)
		w.scanned("a/x", "v", "B")
		w.lead(2)
		w.push("a/x", "v", "A")
		w.lead(30)
		w.want(first)
	})
}

func TestExemptionsAndTrustedVEXStatementsApply(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.scanned("a/x", "v", "A", "CVE-1/HIGH", "CVE-2/HIGH")
		w.do(`set_exemption {exemption {name: "e" repositories: "a/**" id: "CVE-1" reason: "r" until: %d}}`, time.Now().Add(time.Hour).UnixNano())
		w.report("a/x", "A", `attachments {documents {kind: "vex"} statements {id: "CVE-2" package: "p" version: "1" vex: "not_affected" vex_honoured: true}}`)
		w.lead(50)
		w.want()
		w.lead(20)
		w.want(first)
	})
}

// The leader dies before and after each of the four steps of a creation, which includes the time between creating the issue
// and storing its key. Its successor starts at once, while the search does not find the issue.
func TestChangeOfLeaderCreatesNoDuplicate(t *testing.T) {
	for step := 1; step <= 8; step++ {
		t.Run(fmt.Sprint(step), func(t *testing.T) {
			withHarness(t, func(w *harness) {
				w.scanned("a/x", "v", "A", "CVE-1/HIGH")
				w.dieAt = step
				w.lead(1)
				if w.steps < step {
					t.Fatal("the leader did not die")
				}
				for range 15 {
					w.lead(1)
				}
				w.want(first)
				w.wantKeys("a/x", "[SEC-1]")
			})
		})
	}
}

func TestErrorAfterTheIssueWasCreatedCausesNoDuplicate(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.intercept = func(res http.ResponseWriter, r *http.Request) bool {
			if !strings.HasSuffix(r.URL.Path, "/issue") {
				return false
			}
			w.jira.ServeHTTP(httptest.NewRecorder(), r)
			res.WriteHeader(http.StatusGatewayTimeout)
			return true
		}
		w.scanned("a/x", "v", "A", "CVE-1/HIGH")
		if w.lead(5); !w.stats.Failing || w.stats.Waiting != 1 {
			t.Errorf("with an unconfirmed issue: %+v", w.stats)
		}
		if w.lead(30); w.stats != (Stats{}) {
			t.Errorf("after the search found it: %+v", w.stats)
		}
		w.want(first)
		w.wantKeys("a/x", "[SEC-1]")
	})
}

func TestHourlyLimitSurvivesAChangeOfLeader(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.cfg.PerHour = 2
		w.scanned("a/x", "v", "A", "CVE-1/HIGH")
		w.scanned("b/x", "v", "B", "CVE-2/CRITICAL")
		w.scanned("c/x", "v", "C", "CVE-3/CRITICAL")
		w.lead(1)
		if w.lead(57); w.stats != (Stats{Waiting: 1}) {
			t.Errorf("at the limit: %+v", w.stats)
		}
		w.want("CVE-2 (critical) in b/x", "CVE-3 (critical) in c/x")
		w.lead(4)
		w.want("CVE-2 (critical) in b/x", "CVE-3 (critical) in c/x", first)
	})
}

func TestRestoredClusterWaitsAndFindsTheIssuesOfItsSource(t *testing.T) {
	for _, drill := range []int{0, 60} { // a failover resumes at once
		withHarness(t, func(w *harness) {
			w.scanned("a/x", "v", "A", "CVE-1/HIGH")
			w.lead(1)
			w.do(`put_ticket {ticket {repository: "a/x" vulnerability: "CVE-1" updated {index: %d}} delete: true}`, w.ticketIndex("a/x")) // not in the backup
			w.must(w.Close())
			w.must(meta.Restore(w.store, meta.Restoration{
				ClusterID: "new", Epoch: "new", Life: "new", NodeID: "n", Configuration: []byte("c"), WallTime: time.Now().UnixNano(),
			}))
			w.open()
			requests := w.requests
			if w.lead(drill); w.requests != requests {
				t.Error("a paused cluster called Jira")
			}
			w.do(`resume_webhooks {}`)
			w.lead(15)
			w.want(first + ", again")
			w.wantKeys("a/x", "[SEC-1]")
		})
	}
}

func (w *harness) ticketIndex(repository string) uint64 {
	v := w.State().View()
	defer v.Close()
	tickets, err := v.Tickets().In(repository)
	w.must(err)
	return tickets[0].GetUpdated().GetIndex()
}

func TestTextStaysPlainAndWithinTheLimits(t *testing.T) {
	for _, dataCenter := range []bool{false, true} {
		withHarness(t, func(w *harness) {
			if w.cfg.DataCenter, w.jira.DataCenter = dataCenter, dataCenter; dataCenter {
				w.cfg.User = ""
			}
			repository, added := "a/"+strings.Repeat("x", 240), ""
			w.push(repository, "v", "A")
			for i := range 50 {
				added += fmt.Sprintf(` add {id: "X \" OR {NoFormat}" severity: SEVERITY_HIGH package: "[~admin] {noformat} %d%s" version: %q}`,
					i, strings.Repeat("<", 230), strings.Repeat("<", 128))
			}
			w.report(repository, "A", added)
			w.lead(15)
			w.scanned(repository, "v", "B")
			w.lead(2)
			if all := w.jira.Issues(); len(all) != 1 || len(all[0].Comments) != 1 || !strings.Contains(all[0].Description, "[~admin]") {
				t.Errorf("issues: %+v", all)
			}
		})
	}
}

func TestFailuresAreReportedAndRetried(t *testing.T) {
	for _, c := range []struct {
		status                 int
		retryAfter, body, want string
		requests               int
	}{
		{429, "1500", "", "429 Too Many Requests", 1},
		{400, "", `{"errors": {"duedate": "is required", "echo": "` + jiramock.Token + `"}}`, "duedate: is required", 21},
		{200, "", "<html>log in</html>", "not JSON", 21},
		{200, "", "{}", "no list of issues", 21},
		{302, "", "", "302 Found: check jira.url", 21},
		{404, "", "<html>dead link</html>", "404 Not Found: check jira.url and jira.deployment", 21},
	} {
		withHarness(t, func(w *harness) {
			w.intercept = func(res http.ResponseWriter, _ *http.Request) bool {
				res.Header().Set("Retry-After", c.retryAfter)
				res.WriteHeader(c.status)
				fmt.Fprint(res, c.body)
				return true
			}
			w.scanned("a/x", "v", "A", "CVE-1/HIGH")
			if w.lead(20); !w.stats.Failing || w.requests > c.requests || strings.Count(w.log.String(), c.want) != 1 {
				t.Errorf("%+v: %+v after %d requests; log: %s", c, w.stats, w.requests, &w.log)
			}
			w.intercept = nil
			w.lead(1)
			w.want(first)
		})
	}
}

// A firewall in front of Jira rejects the requests for one issue with an error page.
func TestOneFailingIssueDoesNotBlockTheOthers(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.scanned("a/x", "v", "A", "CVE-1/HIGH")
		w.lead(15)
		w.intercept = func(res http.ResponseWriter, r *http.Request) bool {
			blocked := strings.Contains(r.URL.Path, "/SEC-1/")
			if blocked {
				res.WriteHeader(http.StatusForbidden)
			}
			return blocked
		}
		w.scanned("a/x", "v", "B", "CVE-2/HIGH")
		if w.lead(5); !w.stats.Failing {
			t.Errorf("the failure is not reported: %+v", w.stats)
		}
		w.want(first, "CVE-2 (high) in a/x")
		w.intercept = nil
		w.lead(1)
		w.want(first+", gone", "CVE-2 (high) in a/x")
	})
}

func TestOutageEndsAComparison(t *testing.T) {
	for status, want := range map[int]int{500: maxFailures, 401: 1, 429: 1} {
		withHarness(t, func(w *harness) {
			w.cfg.Interval = time.Hour
			w.intercept = func(res http.ResponseWriter, _ *http.Request) bool {
				res.WriteHeader(status)
				return true
			}
			w.scanned("a/x", "v", "A", "CVE-1/HIGH", "CVE-2/HIGH", "CVE-3/HIGH", "CVE-4/HIGH")
			if w.lead(1); w.requests != want {
				t.Errorf("%d requests with the status %d, want %d", w.requests, status, want)
			}
		})
	}
}

func TestExpiredTokenIsNotMistakenForADeletedIssue(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.scanned("a/x", "v", "A", "CVE-1/HIGH")
		w.scanned("a/y", "v", "A")
		w.lead(15)
		w.scanned("a/x", "v", "B")
		w.scanned("a/y", "v", "B")
		w.jira.Delete(1)
		valid := w.cfg.Token
		w.cfg.Token = func() (string, error) { return "expired", nil }
		if w.lead(5); !w.stats.Failing || !strings.Contains(w.log.String(), "token has expired") {
			t.Errorf("%+v; log: %s", w.stats, &w.log)
		}
		w.cfg.Token = valid
		w.lead(1)
		w.want("CVE-1 (high) in a/y, gone")
		w.wantKeys("a/x", "[]")
	})
}

func TestKeysOfAnotherSiteAreNotUsed(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.scanned("a/x", "v", "A", "CVE-1/HIGH")
		w.lead(15)
		w.scanned("a/x", "v", "B")
		w.cfg.URL = "https://other.test"
		w.lead(5)
		w.want(first)
		w.wantKeys("a/x", "[]")
	})
}

func TestEgressFilterApplies(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the request arrived") }))
	defer server.Close()
	c := client{Config{URL: server.URL, Transport: egress.New(egress.Config{}).Transport(), Token: func() (string, error) { return "t", nil }}}
	if _, err := c.search(t.Context(), "label"); !strings.Contains(fmt.Sprint(err), "egress.allow") {
		t.Errorf("got %v", err)
	}
}

func TestNothingIsSentBeforeVersion10(t *testing.T) {
	withHarnessOfVersion(t, 9, func(w *harness) {
		w.scanned("a/x", "v", "A", "CVE-1/HIGH")
		if w.lead(5); w.requests > 0 || w.stats.Failing {
			t.Errorf("%d requests, %+v", w.requests, w.stats)
		}
		w.do(`raise_version {version: 10}`)
		w.lead(1)
		w.want(first)
	})
}
